//! The JSON of the calls that only an admin may make: `/admin/…` of any directory node. Unknown fields are refused, so
//! that a misspelt one never looks like one that took effect.

use serde::{Deserialize, Serialize};

use super::accounts::SignupModeName;
use super::api::{FileAtRisk, RingInfo};
use super::join::SignedJoinToken;
use ringmaster_types::ServerUuid;

/// The cluster-wide settings: the response of `GET` and `POST /admin/policy`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyResponse {
    /// How many copies a file has, 1 to 5.
    pub copies: u32,
    /// How long a dropped copy stays on its disk.
    pub garbage_linger_ms: u64,
    /// How old an unreferenced blob must be before it counts as an orphan.
    pub garbage_grace_ms: u64,
    /// The lifetime of an idempotency record.
    pub operation_ttl_ms: u64,
    /// The lifetime of a session.
    pub session_ttl_ms: u64,
    /// The maximum age of a file server's receipt in a commit.
    pub receipt_ttl_ms: u64,
    /// By how many percent of the mean the fullest server's count of primaries may exceed the emptiest's before files
    /// are moved; 0 for never.
    pub rebalance_percent: u32,
    /// How many older versions of a file an update keeps; 0 for none.
    #[serde(default)]
    pub versions_keep: u32,
    /// How long old versions are retained; 0 disables them.
    #[serde(default)]
    pub versions_ms: u64,
    /// How long deleted entries stay in the trash; 0 disables the trash.
    #[serde(default)]
    pub trash_ms: u64,
    /// The default quota of a user in bytes; 0 means unlimited.
    #[serde(default)]
    pub quota_bytes: u64,
    /// The default quota of a user in files; 0 means unlimited.
    #[serde(default)]
    pub quota_files: u64,
    /// The maximum size of an extent, 4 MiB to 1 GiB.
    #[serde(default)]
    pub extent_bytes: u64,
    /// The minimum size of every part except an upload's last.
    #[serde(default)]
    pub part_min_bytes: u64,
    /// Who may sign up after the first account.
    #[serde(default)]
    pub signup_mode: SignupModeName,
    /// How long audit rows are retained.
    #[serde(default)]
    pub audit_ms: u64,
    /// The maximum size of the audit log.
    #[serde(default)]
    pub audit_bytes: u64,
    /// Whether every change of a file is audited.
    #[serde(default)]
    pub audit_files: bool,
    /// Why files cannot have `copies` copies now, and what to do.
    #[serde(default)]
    pub held_up: Option<String>,
}

/// `POST /admin/policy`. Omitted fields stay unchanged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct PolicyChange {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub copies: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub garbage_linger_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub garbage_grace_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operation_ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub session_ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt_ttl_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rebalance_percent: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_keep: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub trash_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quota_files: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub extent_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub part_min_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signup_mode: Option<SignupModeName>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_files: Option<bool>,
}

/// The whole response of `/admin/policy`: `PolicyResponse` and the values that were added after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullPolicy {
    #[serde(flatten)]
    pub base: PolicyResponse,
    /// The number of machines that must hold a copy before a write is acknowledged, 1 to 5. A value above `copies` has
    /// the effect of `copies`.
    #[serde(default = "one")]
    pub min_copies: u32,
    /// How long an orphan is kept after it was found.
    #[serde(default)]
    pub garbage_quarantine_ms: u64,
}

impl FullPolicy {
    pub const fn new(base: PolicyResponse, min_copies: u32, garbage_quarantine_ms: u64) -> Self {
        Self { base, min_copies, garbage_quarantine_ms }
    }
}

const fn one() -> u32 {
    1
}

/// The whole body of `POST /admin/policy`: [`PolicyChange`] and the values that were added after it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct FullPolicyChange {
    #[serde(flatten)]
    pub base: PolicyChange,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min_copies: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub garbage_quarantine_ms: Option<u64>,
}

/// The whole response of `GET /ring`.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RingReport {
    #[serde(flatten)]
    pub status: RingStatus,
    /// From a server id, in decimal, to the bytes that the server can still store. A server without a recent heartbeat
    /// is absent.
    #[serde(default)]
    pub free_bytes: std::collections::BTreeMap<String, u64>,
}

