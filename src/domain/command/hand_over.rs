use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, tables};

/// No further step starts after this many rows. That leaves the last step some of the thousand rows that a command may
/// touch.
const MAX_ROWS: u32 = 800;

record! {
    /// Continues the removal of accounts. The leader proposes it until no removal is left. Progress is replicated, so
    /// any leader can resume.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct HandOver as "handing over" {
        /// The approximate number of rows after which to stop; capped at 800.
        pub limit: u32 = 1,
    }
}

impl CommandHandler for HandOver {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let limit = self.limit.clamp(1, MAX_ROWS);
        let mut rows = 0;
        for (user, removal) in tables::removals(change.store)? {
            if rows >= limit {
                break;
            }
            change.continue_removal(user, removal, limit, &mut rows)?;
        }
        let more = !tables::removals(change.store)?.is_empty();
        Ok(Outcome::Progress { rows, more })
    }
}
