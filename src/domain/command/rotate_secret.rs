use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::SecretRotation;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Starts a rotation of the cluster secret, unless one is in progress.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RotateSecret as "change of the cluster secret to be made" {
        /// An admin.
        pub user: UserId = 1,
    }
}

impl CommandHandler for RotateSecret {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        if tables::rotation(change.store)?.is_none() {
            tables::put_rotation(change.store, Some(&SecretRotation { to: None }))?;
        }
        Ok(Outcome::Done)
    }
}
