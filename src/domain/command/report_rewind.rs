use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::safe_mode::{self, SafeModeReason};
use crate::{Outcome, ServerId, id_floor};

record! {
    /// Reports a rollback of the index: a file server has seen a log position that the directory lacks. This turns safe
    /// mode on, and makes new ids skip those that the lost history may have issued.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ReportRewind as "report of a rewound log" {
        pub server_id: ServerId = 1,
        /// The directory's era when the positions were compared. The era rises whenever an operator accepts a rollback,
        /// and the report is ignored if it has changed since.
        pub era: u64 = 2,
        /// The highest index that the directory can have sent to that server.
        pub index: u64 = 3,
        pub seen_era: u64 = 4,
        pub seen_index: u64 = 5,
    }
}

impl CommandHandler for ReportRewind {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let Self { server_id, era, index, seen_era, seen_index } = *self;
        let mut evidence = safe_mode::evidence(change.store)?;
        if evidence.era != era {
            return Ok(Outcome::Done);
        }
        if !safe_mode::is_rollback_reported(change.store, seen_era)? {
            id_floor::raise(change.store, change.wall, seen_era)?;
        }
        evidence.highest_era_seen = evidence.highest_era_seen.max(seen_era);
        safe_mode::put_evidence(change.store, &evidence)?;
        let seen = if seen_era == era && id_floor::is_supported(change.store)? {
            format!("log entry {seen_index}, but this index has sent it none after entry {index}")
        } else if seen_era == era {
            format!("log entry {seen_index}, and the directory ends at entry {index}")
        } else {
            "a recovery that the directory does not know".to_owned()
        };
        let detail = format!("the directory is older than its file servers: file server {server_id} has seen {seen}");
        safe_mode::enter(change.store, SafeModeReason::DirectoryBehind, &detail)?;
        Ok(Outcome::Done)
    }
}
