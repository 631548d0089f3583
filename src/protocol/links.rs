//! The JSON of the endpoints that list public links and shares, and of upload links.

use serde::{Deserialize, Serialize};

use super::api::{EntryKindName, FileSelector};

/// The file limit of an upload link whose creator sets none.
pub const DEFAULT_MAX_FILES: u32 = 1000;
/// The default size limit of an upload link, in bytes: 10 GB.
pub const DEFAULT_MAX_BYTES: u64 = 10_000_000_000;

/// `POST /links/upload`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct CreateUploadLinkRequest {
    /// A label of 1 to 64 bytes, which visitors do not see.
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// RFC 3339. Without it the link is valid until it is revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// 1 to 1,000,000; by default [`DEFAULT_MAX_FILES`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_files: Option<u32>,
    /// The total size of all files, 1 byte to 1 PB; by default [`DEFAULT_MAX_BYTES`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_bytes: Option<u64>,
}

impl CreateUploadLinkRequest {
    /// A link with the default limits, no password and no expiry.
    pub fn new(name: String, folder: FileSelector) -> Self {
        let FileSelector { file_id, path, owner } = folder;
        Self { name, file_id, path, owner, expires_at: None, password: None, max_files: None, max_bytes: None }
    }
}

/// Whether the visitors of a link download or upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum LinkKind {
    #[default]
    Download,
    Upload,
}

/// The limits of an upload link and their use.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadLimits {
    pub max_files: u32,
    pub max_bytes: u64,
    pub files: u32,
    pub bytes: u64,
}

/// A link as its creator sees it. `Debug` omits the secret URL.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LinkInfo {
    /// Identifies the link for `DELETE /keys/{access_key}`.
    pub access_key: String,
    pub name: String,
    pub kind: LinkKind,
    /// The path of the link's URL. `None` if the cluster can no longer decrypt its secret; such a link does not work.
    pub link: Option<String>,
    pub file_id: u64,
    /// `None` if the creator cannot reach the item, for example in the trash. The link does not work meanwhile.
    pub path: Option<String>,
    pub owner: Option<String>,
    pub created_at: String,
    pub expires_at: Option<String>,
    pub password: bool,
    /// The download limit.
    pub downloads: Option<u32>,
    /// Counted only for a link with a download limit.
    pub downloaded: u32,
    pub uploads: Option<UploadLimits>,
}

impl std::fmt::Debug for LinkInfo {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LinkInfo").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// `GET /links`: the newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LinkList {
    pub links: Vec<LinkInfo>,
}

/// The response to an upload through a link. It has the name that the visitor sent, even if the file was stored under
/// another name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct UploadReceipt {
    pub name: String,
    pub size: u64,
}

impl UploadReceipt {
    pub const fn new(name: String, size: u64) -> Self {
        Self { name, size }
    }
}

/// A file or directory that the caller has shared with users or groups.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OutgoingShareInfo {
    pub file_id: u64,
    pub path: String,
    pub kind: EntryKindName,
    /// The names of the users and groups, at most 64.
    pub with: Vec<String>,
}

impl OutgoingShareInfo {
    pub const fn new(file_id: u64, path: String, kind: EntryKindName, with: Vec<String>) -> Self {
        Self { file_id, path, kind, with }
    }
}

/// `GET /shares/given`. A page may be empty and still have a successor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct OutgoingShareList {
    pub shares: Vec<OutgoingShareInfo>,
    pub next_cursor: Option<String>,
}

impl OutgoingShareList {
    pub const fn new(shares: Vec<OutgoingShareInfo>, next_cursor: Option<String>) -> Self {
        Self { shares, next_cursor }
    }
}
