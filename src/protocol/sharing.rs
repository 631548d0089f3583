//! The JSON of the sharing endpoints.

use serde::{Deserialize, Serialize};

use super::api::FileSelector;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ShareRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    /// A user's name, or a group's.
    pub username: String,
    pub permission: SharePermission,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SharePermission {
    Read,
    Write,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UnshareRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    /// A user's name, or a group's.
    pub username: String,
}

/// A user's or group's permission on an entry, from a share of the entry or of an ancestor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareInfo {
    /// The name of the user or group.
    pub username: String,
    pub group: bool,
    pub permission: SharePermission,
    /// The shared entry.
    pub file_id: u64,
    pub path: String,
    /// The user has not accepted the share yet.
    pub waits: bool,
}

/// A share that the caller has neither accepted nor declined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingShareInfo {
    pub file_id: u64,
    /// The owner's username.
    pub owner: String,
    /// Empty for the owner's root.
    pub name: String,
    /// In bytes; null for a directory.
    pub size: Option<u64>,
    pub permission: SharePermission,
}

/// `GET /shares/waiting`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingShareList {
    pub shares: Vec<PendingShareInfo>,
}

/// `POST /shares/answer`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShareDecisionRequest {
    pub file_id: u64,
    /// False declines the share. The owner may then offer it again.
    pub accept: bool,
}

/// `GET /share`: the shares of the entry itself, then those of its ancestors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareList {
    pub shares: Vec<ShareInfo>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShareResponse {
    pub file_id: u64,
    /// The name of the user or group.
    pub username: String,
    pub group: bool,
    pub permission: SharePermission,
}
