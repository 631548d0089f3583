use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, Sha256, tables};

record! {
    /// Ends a session. Succeeds even if the session does not exist.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct CloseSession as "logout" {
        pub token_hash: Sha256 = 1,
    }
}

impl CommandHandler for CloseSession {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(token) = tables::token(change.store, &self.token_hash)? {
            tables::delete_token(change.store, &self.token_hash, &token)?;
        }
        Ok(Outcome::Done)
    }
}
