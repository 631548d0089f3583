//! The JSON of `/admin/lost/…` and `/readable`, which report files and extents without a usable copy. An admin can
//! *write off* such an extent, which accepts its data as lost.

use serde::{Deserialize, Serialize};

/// Maximum extents in one write-off request.
pub const MAX_WRITTEN_OFF: usize = 64;

/// Why data has no usable copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LossState {
    /// A running file server has a copy that is not verified yet.
    Unverified,
    WrittenOff,
    /// Every undamaged copy is on a file server that is down.
    Unreachable,
    /// Every copy is damaged or missing.
    Damaged,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostQuery {
    pub cursor: Option<String>,
}

/// One version of a file.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostFileInfo {
    pub file_id: u64,
    pub owner: String,
    /// In the trash, the path from which it was deleted.
    pub path: String,
    pub in_trash: bool,
    pub version: u64,
    pub current: bool,
    pub size: u64,
    pub state: LossState,
}

/// A page may be empty and still have a next one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostFileList {
    pub files: Vec<LostFileInfo>,
    pub next_cursor: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostExtentInfo {
    pub content_id: String,
    pub offset: u64,
    pub blob_id: String,
    pub size: u64,
    pub sha256: String,
    /// The digest of the whole content, if it is known.
    pub content_sha256: Option<String>,
    /// The file servers on which a copy is recorded.
    pub server_ids: Vec<u64>,
    pub state: LossState,
    /// Whether writing off this extent would still change anything.
    pub needs_write_off: bool,
    /// Why a write-off would be refused now.
    pub blocked: Option<String>,
}

impl LostExtentInfo {
    pub fn name(&self) -> ExtentName {
        ExtentName { content_id: self.content_id.clone(), offset: self.offset }
    }
}

/// A page may be empty and still have a next one.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LostExtentList {
    pub extents: Vec<LostExtentInfo>,
    pub next_cursor: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtentName {
    pub content_id: String,
    pub offset: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteOffRequest {
    pub extents: Vec<ExtentName>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WriteOffResponse {
    /// The number of extents that were changed.
    pub extents: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadableQuery {
    pub file_id: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ReadableResponse {
    /// The caller has access to the file, and each of its bytes has an undamaged copy on a running file server.
    pub readable: bool,
    /// No file of the cluster lacks such a copy, so there is no need to ask about others. `false` means unknown.
    pub all_readable: bool,
}
