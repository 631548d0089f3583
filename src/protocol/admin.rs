//! The JSON of the calls that only an admin may make: `/admin/…` of any directory node. Unknown fields are refused, so
//! that a misspelt one never looks like one that took effect.

use serde::{Deserialize, Serialize};

use super::accounts::SignupMode;
use super::api::{FileAtRisk, Ring};
use super::join::SignedToken;
use ringmaster_types::ServerUuid;

/// What the whole cluster goes by. `GET /admin/policy`, and the answer to a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// How many copies a file has, 1 to 5.
    pub copies: u32,
    /// How long a dropped copy stays on its disk.
    pub garbage_linger_ms: u64,
    /// How old bytes that no file names must be before they count as left over.
    pub garbage_grace_ms: u64,
    /// For how long the outcome of an operation is remembered.
    pub operation_ttl_ms: u64,
    /// For how long a login holds.
    pub session_ttl_ms: u64,
    /// The oldest receipt of a file server that a write may name.
    pub receipt_ttl_ms: u64,
    /// By how many percent of the mean the fullest server's count of primaries may exceed the emptiest's before files
    /// are moved; 0 for never.
    pub rebalance_percent: u32,
    /// How many older versions of a file an update keeps; 0 for none.
    #[serde(default)]
    pub versions_keep: u32,
    /// For how long they are kept; 0 for not at all.
    #[serde(default)]
    pub versions_ms: u64,
    /// For how long what was deleted can be had back; 0 for not at all.
    #[serde(default)]
    pub trash_ms: u64,
    /// How many bytes a user may have who has no bounds of the user's own; 0 for any number.
    #[serde(default)]
    pub quota_bytes: u64,
    /// How many files such a user may have; 0 for any number.
    #[serde(default)]
    pub quota_files: u64,
    /// The largest extent, 4 MiB to 1 GiB: what is larger is stored in several.
    #[serde(default)]
    pub extent_bytes: u64,
    /// The least size of a part that is not the last one of its upload.
    #[serde(default)]
    pub part_min_bytes: u64,
    /// Who may make an account, the first one aside.
    #[serde(default)]
    pub signup_mode: SignupMode,
    /// For how long the audit keeps its rows.
    #[serde(default)]
    pub audit_ms: u64,
    /// How many bytes of rows it keeps.
    #[serde(default)]
    pub audit_bytes: u64,
    /// Whether it has a row for every change of every file.
    #[serde(default)]
    pub audit_files: bool,
    /// Why files cannot have so many copies now, and what to do.
    #[serde(default)]
    pub held_up: Option<String>,
}

/// `POST /admin/policy`: what is not given stays as it is.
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
    pub signup_mode: Option<SignupMode>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_ms: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_bytes: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audit_files: Option<bool>,
}

/// The whole response of `/admin/policy`: [`Policy`] and the values that were added after it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct FullPolicy {
    #[serde(flatten)]
    pub base: Policy,
    /// The number of machines that must hold a copy before a write is acknowledged, 1 to 5. A value above `copies` has the
    /// effect of `copies`.
    #[serde(default = "one")]
    pub min_copies: u32,
    /// How long a copy that no file names is kept after it was found.
    #[serde(default)]
    pub garbage_quarantine_ms: u64,
}

impl FullPolicy {
    pub const fn new(base: Policy, min_copies: u32, garbage_quarantine_ms: u64) -> Self {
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
    /// From a server id, in decimal, to the bytes that the server can still store. A server without a recent heartbeat is
    /// absent.
    #[serde(default)]
    pub free_bytes: std::collections::BTreeMap<String, u64>,
}

impl RingReport {
    pub const fn new(status: RingStatus, free_bytes: std::collections::BTreeMap<String, u64>) -> Self {
        Self { status, free_bytes }
    }
}

/// [`Ring`] and the machines of its file servers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RingStatus {
    #[serde(flatten)]
    pub ring: Ring,
    /// The effective value, which is never above `copies`.
    #[serde(default = "one")]
    pub min_copies: u32,
    /// In the order of their names.
    #[serde(default)]
    pub machines: Vec<Machine>,
    /// Sentences for the operator: writes are refused for lack of machines, or copies have to share one.
    #[serde(default)]
    pub warnings: Vec<String>,
    /// Data directories by server id, in decimal. Only for admins, and of servers that the node has heard since its start.
    #[serde(default)]
    pub paths: std::collections::BTreeMap<String, String>,
}

impl RingStatus {
    pub const fn new(ring: Ring, min_copies: u32, machines: Vec<Machine>, warnings: Vec<String>) -> Self {
        Self { ring, min_copies, machines, warnings, paths: std::collections::BTreeMap::new() }
    }
}

/// A machine and the file servers that run on it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Machine {
    pub name: String,
    pub servers: Vec<u64>,
}

impl Machine {
    pub const fn new(name: String, servers: Vec<u64>) -> Self {
        Self { name, servers }
    }
}

/// `POST /admin/drain`: takes a server out of the ring to be emptied, or back into it. Answered by the server as
/// `/ring` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Drain {
    pub server_id: u64,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancel: bool,
}

/// `POST /admin/restart`: announces that a file server is restarted now. Until it is back, for `within_ms` at the most, its copies
/// are not made elsewhere, and then they count again as they are. Answered by the server as `/ring` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Restart {
    pub server_id: u64,
    /// Ten minutes where it is not given, a day at the most; 0 takes the announcement back.
    #[serde(default = "Restart::usual")]
    pub within_ms: u64,
}

impl Restart {
    /// Long enough for a machine to restart.
    pub const fn usual() -> u64 {
        10 * 60 * 1000
    }
}

