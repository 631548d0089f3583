use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Sweep, SweepKind};
use crate::rule_error::RuleError;
use crate::{Outcome, tables};

record! {
    /// Stops a sweep, which is a background scan of all files. It stays recorded as paused, so that it does not restart
    /// automatically before a server joins.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StopSweep as "end of a sweep" {
        pub kind: SweepKind = 1,
    }
}

impl CommandHandler for StopSweep {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let sweep = Sweep { since: change.now, through: None, short: false, resting: true, again: false, mixed: false };
        tables::put_sweep(change.store, self.kind, &sweep)?;
        Ok(Outcome::Done)
    }
}
