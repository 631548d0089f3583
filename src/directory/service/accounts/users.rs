//! User administration.

use super::hash_of;
use crate::error::{ApiError, ApiResult};
use crate::service::caller::Caller;
use crate::service::files::{PageParams, check_name_length};
use ringmaster_domain::query::{self, UserPage, UserStat};
use ringmaster_domain::{Command, FingerprintInput, Sha256, UserId, WallTime, command};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::setup::SetupCode;

/// How long a user has to set a password.
const CODE_TTL_MS: u64 = 7 * 24 * 60 * 60 * 1000;

/// A code with which a user sets a password. It is shown only once.
pub struct IssuedOneTimeCode {
    pub username: String,
    pub code: String,
    pub expires_at: WallTime,
}

impl Caller {
    /// All accounts.
    ///
    /// # Errors
    /// When the caller is not an admin.
    pub async fn users(&self, PageParams { cursor, limit }: PageParams) -> ApiResult<UserPage> {
        Ok(self.read_many_as_admin(move |store| query::users(store, cursor.as_deref(), limit)).await??)
    }

    /// One account.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such user.
    pub async fn user_named(&self, username: String) -> ApiResult<UserStat> {
        check_name_length(&username)?;
        self.read_as_admin(move |store| query::user_stat(store, &username)).await?.ok_or_else(no_such_user)
    }

    /// Creates an account, and returns the code for its first password.
    ///
    /// # Errors
    /// When the caller is not an admin, or the name is taken.
    pub async fn add_user(&self, username: String) -> ApiResult<IssuedOneTimeCode> {
        let make = |user, username, code_hash| command::AddAccount { user, username, code_hash, ttl_ms: CODE_TTL_MS };
        self.with_code(username, |user, name, hash| make(user, name, hash).into()).await
    }

    /// Issues a one-time code for a user who has lost the password.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such user.
    pub async fn reset_user(&self, username: String) -> ApiResult<IssuedOneTimeCode> {
        let make =
            |user, username, code_hash| command::ResetPassword { user, username, code_hash, ttl_ms: CODE_TTL_MS };
        self.with_code(username, |user, name, hash| make(user, name, hash).into()).await
    }

    /// The code derives from the operation id, so a retry returns the same one although only its hash is stored.
    async fn with_code(
        &self,
        username: String,
        make: impl FnOnce(UserId, String, Sha256) -> Command + Send,
    ) -> ApiResult<IssuedOneTimeCode> {
        check_name_length(&username)?;
        let (node, admin, name) = (self.node(), self.admin().await?, self.operation_key());
        let mac =
            node.data_key().mac("one-time code", &[&admin.0.to_be_bytes(), name.id.as_bytes(), username.as_bytes()]);
        let code = SetupCode::from_mac(&mac).to_string();
        let command = make(admin, username.clone(), hash_of(&code));
        self.propose(name.operation(node, admin, &FingerprintInput::change(command.clone())), command).await?;
        tracing::info!(%admin, "an admin issued a one-time code for a user");
        let expires_at = WallTime(node.clock.agreed_ms().saturating_add(CODE_TTL_MS));
        Ok(IssuedOneTimeCode { username, code, expires_at })
    }

    /// Disables or enables an account, and grants or revokes admin rights. `None` leaves a value unchanged.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such user.
    pub async fn set_user(&self, username: String, disabled: Option<bool>, admin: Option<bool>) -> ApiResult<UserStat> {
        check_name_length(&username)?;
        let name = username.clone();
        self.change_as_admin(|user| command::SetAccount { user, username: name, disabled, admin }.into()).await?;
        let by = self.user().await?;
        tracing::info!(admin = %by, ?disabled, is_admin = ?admin, "an admin changed an account");
        self.read_user_unchecked(username).await?.ok_or_else(no_such_user)
    }

    /// Sets a user's quota. 0 means unlimited, and `None` the policy's default.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such user.
    pub async fn set_quota(
        &self,
        username: String,
        max_bytes: Option<u64>,
        max_files: Option<u64>,
    ) -> ApiResult<UserStat> {
        let user = self.user_named(username.clone()).await?.user_id;
        self.change_as_user(self.user().await?, command::SetQuota { user, max_bytes, max_files }.into()).await?;
        tracing::info!(user_id = user.0, ?max_bytes, ?max_files, "an admin set a user's quota");
        self.user_named(username).await
    }

    /// Removes an account, and transfers its files to `heir` if given. Returns the account while its removal is still
    /// in progress.
    ///
    /// # Errors
    /// When the caller is not an admin, or there is no such user.
    pub async fn remove_user(&self, username: String, heir: Option<String>) -> ApiResult<Option<UserStat>> {
        check_name_length(&username)?;
        heir.as_deref().map_or(Ok(()), check_name_length)?;
        let name = username.clone();
        self.change_as_admin(|user| command::RemoveAccount { user, username: name, heir }.into()).await?;
        let by = self.user().await?;
        tracing::info!(admin = %by, "an admin requested the removal of an account");
        self.read_user_unchecked(username).await
    }

    /// Skips the admin check, because the preceding change may have revoked the caller's own admin rights.
    async fn read_user_unchecked(&self, username: String) -> ApiResult<Option<UserStat>> {
        Ok(self.node().handle().read(move |store| query::user_stat(store, &username)).await?)
    }
}

fn no_such_user() -> ApiError {
    ApiError::new(Code::NotFound, "there is no user of that name: check the list of users")
}
