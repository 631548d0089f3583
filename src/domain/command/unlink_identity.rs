use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::NO_PASSWORD;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Removes the external identity from the user's account.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct UnlinkIdentity as "unlinking of an identity" {
        pub user: UserId = 1,
    }
}

impl CommandHandler for UnlinkIdentity {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let user = rules::logged_in_account(change.store, self.user)?;
        require(user.identity.is_some(), RejectionKind::NotFound, "your account is not linked to an identity")?;
        let has_password = user.password_hash != NO_PASSWORD;
        require(has_password, RejectionKind::Forbidden, "set a password first: otherwise you could no longer log in")?;
        let user = change.unlink_identity(user)?;
        tables::put_user(change.store, &user)?;
        Ok(Outcome::Done)
    }
}
