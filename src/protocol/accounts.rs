//! The JSON of the account endpoints. Unknown fields of requests are refused.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::api::FileSelector;

/// `POST /signup`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignupRequest {
    pub username: String,
    pub password: String,
    /// Creates the first account of a cluster, and no other.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub setup_code: Option<String>,
    /// A single-use invitation from an admin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invite: Option<String>,
}

/// `POST /login`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LoginRequest {
    pub username: String,
    /// The password, or a one-time code that an admin has issued.
    pub password: String,
    /// The password to set, if `password` is a one-time code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub new_password: Option<String>,
}

/// `POST /oidc/login` and `POST /oidc/link`. A program sends a token from the identity provider; a browser that returns
/// from the provider has a cookie instead.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OidcTokenRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// `GET /oidc/identity`: the caller's login methods.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoginMethodsResponse {
    /// Whether there is a password.
    pub password: bool,
    /// The identity provider that the account is linked to; null for none.
    pub issuer: Option<String>,
    /// The caller's subject at that provider.
    pub subject: Option<String>,
}

/// Who may sign up after the first account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SignupModeName {
    #[default]
    Open,
    /// Only holders of an admin's invitation.
    Invite,
    /// Nobody.
    Closed,
}

/// `POST /admin/invites`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CreateInviteRequest {
    /// One minute to 30 days; a week by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// A new invitation. Its code is shown only in this response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateInviteResponse {
    pub invite: String,
    pub invite_id: String,
    pub expires_at: String,
}

/// An unused invitation that has not expired.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteInfo {
    /// SHA-256 of the invitation.
    pub invite_id: String,
    /// A username.
    pub made_by: String,
    pub expires_at: String,
}

/// Sorted by expiry time, earliest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteList {
    pub invites: Vec<InviteInfo>,
}

/// `POST /admin/invites/revoke`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RevokeInviteRequest {
    pub invite_id: String,
}

/// `POST /admin-reset`, with the cluster secret: gives an account the admin role and a new password. The response is
/// the account.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdminResetRequest {
    pub username: String,
    pub password: String,
}

/// `POST /password`: also ends the user's other sessions. The response is 204.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChangePasswordRequest {
    pub old_password: String,
    pub new_password: String,
}

/// `GET /account`: the caller's account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CallerInfo {
    pub user_id: u64,
    pub username: String,
    pub admin: bool,
    /// Shares from users without a common group stay pending until the caller accepts them.
    pub asks_first: bool,
    /// When the session ends.
    pub expires_at: String,
}

/// `POST /account`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetAccountRequest {
    /// Whether shares from users without a common group stay pending until the caller accepts them.
    pub asks_first: bool,
}

/// A session of the caller's.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionInfo {
    pub session_id: String,
    pub created_at: String,
    /// The time of last use, accurate to an hour.
    pub seen_at: String,
    pub expires_at: String,
    /// The client's address at login.
    pub from: String,
    /// The client's user agent at login.
    pub agent: String,
    /// This request was made with this session.
    pub current: bool,
}

/// The most recently used first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionList {
    pub sessions: Vec<SessionInfo>,
}

/// `POST /sessions/end`, with one of the three fields. The response is 204.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndSessionsRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub session_id: Option<String>,
    /// Ends all sessions except the current one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub others: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all: bool,
}

/// `POST /admin/users`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddUserRequest {
    pub username: String,
}

/// `POST /admin/users/reset`: invalidates the user's password and all sessions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ResetUserRequest {
    pub username: String,
}

/// A one-time code with which a user sets a password. It is shown only in this response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OneTimeCodeResponse {
    pub username: String,
    /// Sent as the password of a `/login` with `new_password`.
    pub code: String,
    pub expires_at: String,
}

/// `POST /admin/users/set`. Omitted fields stay unchanged. The response describes the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetUserRequest {
    pub username: String,
    /// A disabled user's sessions are invalid, and logins are refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<bool>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin: Option<bool>,
}

/// `POST /admin/users/remove`. The response describes the user, who stays listed until all files are transferred.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveUserRequest {
    pub username: String,
    /// The user who receives the files, in a directory named after the removed user. By default they go to the admin's
    /// trash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heir: Option<String>,
}

/// `POST /shares/leave`: gives up a share that the caller has received. The response is 204.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LeaveShareRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    /// Gives up the share of this group instead. The caller must manage the group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// One record of the audit log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntry {
    pub number: u64,
    pub at: String,
    /// A username; null for an operator with the cluster secret.
    pub by: Option<String>,
    /// The stable name of the action.
    pub what: String,
    /// The target of the action: a username, a path or an id.
    pub on: String,
    pub detail: String,
    /// The address that the request came from.
    pub from: String,
    /// SHA-256 of the row. The next row contains it.
    pub hash: String,
}

/// A page of the audit log, oldest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditEntryList {
    pub entries: Vec<AuditEntry>,
    /// The number that the next page begins with.
    pub next: Option<u64>,
}

/// The whole response of `GET /admin/audit`: a page of entries, and the paths of the files that they name by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AuditReport {
    #[serde(flatten)]
    pub audit: AuditEntryList,
    /// From `id:25` to `owner:/path`: the current path, or the last one of a file in the trash. A permanently deleted
    /// file is absent.
    #[serde(default)]
    pub paths: BTreeMap<String, String>,
}

impl AuditReport {
    pub const fn new(audit: AuditEntryList, paths: BTreeMap<String, String>) -> Self {
        Self { audit, paths }
    }
}

/// The response of `GET /endpoints`: where a program uses an access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Endpoints {
    /// The responding node's S3 endpoint; null if `s3.listen` is not set there.
    pub s3_url: Option<String>,
    pub s3_region: String,
}

impl Endpoints {
    /// The only region of the S3 API. Most clients use it by default.
    pub const S3_REGION: &'static str = "us-east-1";

    pub fn new(s3_url: Option<String>) -> Self {
        Self { s3_url, s3_region: Self::S3_REGION.to_owned() }
    }
}

/// The query of `GET /admin/audit`.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct AuditQuery {
    /// The number of the first row.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit: Option<u32>,
}
