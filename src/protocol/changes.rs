//! The JSON of `GET /changes`.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::api::EntryKindName;

/// The problem code of status 410. It is not a variant of `problem::Code`, which released programs may match
/// exhaustively.
pub const CURSOR_EXPIRED: &str = "cursor_expired";
/// The longest `wait`.
pub const MAX_WAIT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ChangeType {
    Created,
    Updated,
    Moved,
    Deleted,
    Attributes,
    Grants,
}

/// One change. A change of a directory stands for everything below it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeInfo {
    #[serde(rename = "type")]
    pub change: ChangeType,
    pub file_id: u64,
    pub kind: EntryKindName,
    pub path: String,
    /// Null for the watched entry itself.
    pub parent_id: Option<u64>,
    /// The source of a move.
    pub from: Option<String>,
    pub from_parent_id: Option<u64>,
    /// This and `size` are null for a directory.
    pub version: Option<u64>,
    pub size: Option<u64>,
    pub at: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangesResponse {
    pub changes: Vec<ChangeInfo>,
    pub cursor: String,
    /// Further changes may be ready, even if this page is empty.
    pub more: bool,
}
