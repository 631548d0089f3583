//! The JSON of reads, versions, the trash and quotas. As in `api`: a field may be added; none changes its meaning.

use serde::{Deserialize, Serialize};

use super::api::{EntryKindName, FileSelector};

/// The query of `GET /read`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadFileQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The version to read; the current one by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// Makes a browser save the file under this name instead of displaying it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<String>,
}

/// The query of `GET /zip`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ZipQuery {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// The children to include, separated by `/`; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// The file name under which a browser saves the archive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<String>,
}

/// The body of `POST /ticket`: requests a URL that reads a file or directory without a login token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// For a file: the version to read; the current one by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// For a directory: the children to include, separated by `/`; all by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub names: Option<String>,
    /// The file name under which a browser saves the download.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<String>,
}

/// A URL that reads one version of a file, or a directory as an archive, at any node and without other credentials.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadTicket {
    /// Path and query.
    pub url: String,
    /// When the issuing session expires. The ticket ends earlier if the session does.
    pub expires_at: String,
}

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionInfo {
    pub version: u64,
    pub size: u64,
    /// Null if the digest is unknown, as after a multipart upload.
    pub sha256: Option<String>,
    pub content_type: String,
    /// A username.
    pub made_by: String,
    pub made_at: String,
    /// When the version expires; null for the current version.
    pub kept_until: Option<String>,
}

/// A page of versions, newest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct VersionList {
    pub versions: Vec<VersionInfo>,
    pub next_cursor: Option<String>,
}

/// `POST /versions/restore`: an old version becomes the next one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoreVersionRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    pub version: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

/// An entry in the trash.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashEntry {
    pub file_id: u64,
    /// The path from which the entry was deleted.
    pub path: String,
    pub kind: EntryKindName,
    /// Null for a directory.
    pub size: Option<u64>,
    /// A username.
    pub deleted_by: String,
    pub deleted_at: String,
    pub kept_until: String,
}

/// A page of the trash, in order of deletion, oldest first.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TrashList {
    pub entries: Vec<TrashEntry>,
    pub next_cursor: Option<String>,
}

/// `POST /trash/restore`. Unknown fields are refused here and in `POST /trash/empty`, because a misspelt one would
/// change the meaning.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestoreTrashedRequest {
    pub file_id: u64,
    /// The destination; the original path by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// `POST /trash/empty`: one entry, or all.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EmptyTrashRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EmptyTrashResponse {
    /// The number of entries that were permanently deleted, each with its subtree.
    pub removed: u64,
    /// More entries remain: one call removes at most 100.
    pub more: bool,
}

/// `POST /copy`: a new file with the content of another. No byte is moved.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CopyFileRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    pub to: String,
    /// The owner of the destination tree; the caller by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to_owner: Option<String>,
    /// An existing file at the destination gets a new version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub replace: bool,
}

/// A user's usage, including old versions and the trash, and quota. A limit of 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageInfo {
    pub bytes: u64,
    pub files: u64,
    pub max_bytes: u64,
    pub max_files: u64,
}

/// An account as the admin sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserInfo {
    pub user_id: u64,
    pub username: String,
    pub admin: bool,
    pub created_at: String,
    pub usage: UsageInfo,
    /// The user's own limit; null if the policy's applies.
    pub max_bytes: Option<u64>,
    pub max_files: Option<u64>,
    #[serde(default)]
    pub disabled: bool,
    /// While the account is being removed, the user who receives its files.
    #[serde(default)]
    pub heir: Option<String>,
}

/// A page of users, in order of signup.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UserList {
    pub users: Vec<UserInfo>,
    pub next_cursor: Option<String>,
}

/// `POST /admin/quota`: sets both limits of a user. The response describes the user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetQuotaRequest {
    pub username: String,
    /// 0 means unlimited. If omitted, the policy's limit applies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_files: Option<u64>,
}