impl RingReport {
    pub const fn new(status: RingStatus, free_bytes: std::collections::BTreeMap<String, u64>) -> Self {
        Self { status, free_bytes }
    }
}

/// The ring and the machines of its file servers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RingStatus {
    #[serde(flatten)]
    pub ring: RingInfo,
    /// The number of machines that must hold a copy before a write is acknowledged. This is the policy's value, capped
    /// at `copies`.
    #[serde(default = "one")]
    pub min_copies: u32,
    /// In the order of their names.
    #[serde(default)]
    pub machines: Vec<MachineInfo>,
    /// Warnings for the operator, for example that there are too few machines to accept writes, or to keep a file's
    /// copies on separate machines.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Data directories by server id, in decimal. Only for admins, and only for servers that have reported to the node
    /// since its start.
    #[serde(default)]
    pub paths: std::collections::BTreeMap<String, String>,
}

impl RingStatus {
    pub const fn new(ring: RingInfo, min_copies: u32, machines: Vec<MachineInfo>, warnings: Vec<String>) -> Self {
        Self { ring, min_copies, machines, warnings, paths: std::collections::BTreeMap::new() }
    }
}

/// A machine and the file servers that run on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MachineInfo {
    pub name: String,
    pub servers: Vec<u64>,
}

impl MachineInfo {
    pub const fn new(name: String, servers: Vec<u64>) -> Self {
        Self { name, servers }
    }
}

/// `POST /admin/drain`: starts or cancels the drain of a file server. The response describes the server, as in `/ring`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DrainRequest {
    pub server_id: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancel: bool,
}

/// `POST /admin/restart`: announces the restart of a file server. Repair of its copies is postponed for up to
/// `within_ms`, and they are valid again when it returns. The response describes the server, as in `/ring`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RestartRequest {
    pub server_id: u64,
    /// Ten minutes by default, at most a day; 0 cancels the announcement.
    #[serde(default = "RestartRequest::usual")]
    pub within_ms: u64,
}

impl RestartRequest {
    /// The default of `within_ms`: long enough for a machine to restart.
    pub const fn usual() -> u64 {
        10 * 60 * 1000
    }
}

/// `POST /admin/remove`: removes an empty file server. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveServerRequest {
    pub server_id: u64,
}

/// `POST /admin/rebalance`: starts or stops rebalancing. The response is 204.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RebalanceRequest {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop: bool,
}

/// `POST /admin/backup/hold`: suspends the deletion of garbage for `ttl_ms`. The response is 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HoldRequest {
    /// 32 hexadecimal digits, chosen by the client.
    pub hold_id: String,
    pub ttl_ms: u64,
    /// Extends an existing hold. Fails with `not_found` if it has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub renew: bool,
}

/// `POST /admin/backup/release`: ends a hold. The response is 204, even if it has already ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReleaseHoldRequest {
    pub hold_id: String,
}

/// The query of `GET /admin/backup/blob`, which returns a blob that a backup's index references.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupBlobQuery {
    /// 32 hexadecimal digits.
    pub blob_id: String,
    pub size: u64,
    /// The first byte to send, for resuming an interrupted download.
    #[serde(default)]
    pub offset: u64,
}

/// `POST /admin/scrub`: starts a scrub on one file server, or on all that are up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScrubRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_id: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubResponse {
    /// The servers that are scrubbing.
    pub started: Vec<u64>,
    /// The servers that are up, but to which the request failed.
    #[serde(default)]
    pub failed: Vec<ScrubFailure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubFailure {
    pub server_id: u64,
    pub reason: String,
}

/// The query of `GET /admin/ring-plan`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingPlanQuery {
    /// File server ids, separated by commas.
    pub without: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// The effect of losing some file servers. Each page covers a few thousand of their copies, and the client adds up the
/// pages.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingPlan {
    /// The extents that would be unreadable, and their size.
    pub unreadable: u64,
    pub unreadable_bytes: u64,
    /// The copies that would be created on the remaining servers, and their size.
    pub copies: u64,
    pub bytes: u64,
    /// The free bytes of the remaining servers; null if one has not reported recently. The same on each page.
    pub room: Option<u64>,
    /// A sample of the files that would be unreadable.
    pub files: Vec<FileAtRisk>,
    pub next_cursor: Option<String>,
}

