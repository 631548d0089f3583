//! The JSON of retention settings. As in `api`: a field may be added; none changes its meaning.

use serde::{Deserialize, Serialize};

/// `POST /retention`: replaces all three values of a directory; an omitted value is inherited. The response is 204.
/// Unknown fields are refused, because a misspelt one would clear a value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetRetentionRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions_keep: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub versions_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trash_ms: Option<u64>,
}

/// A directory's own settings; null for an inherited value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnRetention {
    pub versions_keep: Option<u32>,
    pub versions_ms: Option<u64>,
    pub trash_ms: Option<u64>,
}

/// The retention values in effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EffectiveRetentionInfo {
    /// How many older versions of a file an update keeps; 0 for none.
    pub versions_keep: u32,
    /// How long old versions are retained; 0 disables them.
    pub versions_ms: u64,
    /// How long deleted entries stay in the trash; 0 disables the trash.
    pub trash_ms: u64,
}

impl EffectiveRetentionInfo {
    /// Whether the bucket's versioning applies in place of retention. It is reported as the largest possible values.
    pub const fn is_versioned(&self) -> bool {
        self.versions_keep == u32::MAX
    }
}

/// An entry's own and effective retention settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionInfo {
    pub file_id: u64,
    pub path: String,
    pub own: OwnRetention,
    /// The values that apply to a file, or to a directory's children.
    pub effective: EffectiveRetentionInfo,
}

/// The directories of a tree that have their own settings, sorted by path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionList {
    pub directories: Vec<RetentionInfo>,
}
