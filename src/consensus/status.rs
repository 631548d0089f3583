//! The status, metrics and errors that consensus exposes to the layers above.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use ringmaster_domain::{ClusterId, Fault, NodeId, Schema};

/// Handles the upper layer's own calls between directory nodes, which the peer transport carries.
pub trait PeerService: Send + Sync + 'static {
    /// Handles a call from another node. An `Err` reaches the caller as [`PeerRequestError::Refused`].
    fn serve(&self, from: NodeId, request: Bytes) -> BoxFuture<'static, Result<Bytes, String>>;
}

/// A node's role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    Leader,
    Follower,
    /// Replicates the log without voting. Also the role of a node that has not joined a cluster yet.
    Learner,
}

/// A disk's free space, relative to its reserve (the amount that must stay free).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FreeSpaceLevel {
    #[default]
    Ample,
    /// Less than twice the reserve.
    Low,
    /// Less than the reserve. While this holds for most voters, only commands that free space are accepted.
    Full,
}

/// A node's view of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsensusStatus {
    pub node_id: NodeId,
    /// `None` until the cluster has formed.
    pub cluster_id: Option<ClusterId>,
    pub cluster_name: String,
    pub term: u64,
    /// The cluster's index format, as far as this node has applied the log.
    pub schema: Schema,
    /// `None` while no leader is known, or while this node leads but has lost its quorum.
    pub leader: Option<NodeId>,
    pub role: RaftRole,
    /// This node has applied what was committed before it was started, is not far behind now, and knows a leader.
    pub ready: bool,
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    /// Entries that are committed and that this node has not applied.
    pub lag: u64,
    /// Too few voters have free space above their reserve, so the leader accepts only commands that free space.
    pub full: bool,
    /// All members including this node, ordered by id.
    pub members: Vec<MemberStatus>,
    /// A message that says what this node is waiting for, if anything.
    pub waiting_for: Option<String>,
    /// The cause and the fix, if there is no leader because the disks are too slow for the election timeouts.
    pub slow_disks: Option<String>,
}

/// A member's status, as this node knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub id: NodeId,
    pub url: String,
    pub peer: String,
    pub voter: bool,
    /// The member has responded to this node within the last few seconds.
    pub reachable: bool,
    /// The time since the member last responded. `None` if it never has; zero for this node itself.
    pub silent: Option<Duration>,
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    /// The number of committed entries that the member has not applied, as far as this node knows.
    pub lag: Option<u64>,
    /// The last entry that its newest snapshot covers.
    pub snapshot_index: Option<u64>,
    /// Bytes that its disk has left.
    pub disk_free: Option<u64>,
    pub room: FreeSpaceLevel,
    /// The median duration of its recent log syncs, or `None` if there were none.
    pub sync: Option<Duration>,
    /// The release that the member runs, or empty if unknown.
    pub version: String,
    /// A fault and what to do about it: its disk was rolled back, or its state is damaged or disagrees with this
    /// node's.
    pub trouble: Option<String>,
}

/// The most recent full check, in which all members hash their whole state at the same log entry, as far as one node
/// knows the results.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReplicaCheck {
    /// The log entry at which the states are hashed; `None` before the first check.
    pub index: Option<u64>,
    pub members: Vec<MemberCheck>,
}

/// One member's part of a [`ReplicaCheck`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberCheck {
    pub id: NodeId,
    pub reachable: bool,
    /// Its state is unreadable or is being rebuilt.
    pub damaged: bool,
    /// SHA-256 of its replicated rows in hexadecimal, once it has finished.
    pub digest: Option<String>,
    pub rows: Option<u64>,
}

/// The reason why a node stopped being the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepDownReason {
    /// Its disk is much slower than another node's.
    SlowDisk,
    /// An admin requested a transfer.
    Asked,
    /// It is being removed.
    Removal,
    /// It is shutting down.
    Shutdown,
    /// The other nodes elected a new leader.
    Overtaken,
    /// It lost contact with the quorum.
    NoMajority,
    /// Its state disagrees with a quorum. [`ConsensusMetrics::disagreements`] counts that, so it is not in
    /// [`Self::ALL`].
    StateDamaged,
}

impl StepDownReason {
    pub const ALL: [Self; 6] =
        [Self::SlowDisk, Self::Asked, Self::Removal, Self::Shutdown, Self::Overtaken, Self::NoMajority];

    /// The index in [`Self::ALL`].
    pub(crate) const fn index(self) -> usize {
        self as usize
    }

