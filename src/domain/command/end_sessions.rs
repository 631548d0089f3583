use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, Sha256, UserId};

record! {
    /// Ends the sessions of a user.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EndSessions as "end of sessions" {
        pub user: UserId = 1,
        /// The token hash of a session to keep.
        pub keep: Option<Sha256> = 2,
    }
}

impl CommandHandler for EndSessions {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        change.end_sessions(self.user, self.keep.as_ref())?;
        Ok(Outcome::Done)
    }
}
