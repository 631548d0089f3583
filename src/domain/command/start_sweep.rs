use super::{CommandHandler, Schema};
use crate::Outcome;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SweepKind;
use crate::rule_error::RuleError;

record! {
    /// Starts a sweep, which is a background scan of all files that adjusts or rebalances their copies. If a sweep of
    /// this kind is running, it gets another pass.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct StartSweep as "start of a sweep" {
        pub kind: SweepKind = 1,
    }
}

impl CommandHandler for StartSweep {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        change.begin_sweep(self.kind)?;
        Ok(Outcome::Done)
    }
}
