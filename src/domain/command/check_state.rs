use super::{CommandHandler, Schema};
use crate::Outcome;
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;

record! {
    /// Marks the log entry at which every node hashes its whole state for comparison. It changes no row.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CheckState as "check of the replicas" {}
}

impl CommandHandler for CheckState {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, _: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        Ok(Outcome::Done)
    }
}