/// `POST /admin/remove`: forgets a server on which nothing is left. Answered by 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Remove {
    pub server_id: u64,
}

/// `POST /admin/rebalance`: begins to level the servers out, or stops that. Answered by 204.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rebalance {
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stop: bool,
}

/// `POST /admin/backup/hold`: no garbage goes until `ttl_ms` have passed. Answered by 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hold {
    /// 32 hexadecimal digits, made by whoever asks.
    pub hold_id: String,
    pub ttl_ms: u64,
    /// It is to stand already: refused with `not_found` where it has ended.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub renew: bool,
}

/// `POST /admin/backup/release`: ends a hold, or one that has ended. Answered by 204.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Release {
    pub hold_id: String,
}

/// The query of `GET /admin/backup/blob`, which answers with the bytes of a blob that a backup's index names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobOfBackup {
    /// 32 hexadecimal digits.
    pub blob_id: String,
    pub size: u64,
    /// The first byte that is wanted: how many came before a stream broke off.
    #[serde(default)]
    pub offset: u64,
}

/// `POST /admin/scrub`: has one server, or all that are up, read and check everything that they hold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Scrub {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_id: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scrubbing {
    /// Servers that are at it.
    pub started: Vec<u64>,
    /// Servers that are up and could not be asked.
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
    /// Numbers of file servers, separated by commas.
    pub without: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cursor: Option<String>,
}

/// What would become of files if some file servers were gone: of some thousand copies on them. The numbers of all pages are to
/// be added up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RingPlan {
    /// Extents of files that nobody could read, and their bytes.
    pub unreadable: u64,
    pub unreadable_bytes: u64,
    /// Copies that would be made on the others, and their bytes.
    pub copies: u64,
    pub bytes: u64,
    /// Bytes that the others can take; nothing where one of them has not told lately. The same on each page.
    pub room: Option<u64>,
    /// Some of the files that could not be read.
    pub files: Vec<FileAtRisk>,
    pub next_cursor: Option<String>,
}

/// `POST /admin/members`, and `POST /members` by an operator: takes a directory node in. Answered with how far it is: 202 while it is not done, and 200 when
/// it is. Sent again, it goes on and answers anew.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AddMember {
    pub node_id: u64,
    /// Where users and file servers reach it.
    pub url: String,
    /// Where the other directory nodes reach it.
    pub peer: String,
}

/// `GET /members`: what a machine has to know to take part in the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Members {
    /// An id that no directory node ever had.
    pub free_id: u64,
    /// Those that are there.
    pub members: Vec<AddMember>,
}

/// `POST /admin/members/address`: where a directory node that has moved is from now on. It must be up there, and its own
/// configuration must say the same. Answered as [`AddMember`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SetAddress {
    pub node_id: u64,
    /// Where users and file servers reach it.
    pub url: String,
    /// Where the other directory nodes reach it.
    pub peer: String,
}

/// `POST /admin/members/remove`: lets a directory node go for good. Answered as `POST /admin/members`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RemoveMember {
    pub node_id: u64,
    /// Also where fewer than a majority of the others are reachable.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// `POST /admin/transfer`: another node is to lead; the most caught-up one where none is named. Answered as
/// `POST /admin/members`, by the new leader's number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Transfer {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_id: Option<u64>,
}

/// `GET /admin/check`, and the response to `POST /admin/check`: the most recent full check of the directory's replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ReplicaCheck {
    /// The log entry at which every node hashes its state; `None` before the first check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// Every reachable node has a result or is damaged.
    pub done: bool,
    /// Every node has a result, and all results are equal.
    pub agree: bool,
    pub nodes: Vec<NodeCheck>,
}

impl ReplicaCheck {
    /// Derives `done` and `agree` from the nodes' results.
    pub fn new(index: Option<u64>, nodes: Vec<NodeCheck>) -> Self {
        let done = index.is_some() && nodes.iter().all(|node| node.digest.is_some() || node.damaged || !node.reachable);
        let agree =
            done && nodes.iter().all(|node| !node.damaged && node.digest.is_some() && node.digest == nodes[0].digest);
        Self { index, done, agree, nodes }
    }
}

/// One directory node's part of a [`ReplicaCheck`].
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

/// How far a change of the directory nodes is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    pub node_id: u64,
    pub stage: MemberStage,
    pub done: bool,
    /// Log entries that the new node lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lag: Option<u64>,
    /// Bytes of a snapshot that it has, of those in `snapshot_bytes`.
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
    /// Done.
    Moved,
    HandingOver,
    Leads,
    /// The cluster begins to use the next schema: no change of members, but it runs in their place.
    Rising,
}

/// Body of `POST /admin/join-token`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JoinTokenAsked {
    /// How long the token is to hold: a second to 30 days, an hour where it is not given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The file server that is to have a new key, because it has lost its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<ServerUuid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinTokenMade {
    /// Whoever has it can add one file server.
    pub token: SignedToken,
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
        assert!(serde_json::from_str::<Drain>(r#"{"server_id":1,"cancel":true}"#).is_ok());
        assert!(serde_json::from_str::<Drain>(r#"{"server_id":1,"undo":true}"#).is_err());
        assert!(serde_json::from_str::<Scrub>(r#"{"server":1}"#).is_err());
    }

    #[test]
    fn what_is_not_given_is_not_sent() {
        let change = PolicyChange { copies: Some(3), ..PolicyChange::default() };
        assert_eq!(serde_json::to_string(&change).expect("serializes"), r#"{"copies":3}"#);
        assert_eq!(serde_json::to_string(&Rebalance::default()).expect("serializes"), "{}");
    }
}