/// `POST /admin/members`, or an operator's `POST /members`: adds a directory node. The response reports the progress,
/// with status 202 until it is done and then 200. Repeating the request continues the change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddMemberRequest {
    pub node_id: u64,
    /// The node's URL for users and file servers.
    pub url: String,
    /// The node's address for other directory nodes.
    pub peer: String,
}

/// `GET /members`: the information that a new directory node needs to join.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MembersResponse {
    /// An id that no directory node ever had.
    pub free_id: u64,
    /// The current members.
    pub members: Vec<AddMemberRequest>,
}

/// `POST /admin/members/address`: sets the new addresses of a directory node. The node must be running at them, and its
/// configuration must match. The response is as for `POST /admin/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetAddressRequest {
    pub node_id: u64,
    /// The node's URL for users and file servers.
    pub url: String,
    /// The node's address for other directory nodes.
    pub peer: String,
}

/// `POST /admin/members/remove`: permanently removes a directory node. The response is as for `POST /admin/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveMemberRequest {
    pub node_id: u64,
    /// Proceeds even if no quorum of the remaining nodes is reachable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// `POST /admin/transfer`: transfers leadership, by default to the most up-to-date node. The response is as for
/// `POST /admin/members`, with the new leader's id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TransferLeadershipRequest {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
}

/// `GET /admin/check`, and the response to `POST /admin/check`: the most recent full check of the directory's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaCheckResponse {
    /// The log entry at which every node hashes its state; `None` before the first check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Every reachable node has a result or is damaged.
    pub done: bool,
    /// Every node has a result, and all results are equal.
    pub agree: bool,
    pub nodes: Vec<NodeCheck>,
}

impl ReplicaCheckResponse {
    /// Derives `done` and `agree` from the nodes' results.
    pub fn new(index: Option<u64>, nodes: Vec<NodeCheck>) -> Self {
        let done = index.is_some() && nodes.iter().all(|node| node.digest.is_some() || node.damaged || !node.reachable);
        let agree =
            done && nodes.iter().all(|node| !node.damaged && node.digest.is_some() && node.digest == nodes[0].digest);
        Self { index, done, agree, nodes }
    }
}

/// One directory node's result in a replica check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeCheck {
    pub node_id: u64,
    pub reachable: bool,
    /// Its state is unreadable or is being rebuilt.
    pub damaged: bool,
    /// SHA-256 of its replicated rows in hexadecimal, once it has finished.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rows: Option<u64>,
}

/// The progress of a membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    pub node_id: u64,
    pub stage: MemberStage,
    pub done: bool,
    /// Log entries that the new node lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// The bytes of a snapshot that the node has received, out of `snapshot_bytes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_sent: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_bytes: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberStage {
    Greeting,
    CatchingUp,
    Promoting,
    Voter,
    Removing,
    Removed,
    Moving,
    /// The address change is complete.
    Moved,
    HandingOver,
    Leads,
    /// The cluster is upgrading to the next schema. This changes no member, but runs in place of a membership change.
    Rising,
}

/// Body of `POST /admin/join-token`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinTokenRequest {
    /// The token's lifetime: one second to 30 days, an hour by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The file server whose lost key is to be replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<ServerUuid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenResponse {
    /// Allows its holder to add one file server.
    pub token: SignedJoinToken,
    /// RFC 3339.
    pub expires_at: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_misspelt_field_is_refused() {
        assert!(serde_json::from_str::<PolicyChange>(r#"{"copies":3}"#).is_ok());
        assert!(serde_json::from_str::<PolicyChange>(r#"{"copy":3}"#).is_err());
        assert!(serde_json::from_str::<DrainRequest>(r#"{"server_id":1,"cancel":true}"#).is_ok());
        assert!(serde_json::from_str::<DrainRequest>(r#"{"server_id":1,"undo":true}"#).is_err());
        assert!(serde_json::from_str::<ScrubRequest>(r#"{"server":1}"#).is_err());
    }

    #[test]
    fn omits_unset_fields() {
        let change = PolicyChange { copies: Some(3), ..PolicyChange::default() };
        assert_eq!(serde_json::to_string(&change).expect("serializes"), r#"{"copies":3}"#);
        assert_eq!(serde_json::to_string(&RebalanceRequest::default()).expect("serializes"), "{}");
    }
}
