//! The JSON of the calls for buckets, which are top-level directories. Unknown fields of requests are refused.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::api::{EntryInfo, FileSelector};

/// One setting of a bucket. `docs/openapi.json` describes the value of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BucketSettingName {
    Versioning,
    ObjectLock,
    Lifecycle,
    Policy,
    Acl,
    Ownership,
    PublicAccessBlock,
    Cors,
    Tags,
    Published,
}

/// A bucket as listings show it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketInfo {
    pub file_id: u64,
    pub name: String,
    pub owner: String,
    /// The cluster-wide name by which other users reach it.
    pub published: Option<String>,
    /// Its policy or ACL allows something to everybody, and no public access block prevents that.
    pub public: bool,
    /// An object has been given a public ACL, and such ACLs currently apply. The object may be gone since.
    pub public_objects: bool,
    /// It has a policy that does not count as public, or an ACL that names others. Such a policy can still admit
    /// anonymous clients from a given network.
    pub limited_access: bool,
    /// `Enabled` or `Suspended`; null if it was never set, or if the bucket is another user's.
    pub versioning: Option<String>,
    /// Whether object lock is enabled. Always false for another user's bucket.
    pub object_lock: bool,
    /// The bucket belongs to another user, and the caller has attached it, so that it appears in the caller's list of
    /// buckets.
    pub attached: bool,
}

/// An entry as `GET /stat` and the listings send it. `EntryInfo` is a stable Rust interface and cannot gain fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryInfoWithAcl {
    #[serde(flatten)]
    pub stat: EntryInfo,
    /// The file's own ACL currently grants something to everybody, or to every user.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub public_acl: bool,
}

/// A page of entries, with the same JSON as `EntryList` apart from `public_acl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryListWithAcl {
    pub files: Vec<EntryInfoWithAcl>,
    pub next_cursor: Option<String>,
}

/// `GET /buckets`: the caller's own buckets and the shared ones that S3 lists, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketList {
    pub buckets: Vec<BucketInfo>,
    pub next_cursor: Option<String>,
}

/// `GET /buckets/settings`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSettingsResponse {
    pub bucket: BucketInfo,
    /// The settings that are set, each in the form that `POST /buckets/settings` accepts.
    pub settings: BTreeMap<BucketSettingName, Value>,
}

/// `POST /buckets/settings`: replaces one setting. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetBucketRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    pub setting: BucketSettingName,
    /// Null removes the setting. The field is required, so that forgetting it removes nothing.
    pub value: Value,
}

/// `POST /buckets/dry-run`: requests one page of the items that lifecycle rules would remove now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LifecycleDryRunRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    /// Rules to try in place of the stored ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lifecycle: Option<Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// An item that a lifecycle rule would remove.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleRemoval {
    /// `expire`, `expire-noncurrent`, `remove-marker` or `abort-upload`.
    pub action: String,
    /// The S3 key, without the bucket.
    pub key: String,
    /// The S3 version id; null for an upload.
    pub version_id: Option<String>,
    pub size: u64,
    /// The id of the rule.
    pub rule: String,
}

/// A page may be empty although more follow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LifecycleRemovalList {
    pub removals: Vec<LifecycleRemoval>,
    pub next_cursor: Option<String>,
}

/// `POST /buckets/attach`, `/buckets/detach` and `/admin/buckets/free`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketNameRequest {
    pub name: String,
}

/// A cluster-wide bucket name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedNameInfo {
    pub name: String,
    /// Empty if the account has been removed.
    pub owner: String,
    /// False if the name is only reserved, because its bucket was public and is gone.
    pub in_use: bool,
    pub was_public: bool,
}

/// `GET /admin/buckets`, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedNameList {
    pub names: Vec<PublishedNameInfo>,
    pub next_cursor: Option<String>,
}

/// Amazon's `PublicAccessBlockConfiguration`, for one bucket or for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "PascalCase")]
pub struct PublicAccessBlockConfig {
    pub block_public_acls: bool,
    pub ignore_public_acls: bool,
    pub block_public_policy: bool,
    pub restrict_public_buckets: bool,
}

impl PublicAccessBlockConfig {
    /// All four switches on, or all off.
    pub const fn all(on: bool) -> Self {
        Self { block_public_acls: on, ignore_public_acls: on, block_public_policy: on, restrict_public_buckets: on }
    }
}

impl SetBucketRequest {
    /// Only the owner changes settings, so the bucket needs no `owner`.
    pub fn bucket(&self) -> FileSelector {
        FileSelector { file_id: self.file_id, path: self.path.clone(), owner: None }
    }
}

impl LifecycleDryRunRequest {
    pub fn bucket(&self) -> FileSelector {
        FileSelector { file_id: self.file_id, path: self.path.clone(), owner: None }
    }
}
