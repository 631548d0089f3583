use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::safe_mode::{self, SentPosition};
use crate::tables::{self, MAX_SERVERS};
use crate::{Outcome, RejectionKind, ServerId};

record! {
    /// Records a position of the Raft log for file servers before it is sent to them. This detects a rollback of the
    /// index: a server that reports a later position than the one recorded for it must have received it from log
    /// entries that have been lost.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NotePositions as "note of log positions" {
        pub era: u64 = 1,
        pub index: u64 = 2,
        /// The servers whose recorded position is advanced, because they were just found not to be ahead of it. The
        /// position is also recorded for every server that has none yet.
        pub servers: Vec<ServerId> = 3,
    }
}

impl CommandHandler for NotePositions {
    const SINCE: Schema = Schema::THIRD;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        require(self.servers.len() <= MAX_SERVERS, RejectionKind::InvalidRequest, "too many file servers are listed")?;
        let is_current = self.era == safe_mode::era(change.store)? && !safe_mode::is_rolled_back(change.store)?;
        require(is_current, RejectionKind::StaleState, "a rollback was detected after the position was read")?;
        let known = safe_mode::sent_positions(change.store)?;
        let record = |server_id| {
            let new = SentPosition { server_id, era: self.era, index: self.index };
            match known.get(&server_id) {
                Some(old) if self.servers.contains(&server_id) => new.max(*old),
                Some(old) => *old,
                None => new,
            }
        };
        let positions = tables::servers(change.store)?.iter().map(|server| record(server.server_id)).collect();
        safe_mode::put_sent_positions(change.store, positions)?;
        Ok(Outcome::Done)
    }
}
