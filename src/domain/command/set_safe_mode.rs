use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::safe_mode::{self, SafeModeReason};
use crate::{Outcome, UserId, rules};

record! {
    /// Turns safe mode on, or adds a cause to it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetSafeMode as "start of safe mode" {
        pub reason: SafeModeReason = 1,
        pub detail: String = 2,
        /// The requesting admin; `None` when a node has found the cause.
        pub admin: Option<UserId> = 3,
    }
}

impl SetSafeMode {
    /// The command of a node that has found a cause.
    pub fn on(reason: SafeModeReason, detail: impl Into<String>) -> Self {
        Self { reason, detail: detail.into(), admin: None }
    }
}

impl CommandHandler for SetSafeMode {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        if let Some(admin) = self.admin {
            rules::admin(change.store, admin)?;
        }
        safe_mode::enter(change.store, self.reason, &self.detail)?;
        Ok(Outcome::Done)
    }
}
