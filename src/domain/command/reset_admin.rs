use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::User;
use crate::rule_error::RuleError;
use crate::{Outcome, rules, tables};

record! {
    /// Makes an account an admin and sets its password. An operator with the cluster secret uses it to regain admin
    /// access.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ResetAdmin as "reset of an admin" {
        pub username: String = 1,
        /// An argon2id hash in PHC form, 1 to 512 bytes.
        pub password_hash: String = 2,
    }
}

impl CommandHandler for ResetAdmin {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_password_hash(&self.password_hash)?;
        let user = rules::account_by_name(change.store, &self.username)?;
        let id = user.user_id;
        change.revoke_locks_of(id)?;
        let user = change.unlink_identity(user)?;
        let user = User { password_hash: self.password_hash.clone(), admin: true, disabled: false, code: None, ..user };
        tables::put_user(change.store, &user)?;
        change.end_access(id)?;
        Ok(Outcome::User { user_id: id, username: user.username, admin: true })
    }
}
