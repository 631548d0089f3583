//! The configuration of consensus.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;

use super::log::LogRetention;
use super::transport::MemberRequestHandler;
use ringmaster_domain::NodeId;
use ringmaster_domain::terms::Policy;
use ringmaster_listener::{ConnectionLimiter, ListenSocket, ListenerLimits, ListenerMetrics};
use ringmaster_platform::clock::SharedClock;
use ringmaster_trust::MemberCredentials;
use ringmaster_types::simulation::tuned;

/// The options for starting consensus on a directory node.
#[derive(Debug)]
pub struct ConsensusOptions {
    pub node_id: NodeId,
    /// Created if missing. Only one process may use it at a time.
    pub data_dir: PathBuf,
    /// Already bound, so that a port in use is reported before anything is touched on the disk.
    pub peer_listener: std::net::TcpListener,
    /// The advertised URL at which users reach this node.
    pub url: String,
    /// Where other directory nodes reach this node.
    pub peer_url: String,
    pub cluster_name: String,
    /// The first members, this node among them; with `join`, the members that are there already.
    pub members: Vec<ClusterMember>,
    /// Wait to be added to a running cluster rather than form one.
    pub join: bool,
    /// This node's certificate and trusted CAs.
    pub credentials: MemberCredentials,
    /// Handles requests at the peer port other than calls between directory nodes.
    pub others: Option<Arc<dyn MemberRequestHandler>>,
    /// The initial policy of a new cluster. An existing cluster ignores it.
    pub policy: Policy,
    pub clock: SharedClock,
    pub tuning: ConsensusTuning,
}

/// [`ConsensusOptions`] with a listener that may be simulated.
#[derive(Debug)]
pub struct ConsensusSetup {
    pub node_id: NodeId,
    pub data_dir: PathBuf,
    pub peer_listener: ListenSocket,
    pub url: String,
    pub peer_url: String,
    pub cluster_name: String,
    pub members: Vec<ClusterMember>,
    pub join: bool,
    pub credentials: MemberCredentials,
    pub others: Option<Arc<dyn MemberRequestHandler>>,
    pub policy: Policy,
    pub clock: SharedClock,
    pub tuning: ConsensusTuning,
}

impl ConsensusOptions {
    pub(crate) fn into_setup(self) -> anyhow::Result<ConsensusSetup> {
        Ok(ConsensusSetup {
            node_id: self.node_id,
            data_dir: self.data_dir,
            peer_listener: ListenSocket::from_std(self.peer_listener).context("cannot use the peer listener")?,
            url: self.url,
            peer_url: self.peer_url,
            cluster_name: self.cluster_name,
            members: self.members,
            join: self.join,
            credentials: self.credentials,
            others: self.others,
            policy: self.policy,
            clock: self.clock,
            tuning: self.tuning,
        })
    }
}

/// The options that a running node still needs.
#[derive(Clone, Debug)]
pub(crate) struct ConsensusSettings {
    pub node_id: NodeId,
    pub url: String,
    pub peer_url: String,
    pub cluster_name: String,
    pub members: Vec<ClusterMember>,
    pub join: bool,
    pub tuning: ConsensusTuning,
}

/// The id and addresses of a directory node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterMember {
    pub id: NodeId,
    pub url: String,
    /// The peer address, `https://host:port`.
    pub peer: String,
}

/// The timeouts and size limits of consensus.
#[derive(Clone, Debug)]
pub struct ConsensusTuning {
    pub heartbeat: Duration,
    pub election_min: Duration,
    pub election_max: Duration,
    /// The most entries that one write batch of the state machine holds.
    pub max_batch_entries: usize,
    /// The most bytes of entries that one write batch of the state machine, or one append to a follower, holds. One
    /// entry is always taken, whatever its size.
    pub max_batch_bytes: usize,
    /// A single entry of up to this size is applied on Raft's own thread, unless it needs the disk.
    pub apply_here_bytes: usize,
    /// A snapshot is taken after this many entries or proposals. Proposals are counted once a second.
    pub snapshot_after: u64,
    /// A snapshot is also taken after this many bytes of entries, so that a log of large entries stays short.
    pub snapshot_after_bytes: u64,
    /// How much of the log is retained behind a snapshot, for nodes that were away. Nothing is retained on a nearly
    /// full disk.
    pub keep_log: LogRetention,
    /// How many bytes of a snapshot's file go in one request.
    pub snapshot_chunk_bytes: usize,
    /// How long a proposal is retried before its outcome is reported as unknown.
    pub propose_deadline: Duration,
    /// How long a linearizable read is retried before it fails.
    pub read_deadline: Duration,
    /// A leader whose log syncs take longer than this transfers leadership; see `handle/step_down.rs`.
    pub slow_sync: Duration,
    /// Bytes that must stay free on the data directory's disk; see `handle/free_space.rs`. The default is a fraction of
    /// the disk.
    pub disk_reserve: Option<u64>,
    /// Bytes of the block cache that the log and the state share.
    pub cache_bytes: u64,
    /// Limits the connections of the peer listener.
    pub gate: ConnectionLimiter,
    /// A test switch: every sync of the log takes this much longer.
    pub sync_delay: Option<Duration>,
}

impl Default for ConsensusTuning {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(500),
            max_batch_entries: tuned("entries per apply", 512, 1..=16) as usize,
            max_batch_bytes: tuned("bytes per append", 4 << 20, 256..=16 << 10) as usize,
            apply_here_bytes: tuned("bytes applied inline", 16 << 10, 0..=2 << 10) as usize,
            snapshot_after: 50_000,
            snapshot_after_bytes: 256 << 20,
            keep_log: LogRetention { bytes: 1 << 30, time: Duration::from_secs(15 * 60) },
            snapshot_chunk_bytes: 1 << 20,
            propose_deadline: Duration::from_secs(6),
            read_deadline: Duration::from_secs(3),
            // An estimate: a healthy disk takes milliseconds, and a busy one tens of milliseconds.
            slow_sync: Duration::from_millis(tuned("slow sync", 200, 10..=60)),
            disk_reserve: None,
            cache_bytes: ringmaster_rocks::DEFAULT_CACHE_BYTES as u64,
            gate: ConnectionLimiter::new("peers", ListenerLimits::default(), ListenerMetrics::default()),
            sync_delay: None,
        }
    }
}
