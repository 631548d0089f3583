use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{NO_PASSWORD, OneTimeCode, User};
use crate::rule_error::RuleError;
use crate::{Outcome, Sha256, UserId, rules, tables};

record! {
    /// Removes a user's password, sessions, access keys and linked identity, which an intruder may have replaced. The
    /// user sets a new password with a one-time code.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ResetPassword as "reset of a password" {
        /// An admin.
        pub user: UserId = 1,
        pub username: String = 2,
        /// SHA-256 of the code.
        pub code_hash: Sha256 = 3,
        /// Lifetime of the code: one minute to 30 days.
        pub ttl_ms: u64 = 4,
    }
}

impl CommandHandler for ResetPassword {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        rules::check_code_ttl(self.ttl_ms)?;
        let user = rules::account_by_name(change.store, &self.username)?;
        let code = Some(OneTimeCode { hash: self.code_hash, expires_at: change.now.plus_ms(self.ttl_ms) });
        let (user_id, user) = (user.user_id, change.unlink_identity(user)?);
        tables::put_user(change.store, &User { password_hash: NO_PASSWORD.to_owned(), code, ..user })?;
        change.end_access(user_id)?;
        Ok(Outcome::Done)
    }
}
