use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{HoldId, Outcome, tables};

record! {
    /// Ends a backup hold. Succeeds even if the hold has already ended.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Release as "release" {
        pub hold_id: HoldId = 1,
    }
}

impl CommandHandler for Release {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(hold) = tables::hold(change.store, self.hold_id)? {
            tables::delete_hold(change.store, self.hold_id, &hold)?;
        }
        Ok(Outcome::Done)
    }
}
