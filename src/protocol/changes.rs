//! The JSON of `GET /changes`.

use serde::{Deserialize, Serialize};

use super::api::Kind;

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
pub struct Change {
    #[serde(rename = "type")]
    pub change: ChangeType,
    pub file_id: u64,
    pub kind: Kind,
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
pub struct Changes {
    pub changes: Vec<Change>,
    pub cursor: String,
    /// Further changes may be ready, even if this page is empty.
    pub more: bool,
}
