//! Account management calls.

use http::Method;

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use ringmaster_protocol::accounts::{
    AddUserRequest, AdminResetRequest, AuditEntryList, AuditQuery, ChangePasswordRequest, CreateInviteRequest,
    CreateInviteResponse, EndSessionsRequest, InviteList, LeaveShareRequest, OneTimeCodeResponse, RemoveUserRequest,
    ResetUserRequest, RevokeInviteRequest, SessionList, SetAccountRequest, SetUserRequest,
};
use ringmaster_protocol::api::{AccountResponse, FileSelector};
use ringmaster_protocol::keys::{CreateKeyRequest, CreateKeyResponse, KeyInfoList, KeyList, KeyRequest};
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::UserInfo;

impl DirectoryClient {
    /// Creates an invitation, which allows one signup.
    ///
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin, as are all invitation calls.
    pub async fn make_invite(&self, ttl_ms: Option<u64>) -> Result<CreateInviteResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/invites", self.next_key(), &CreateInviteRequest { ttl_ms })?)
            .await
    }

    /// The valid invitations.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn invites(&self) -> Result<InviteList, ClientError> {
        self.call_json(&DirectoryRequest::get("/admin/invites")).await
    }

    /// # Errors
    /// Refused with `not_found` if the invitation was used or has expired.
    pub async fn revoke_invite(&self, invite_id: &str) -> Result<(), ClientError> {
        self.post_no_content("/admin/invites/revoke", &RevokeInviteRequest { invite_id: invite_id.to_owned() }).await
    }

    /// Changes the caller's password, and ends all other sessions.
    ///
    /// # Errors
    /// Refused with `forbidden` if the old password is wrong.
    pub async fn change_password(&self, change: &ChangePasswordRequest) -> Result<(), ClientError> {
        self.post_no_content("/password", change).await
    }

    /// The caller's sessions.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn sessions(&self) -> Result<SessionList, ClientError> {
        self.call_json(&DirectoryRequest::get("/sessions")).await
    }

    /// Ends one of the caller's sessions, or several.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such session.
    pub async fn end_sessions(&self, end: &EndSessionsRequest) -> Result<(), ClientError> {
        match self.post_no_content("/sessions/end", end).await {
            // An earlier attempt, whose response was lost, has ended the current session.
            Err(error) if error.after_unknown && end.all && error.code() == Some(Code::Unauthenticated) => Ok(()),
            result => result,
        }
    }

    /// Creates an access key, with which a program acts for the caller.
    ///
    /// # Errors
    /// Refused with `forbidden` if the caller uses an access key, as are all key management calls.
    pub async fn make_key(&self, make: &CreateKeyRequest) -> Result<CreateKeyResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/keys", self.next_key(), make)?).await
    }

    /// As [`Self::make_key`], and can also grant the manage right or import a key.
    ///
    /// # Errors
    /// Refused with `already_exists` if an imported access key is in use.
    pub async fn create_key(&self, request: &KeyRequest) -> Result<CreateKeyResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/keys", self.next_key(), request)?).await
    }

    /// As [`Self::keys`], with each key's manage right and origin.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn list_keys(&self) -> Result<KeyList, ClientError> {
        self.call_json(&DirectoryRequest::get("/keys")).await
    }

    /// The caller's valid access keys.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn keys(&self) -> Result<KeyInfoList, ClientError> {
        self.call_json(&DirectoryRequest::get("/keys")).await
    }

    /// Revokes an access key.
    ///
    /// # Errors
    /// Refused with `not_found` if the caller has no such key.
    pub async fn revoke_key(&self, access_key: &str) -> Result<(), ClientError> {
        // Reject only characters that would change the URL path; the server validates the rest.
        if access_key.len() < 3 || !access_key.bytes().all(|byte| byte.is_ascii_graphic() && !b"/\\?#%".contains(&byte))
        {
            return Err(ClientError::usage("this is not an access key: copy it from the list of your keys"));
        }
        let request =
            DirectoryRequest::without_body(Method::DELETE, format!("/keys/{access_key}")).with_key(self.next_key())?;
        self.call(&request).await.map(drop)
    }

    /// One page of the audit log, the oldest first.
    ///
    /// # Errors
    /// Refused with `forbidden` if the caller is not an admin.
    pub async fn audit(&self, query: &AuditQuery) -> Result<AuditEntryList, ClientError> {
        let request =
            DirectoryRequest::get("/admin/audit").query_opt("from", query.from).query_opt("limit", query.limit);
        self.call_json(&request).await
    }

    /// Sets whether shares from unfamiliar users need the caller's acceptance.
    ///
    /// # Errors
    /// When the request fails or is refused.
    pub async fn set_account(&self, account: &SetAccountRequest) -> Result<(), ClientError> {
        self.post_no_content("/account", account).await
    }

    /// Leaves a share that was given to the caller, or to a group that the caller manages.
    ///
    /// # Errors
    /// Refused with `not_found` if the entry was not shared directly.
    pub async fn leave_share(&self, file: &FileSelector, group: Option<String>) -> Result<(), ClientError> {
        self.post_no_content("/shares/leave", &LeaveShareRequest { file: file.clone(), group }).await
    }

    /// Creates an account, and returns the one-time code for setting its password.
    ///
    /// # Errors
    /// Refused with `already_exists` if the name is taken. All user administration is refused with `forbidden` if the
    /// caller is not an admin.
    pub async fn add_user(&self, username: &str) -> Result<OneTimeCodeResponse, ClientError> {
        self.call_json(&DirectoryRequest::change(
            "/admin/users",
            self.next_key(),
            &AddUserRequest { username: username.to_owned() },
        )?)
        .await
    }

    /// Removes a user's password, and returns a one-time code for setting a new one.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such user.
    pub async fn reset_user(&self, username: &str) -> Result<OneTimeCodeResponse, ClientError> {
        let reset = ResetUserRequest { username: username.to_owned() };
        self.call_json(&DirectoryRequest::change("/admin/users/reset", self.next_key(), &reset)?).await
    }

    /// Disables or enables an account, and grants or revokes admin rights.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such user, `forbidden` for the caller's own account.
    pub async fn set_user(&self, set: &SetUserRequest) -> Result<UserInfo, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin/users/set", self.next_key(), set)?).await
    }

    /// Starts removing an account, which stays listed until its files have been handed over.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such user, `forbidden` for the caller's own account, `too_many_requests`
    /// while a backup is taken.
    pub async fn remove_user(&self, remove: &RemoveUserRequest) -> Result<(), ClientError> {
        self.post_no_content("/admin/users/remove", remove).await
    }

    /// Makes an account an admin and sets its password. The client must authenticate with the cluster secret.
    ///
    /// # Errors
    /// Refused with `not_found` if there is no such account.
    pub async fn reset_admin(&self, reset: &AdminResetRequest) -> Result<AccountResponse, ClientError> {
        self.call_json(&DirectoryRequest::change("/admin-reset", self.next_key(), reset)?).await
    }
}
