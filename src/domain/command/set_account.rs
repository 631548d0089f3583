use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::User;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Changes whether an account is disabled or an admin. Admins cannot change their own account, so that one admin
    /// always remains.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetAccount as "change of an account" {
        /// An admin.
        pub user: UserId = 1,
        pub username: String = 2,
        /// Disabling ends the user's sessions and access keys at once. The user's files and shares stay.
        pub disabled: Option<bool> = 3,
        pub admin: Option<bool> = 4,
    }
}

impl CommandHandler for SetAccount {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        let user = rules::account_by_name(change.store, &self.username)?;
        require(
            user.user_id != self.user,
            RejectionKind::Forbidden,
            "you cannot disable your own account or remove your own admin role: ask another admin",
        )?;
        let disabled = self.disabled.unwrap_or(user.disabled);
        let (user_id, admin) = (user.user_id, self.admin.unwrap_or(user.admin));
        // An admin right that is set here is no longer attributed to the identity provider.
        let admin_by_issuer = user.admin_by_issuer && self.admin.is_none();
        if user.disabled && !disabled {
            change.revoke_locks_of(user_id)?;
        }
        tables::put_user(change.store, &User { disabled, admin, admin_by_issuer, ..user })?;
        if disabled {
            tables::note_access_loss(change.store, user_id)?;
            change.end_access(user_id)?;
        }
        Ok(Outcome::Done)
    }
}
