//! Password changes by the user.

use tokio::time::Instant;

use super::block;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::service::logins::{Standing, check_password};
use ringmaster_domain::rows::NO_PASSWORD;
use ringmaster_domain::terms::PasswordProof;
use ringmaster_domain::{Asked, ReadStore, command, query};
use ringmaster_protocol::problem::Code;

impl Caller {
    /// Changes the caller's password, or sets the first one, and ends all the caller's other sessions.
    ///
    /// # Errors
    /// When the old password is wrong, the new one is weak, or a first password is set without a recent login.
    pub async fn change_password(&self, old: String, new: String) -> ApiResult<()> {
        let node = self.node();
        let asked = Asked::Password { old: old.clone(), new: new.clone() };
        let name = self.name();
        let id = name.id.clone();
        let look = move |store: &dyn ReadStore, session: &query::Session| {
            let again = query::operation(store, session.user, &id)?.is_some();
            Ok((query::user_by_id(store, session.user)?, session.token_hash, again))
        };
        let (user, token_hash, again) = self.read_in_person(look).await?;
        let user =
            user.ok_or_else(|| ApiError::new(Code::Unauthenticated, "the account does not exist: log in again"))?;
        check_password(&new, &user.username)?;
        // A retry gets the first response, although its old password is no longer right. A stolen session allows no more
        // guesses than a login does.
        let attempt = || node.guesses.begin(&user.username, block(self.connection()), Instant::now());
        let retry = if again { Some(attempt()?) } else { None };
        if !again && user.password_hash == NO_PASSWORD {
            self.has_just_logged_in().await?;
        } else if !again {
            let guess = attempt()?;
            let right = node.passwords.is_right(old, Some(user.password_hash.clone()), Standing::Known).await?;
            guess.ends(right, Instant::now());
            if !right {
                return Err(ApiError::new(Code::Forbidden, "the old password is wrong: enter your current password"));
            }
        }
        let password_hash = node.passwords.hash(new, node.clock.random(), Standing::Known).await?;
        let operation = name.operation(node, user.user_id, &asked);
        // A retry has proven nothing. Its fresh hash matches no stored one, so it fails if the idempotency record expires
        // before the commit.
        let proof = PasswordProof::Known(if again { password_hash.clone() } else { user.password_hash });
        let command = command::SetPassword { user: user.user_id, password_hash, proof, keep: Some(token_hash) }.into();
        let result = self.propose(operation, command).await;
        if let Some(retry) = retry {
            retry.ends_as_retry(&result, Instant::now());
        }
        result?;
        tracing::info!(user_id = %user.user_id, "a user changed their password");
        Ok(())
    }
}
