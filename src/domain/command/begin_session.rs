use super::{CommandHandler, Schema};
use crate::change::{SessionLogin, StateChange};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::{Outcome, RejectionKind, Sha256, UserId, rules};

record! {
    /// Opens a session after a node has verified the password.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BeginSession as "login with a password" {
        pub user: UserId = 1,
        /// SHA-256 of the token.
        pub token_hash: Sha256 = 2,
        /// The hash against which the password was verified. The login fails if it has changed since.
        pub password_hash: String = 3,
        /// The client's address, at most 64 bytes.
        pub from: String = 4,
        /// The client's user agent, at most 128 bytes.
        pub agent: String = 5,
    }
}

impl CommandHandler for BeginSession {
    const SINCE: Schema = Schema::FIRST;
    // Each login has a fresh token, so a repeated token identifies a retry.
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    // Users must be able to log in to free space.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_origin(&self.from, &self.agent)?;
        let user = rules::logged_in_account(change.store, self.user)?;
        let login = SessionLogin { user: self.user, token_hash: self.token_hash, from: &self.from, agent: &self.agent };
        if let Some(before) = change.existing_session(login)? {
            return Ok(before);
        }
        let same = user.password_hash == self.password_hash;
        require(
            same,
            RejectionKind::Unauthenticated,
            "the password was changed during the login: log in with the new password",
        )?;
        change.open_session(login)
    }
}
