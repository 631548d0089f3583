//! The JSON of the user endpoints. A field may be added; none changes its meaning. Times are RFC 3339 in UTC, sizes
//! are bytes, ids are JSON numbers.

use serde::{Deserialize, Serialize};

use ringmaster_types::WallTime;

/// The request header that carries an idempotency key.
pub const IDEMPOTENCY_KEY: &str = "idempotency-key";
/// The request header that carries a lock token.
pub const LOCK_TOKEN: &str = "lock-token";
/// The request header that asks one request to be redirected or forwarded: `redirect` or `forward`.
pub const ROUTING: &str = "ringmaster-routing";
/// The request header with a file's modification time at its source, in seconds since 1970 with an optional fraction.
/// ownCloud defined it, and other clients send it too.
pub const MTIME: &str = "x-oc-mtime";
/// The response header that names the request in logs.
pub const REQUEST_ID: &str = "x-request-id";
/// The largest JSON body, in bytes.
pub const MAX_JSON_BYTES: usize = 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountResponse {
    pub user_id: u64,
    pub username: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LoginResponse {
    pub token: String,
    pub user_id: u64,
    pub expires_at: String,
}

/// How a JSON body or a query names a file: by `file_id`, or by `path` with an optional `owner`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSelector {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_id: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EntryKindName {
    File,
    Directory,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum PermissionName {
    Owner,
    Read,
    Write,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReplicaRole {
    Primary,
    Backup,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaInfo {
    pub server_id: u64,
    pub role: ReplicaRole,
    pub counts: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockInfo {
    pub owner: String,
    pub fence: u64,
    pub expires_at: String,
    /// Present only for a directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<LockDepth>,
}

/// The depth of a directory lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockDepth {
    /// Covers the directory's list of names and its properties.
    #[serde(rename = "0")]
    Zero,
    /// Also covers the whole subtree.
    #[serde(rename = "infinity")]
    Infinity,
}

/// A file or a directory. `version`, `size`, `sha256` and `content_type` are null for a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryInfo {
    pub file_id: u64,
    pub path: String,
    pub kind: EntryKindName,
    pub owner: String,
    pub owner_id: u64,
    pub permission: PermissionName,
    pub version: Option<u64>,
    pub size: Option<u64>,
    pub sha256: Option<String>,
    pub content_type: Option<String>,
    pub created_at: String,
    pub modified_at: String,
    /// The modification time that the client supplied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mtime: Option<String>,
    /// Left out of listings.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Vec<ReplicaInfo>>,
    pub lock: Option<LockInfo>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EntryList {
    pub files: Vec<EntryInfo>,
    pub next_cursor: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MkdirRequest {
    pub path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MoveRequest {
    /// A path in the tree of `owner`.
    pub from: String,
    pub to: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
    /// Lets the owner of the tree move entries that others have locked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub break_locks: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeleteRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    #[serde(default)]
    pub recursive: bool,
    /// Bypasses the trash, so the entry cannot be restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub permanently: bool,
    /// Lets the owner of the tree delete entries that others have locked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub break_locks: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct LockRequest {
    #[serde(flatten)]
    pub file: FileSelector,
    /// 1,000 to 3,600,000; 60,000 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// Applies only to a directory; `infinity` by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub depth: Option<LockDepth>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RenewLockRequest {
    /// May be sent in the `Lock-Token` header instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct UnlockRequest {
    /// May be sent in the `Lock-Token` header instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

/// Ends somebody else's lock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BreakLockRequest {
    #[serde(flatten)]
    pub file: FileSelector,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockResponse {
    pub lock_token: String,
    pub fence: u64,
    pub expires_at: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeldLockInfo {
    pub file_id: u64,
    pub path: String,
    pub fence: u64,
    pub expires_at: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct HeldLockList {
    pub locks: Vec<HeldLockInfo>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessModeName {
    Read,
    Write,
}

/// `POST /access`: checks whether a user may read or write a file now. Sent by file servers and the lock service.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AccessRequest {
    pub user_id: u64,
    pub file_id: u64,
    pub mode: AccessModeName,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock_token: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct AccessResponse {
    pub allowed: bool,
    pub reason: String,
    pub version: Option<u64>,
    /// The fencing number of the last lock on the file; 0 if it was never locked.
    pub fence: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeRole {
    Leader,
    Follower,
    Learner,
}

/// The free space on a node's disk, relative to its reserve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeSpaceLevel {
    #[default]
    Ample,
    /// Less than twice the reserve.
    Low,
    /// Less than the reserve.
    Full,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NodeInfo {
    pub node_id: u64,
    pub role: NodeRole,
    pub url: String,
    pub peer: String,
    pub reachable: bool,
    /// When the responding node last reached this node. Present only if it is unreachable now and was reached before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<String>,
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    /// The number of committed entries that the node has not applied.
    #[serde(default)]
    pub lag: Option<u64>,
    /// The last entry that its newest snapshot covers.
    #[serde(default)]
    pub snapshot_index: Option<u64>,
    /// Bytes left on its disk.
    #[serde(default)]
    pub disk_free: Option<u64>,
    #[serde(default)]
    pub room: NodeSpaceLevel,
    /// The median time of the node's log syncs in the last few seconds; null if there were none.
    #[serde(default)]
    pub sync_ms: Option<u64>,
    /// By how many milliseconds its clock is ahead of the time that the nodes agree on.
    #[serde(default)]
    pub clock_off_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub version: String,
    /// An error that excludes the node until an operator acts, such as a rolled-back disk, and what to do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trouble: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClusterResponse {
    pub cluster_id: String,
    pub name: String,
    /// The responding node.
    pub node_id: u64,
    pub leader_id: Option<u64>,
    pub term: u64,
    /// The version of the index format. It rises automatically once all directory nodes support the next one. Earlier
    /// releases omit it.
    #[serde(default = "first_schema")]
    pub schema: u64,
    /// Most voters have less free space than their reserve, so only commands that free space are accepted.
    #[serde(default)]
    pub directory_full: bool,
    pub nodes: Vec<NodeInfo>,
    /// Present during a rotation of the cluster secret, including one that was started manually.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_change: Option<SecretRotationInfo>,
}

/// The progress of a rotation of the cluster secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRotationInfo {
    /// The directory nodes are performing the rotation automatically.
    pub under_way: bool,
    /// The ids of the keys that the responding node trusts, the active one first.
    pub keys: Vec<String>,
    /// The members that do not use the same keys yet, and why.
    pub waits_for: Vec<String>,
}

/// Formats a time for responses: RFC 3339 in UTC, to the millisecond.
pub fn format_time(at: WallTime) -> String {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    let stamp = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    format!("{stamp:.3}")
}

/// Parses an RFC 3339 time in any zone. `None` if it is malformed or before 1970.
pub fn parse_time(text: &str) -> Option<WallTime> {
    let stamp: jiff::Timestamp = text.trim().parse().ok()?;
    u64::try_from(stamp.as_millisecond()).ok().map(WallTime)
}

const fn first_schema() -> u64 {
    1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ServerStateName {
    Up,
    Suspect,
    Down,
    Draining,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ServerInfo {
    pub server_id: u64,
    pub url: String,
    pub state: ServerStateName,
    pub epoch: u64,
    pub successor: Option<u64>,
    pub primaries: u64,
    pub backups: u64,
    pub bytes: u64,
    pub capacity: u64,
    pub zone: String,
    pub down_since: Option<String>,
    /// How much longer the cluster waits for the server before it repairs its copies, in milliseconds.
    #[serde(default)]
    pub awaited_ms: Option<u64>,
    /// The number of copies that the server stored before it last rejoined the cluster, and that are still to be
    /// verified.
    #[serde(default)]
    pub stale: u64,
    /// A drain has been requested.
    #[serde(default)]
    pub leaving: bool,
    /// The drain is complete: the server holds no file's copy, and may be switched off.
    #[serde(default)]
    pub drained: bool,
    /// Copies that must be recreated elsewhere, because the server is down or draining.
    #[serde(default)]
    pub moving: u64,
    /// Why these copies cannot be made elsewhere now, and what to do.
    #[serde(default)]
    pub held_up: Option<String>,
    /// The progress of a scrub that an admin has requested.
    #[serde(default)]
    pub checking: Option<ScrubProgressInfo>,
    /// The server takes no new files, because it has too little free space or its disk refuses writes.
    #[serde(default)]
    pub full: bool,
    /// Why the disk refuses writes, if it does.
    #[serde(default)]
    pub cannot_write: Option<String>,
}

/// The progress of a scrub: `copies` out of `of` have been verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubProgressInfo {
    pub copies: u64,
    pub of: u64,
    pub damaged: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RingInfo {
    pub copies: u32,
    pub order: Vec<u64>,
    pub servers: Vec<ServerInfo>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ReplicationResponse {
    /// The sum of queued repairs, copies on servers that are down, and `to_verify`. If that sum is 0, this is the sum
    /// of `by_copies` instead.
    pub pending: u64,
    pub in_flight: u64,
    pub bytes_per_second: u64,
    /// Null while nothing is being copied.
    pub seconds_left: Option<u64>,
    pub oldest_age_ms: Option<u64>,
    pub last_run_at: Option<String>,
    /// How many of the files that lack redundancy have 0, 1, 2… valid copies.
    pub by_copies: Vec<u64>,
    pub servers_down: u64,
    /// Copies on servers that returned, which have to be verified before they count again.
    pub to_verify: u64,
    /// Copies on draining servers.
    pub to_move: u64,
    pub sweeps: Vec<SweepInfo>,
    /// Copies that await deletion or were deleted recently, counted up to 10,000.
    pub garbage: u64,
    /// Copies of deleted files that are still on the disks, by server.
    pub to_delete: Vec<PendingDeletionInfo>,
    /// Until when running backups suspend the deletion of copies; null if no backup is running.
    pub backup_until: Option<String>,
    /// A sample of the files with the fewest valid copies.
    pub at_risk: Vec<FileAtRisk>,
    /// Why the pending repairs are blocked, and what to do.
    #[serde(default)]
    pub held_up: Option<String>,
}

/// Copies of deleted files whose bytes are still on a file server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PendingDeletionInfo {
    pub server_id: u64,
    pub copies: u64,
    /// Their estimated size; null if the server has not reported its usage.
    pub bytes: Option<u64>,
    /// The earliest times at which the first and the last copy may be deleted.
    pub first_at: String,
    pub last_at: String,
    /// If a running backup suspends the deletion of these copies, the latest time at which the suspension ends.
    pub held_until: Option<String>,
}

/// A background scan of all files.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct SweepInfo {
    pub kind: SweepName,
    pub state: SweepState,
    /// The last position that was examined.
    pub through: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SweepName {
    /// Adjusts the number of copies of existing files after the policy's `copies` has changed.
    Copies,
    Balance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SweepState {
    Running,
    /// The sweep was stopped, or cannot progress until a server joins.
    Resting,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileAtRisk {
    pub file_id: u64,
    /// The number of valid copies.
    pub copies: u64,
    /// Owner and path are null where the caller may not read the file.
    pub owner: Option<String>,
    pub path: Option<String>,
}