    /// The label for metrics and logs.
    pub const fn label(self) -> &'static str {
        match self {
            Self::SlowDisk => "slow_disk",
            Self::Asked => "asked",
            Self::Removal => "removal",
            Self::Shutdown => "shutdown",
            Self::Overtaken => "overtaken",
            Self::NoMajority => "no_majority",
            Self::StateDamaged => "state_damaged",
        }
    }

    /// A message for the operator, with advice if action is needed.
    pub(crate) const fn text(self) -> &'static str {
        match self {
            Self::SlowDisk => {
                "Raft log syncs are very slow on this node, so another node is now the leader. Check the disk (iostat, \
                 dmesg)"
            }
            Self::Asked => "an admin transferred leadership",
            Self::Removal => "it is being removed from the cluster",
            Self::Shutdown => "it is shutting down",
            Self::Overtaken => {
                "the other nodes elected a new leader after missing its heartbeats: it was overloaded, paused, waiting \
                 for its disk, or disconnected. Check its CPU, disk (iostat) and network"
            }
            Self::NoMajority => {
                "it cannot reach a quorum: the other nodes are down, overloaded or disconnected. See `ringmaster \
                 cluster status`"
            }
            Self::StateDamaged => "its state disagrees with a quorum and is being rebuilt",
        }
    }
}

/// Counters since the start of the process, and gauges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConsensusMetrics {
    /// How often the log was synced to the disk.
    pub log_syncs: u64,
    /// Proposals that this node applied.
    pub commits: u64,
    pub is_leader: bool,
    pub term: u64,
    pub applied_index: u64,
    pub last_log_index: u64,
    /// The last purged entry. A snapshot covers the log up to here.
    pub purged_index: u64,
    /// Snapshots taken here.
    pub snapshots: u64,
    /// The last entry that the newest snapshot covers.
    pub snapshot_index: u64,
    /// Bytes of snapshots that came from other nodes.
    pub snapshot_received: u64,
    /// Bytes that were not sent again because an interrupted transfer resumed.
    pub snapshot_resumed: u64,
    /// Entries that are committed and that this node has not applied.
    pub lag: u64,
    /// Bytes left on the disk of the data directory.
    pub disk_free: u64,
    /// The disk reserve: bytes that must stay free.
    pub disk_floor: u64,
    /// Too few voters have free space above their reserve.
    pub is_full: bool,
    /// How often this node saw a new leader. `leader_losses` counts how often it lost its leader.
    pub leader_changes: u64,
    pub leader_losses: u64,
    /// How often this node stopped leading, by [`StepDownReason::ALL`].
    pub step_downs: [u64; StepDownReason::ALL.len()],
    /// How often `is_full` began or ended.
    pub full_changes: u64,
    /// Voters and learners.
    pub members: u64,
    /// Members that have not responded to this node recently.
    pub unreachable: u64,
    /// Members that no longer participate because their disks were rolled back.
    pub in_trouble: u64,
    /// How often this node found that its state differs from another node's.
    pub disagreements: u64,
    /// This node's state currently differs from another node's.
    pub disagrees: bool,
    /// This node's state is damaged or has a checksum error, and needs a rebuild.
    pub is_damaged: bool,
    /// ReadIndex rounds, in which a quorum confirms the leader.
    pub read_rounds: u64,
    /// Linearizable reads that those rounds served.
    pub reads: u64,
    /// Reads that wait for such a round to begin.
    pub reads_waiting: u64,
    /// Proposals that wait for an entry of the log.
    pub proposals_waiting: u64,
}

/// The reason why a proposal has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was done, and trying again later may work.
    #[error("the cluster currently has no leader: {0}")]
    NoLeader(String),
    /// The proposal may have been applied, or may still be. Retry with the same operation id.
    #[error("the outcome is unknown: {0}")]
    OutcomeUnknown(String),
    /// The proposal can never be applied in this form.
    #[error("the proposal was refused: {0}")]
    Refused(String),
    /// Nothing was done, because the disks of the directory nodes are nearly full. Only commands that free space are
    /// accepted.
    #[error("the disks are nearly full: {0}")]
    Full(String),
    /// This node is stopping.
    #[error("this node is stopping: {0}")]
    Stopped(String),
}

/// The reason why a read has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    #[error("the cluster currently has no leader: {0}")]
    NoLeader(String),
    #[error(transparent)]
    Fault(#[from] Fault),
    #[error("this node is stopping: {0}")]
    Stopped(String),
    /// The leader has confirmed this log index, but the read's deadline passed before this node had applied it.
    #[error("this node did not apply entry {0} in time")]
    Lagging(u64),
}

/// The failure of a request to a node's `PeerService`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerRequestError {
    #[error("the cluster currently has no leader: {0}")]
    NoLeader(String),
    /// The node may or may not have received the request.
    #[error("node {node} cannot be reached: {cause}")]
    Unreachable { node: NodeId, cause: String },
    /// The node responded with an error.
    #[error("node {node} refused the call: {cause}")]
    Refused { node: NodeId, cause: String },
    #[error("this node is stopping: {0}")]
    Stopped(String),
}

/// The start of a [`ProposeError::Refused`] for a proposal that needs a damaged block of the leader's state.
pub const CORRUPT_STATE: &str = "the leader's state has a checksum error";
