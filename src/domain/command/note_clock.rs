use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, tables};

record! {
    /// Records cluster time and wall-clock time, by which lifecycle rules measure ages. It is needed when no other
    /// command records them: in an idle cluster, and after a restore.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct NoteClock as "reading of the clocks" {}
}

impl CommandHandler for NoteClock {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        tables::note_clock(change.store, change.now, change.wall)?;
        Ok(Outcome::Done)
    }
}
