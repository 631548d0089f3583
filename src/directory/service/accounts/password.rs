//! Password changes by the user.

use tokio::time::Instant;

use super::address_block;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::service::logins::{HashPriority, check_password};
use ringmaster_domain::rows::NO_PASSWORD;
use ringmaster_domain::terms::PasswordProof;
use ringmaster_domain::{FingerprintInput, ReadStore, command, query};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// Changes the caller's password, or sets the first one, and ends all the caller's other sessions.
    ///
    /// # Errors
    /// When the old password is wrong, the new one is weak, or a first password is set without a recent login.
    pub async fn change_password(&self, old: String, new: String) -> ApiResult<()> {
        let node = self.node();
        let request = FingerprintInput::Password { old: old.clone(), new: new.clone() };
        let name = self.operation_key();
        let id = name.id.clone();
        let read = move |store: &dyn ReadStore, session: &query::LoginSession| {
            let is_retry = query::operation(store, session.user, &id)?.is_some();
            Ok((query::user_by_id(store, session.user)?, session.token_hash, is_retry))
        };
        let (user, token_hash, is_retry) = self.read_with_session(read).await?;
        let user =
            user.ok_or_else(|| ApiError::new(Code::Unauthenticated, "the account does not exist: log in again"))?;
        check_password(&new, &user.username)?;
        // A retry skips the password check and gets the original response, because the first attempt has already
        // replaced the old password. Both paths use the login throttle, so a stolen session allows no more guesses than
        // a login does.
        let attempt = || node.login_throttle.begin(&user.username, address_block(self.connection()), Instant::now());
        let retry = if is_retry { Some(attempt()?) } else { None };
        if !is_retry && user.password_hash == NO_PASSWORD {
            self.require_recent_login().await?;
        } else if !is_retry {
            let guess = attempt()?;
            let is_correct = node.passwords.verify(old, Some(user.password_hash.clone()), HashPriority::Known).await?;
            guess.finish(is_correct, Instant::now());
            if !is_correct {
                return Err(ApiError::new(Code::Forbidden, "the old password is wrong: enter your current password"));
            }
        }
        let password_hash = node.passwords.hash(new, node.clock.random(), HashPriority::Known).await?;
        let operation = name.operation(node, user.user_id, &request);
        // The old password of a retry was not verified, so its command must never take effect. It carries the newly
        // salted hash as its proof, which matches no stored hash. The command therefore fails if the idempotency record
        // expires before the commit.
        let proof = PasswordProof::Known(if is_retry { password_hash.clone() } else { user.password_hash });
        let command = command::SetPassword { user: user.user_id, password_hash, proof, keep: Some(token_hash) }.into();
        let result = self.propose(operation, command).await;
        if let Some(retry) = retry {
            retry.finish_retry(&result, Instant::now());
        }
        result?;
        tracing::info!(user_id = %user.user_id, "a user changed their password");
        Ok(())
    }
}
