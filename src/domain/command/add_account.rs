use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{NO_PASSWORD, OneTimeCode, User};
use crate::rule_error::{RuleError, inconsistent};
use crate::{Outcome, Sha256, UserId, rules, tables};

record! {
    /// Creates an account without a password. Its user sets the password with a one-time code.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AddAccount as "account to be added" {
        /// An admin.
        pub user: UserId = 1,
        pub username: String = 2,
        /// SHA-256 of the code.
        pub code_hash: Sha256 = 3,
        /// Lifetime of the code: one minute to 30 days.
        pub ttl_ms: u64 = 4,
    }
}

impl CommandHandler for AddAccount {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        rules::check_code_ttl(self.ttl_ms)?;
        let outcome = change.create_account(&self.username, NO_PASSWORD)?;
        let Outcome::User { user_id, .. } = outcome else {
            return Err(inconsistent("creating an account returned no result"));
        };
        let user = rules::logged_in_account(change.store, user_id)?;
        let code = Some(OneTimeCode { hash: self.code_hash, expires_at: change.now.plus_ms(self.ttl_ms) });
        tables::put_user(change.store, &User { code, ..user })?;
        Ok(outcome)
    }
}
