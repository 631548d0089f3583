use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::User;
use crate::rule_error::{RuleError, require};
use crate::terms::PasswordProof;
use crate::{Outcome, RejectionKind, Sha256, UserId, rules, tables};

record! {
    /// Changes the user's own password. All other sessions end, since an intruder may have opened them with the old
    /// password.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetPassword as "change of a password" {
        pub user: UserId = 1,
        /// An argon2id hash in PHC form, 1 to 512 bytes.
        pub password_hash: String = 2,
        pub proof: PasswordProof = 3,
        /// SHA-256 of the token of the session that stays.
        pub keep: Option<Sha256> = 4,
    }
}

impl CommandHandler for SetPassword {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_password_hash(&self.password_hash)?;
        let user = rules::logged_in_account(change.store, self.user)?;
        match &self.proof {
            PasswordProof::Known(hash) => require(
                user.password_hash == *hash,
                RejectionKind::Forbidden,
                "the password was changed in the meantime: enter the current password",
            )?,
            PasswordProof::Code(hash) => require(
                user.code.is_some_and(|code| code.hash == *hash && code.expires_at > change.now),
                RejectionKind::Forbidden,
                "this code was already used, or has expired: ask an admin for a new one",
            )?,
        }
        // A pending reset code is obsolete once a password is set.
        let user = User { password_hash: self.password_hash.clone(), code: None, ..user };
        tables::put_user(change.store, &user)?;
        change.end_sessions(self.user, self.keep.as_ref())?;
        Ok(Outcome::Done)
    }
}
