//! The configuration of consensus.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;

use super::log::KeepLog;
use super::transport::MemberCalls;
use ringmaster_domain::NodeId;
use ringmaster_domain::terms::Policy;
use ringmaster_listener::{Counts, Gate, Limits, Socket};
use ringmaster_platform::clock::SharedClock;
use ringmaster_trust::Credentials;
use ringmaster_types::simulation::tuned;

/// The options for starting consensus on a directory node.
#[derive(Debug)]
pub struct Options {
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
    pub members: Vec<Member>,
    /// Wait to be added to a running cluster rather than form one.
    pub join: bool,
    /// This node's certificate and trusted CAs.
    pub credentials: Credentials,
    /// Handles requests at the peer port other than calls between directory nodes.
    pub others: Option<Arc<dyn MemberCalls>>,
    /// The initial policy of a new cluster. An existing cluster ignores it.
    pub policy: Policy,
    pub clock: SharedClock,
    pub tuning: Tuning,
}

/// [`ConsensusOptions`] with a listener that may be simulated.
#[derive(Debug)]
pub struct Setup {
    pub node_id: NodeId,
    pub data_dir: PathBuf,
    pub peer_listener: Socket,
    pub url: String,
    pub peer_url: String,
    pub cluster_name: String,
    pub members: Vec<Member>,
    pub join: bool,
    pub credentials: Credentials,
    pub others: Option<Arc<dyn MemberCalls>>,
    pub policy: Policy,
    pub clock: SharedClock,
    pub tuning: Tuning,
}

impl Options {
    pub(crate) fn into_setup(self) -> anyhow::Result<Setup> {
        Ok(Setup {
            node_id: self.node_id,
            data_dir: self.data_dir,
            peer_listener: Socket::from_std(self.peer_listener).context("cannot use the peer listener")?,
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
pub(crate) struct Settings {
    pub node_id: NodeId,
    pub url: String,
    pub peer_url: String,
    pub cluster_name: String,
    pub members: Vec<Member>,
    pub join: bool,
    pub tuning: Tuning,
}

/// The id and addresses of a directory node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub id: NodeId,
    pub url: String,
    /// The peer address, `https://host:port`.
    pub peer: String,
}

/// The timeouts and size limits of consensus.
#[derive(Clone, Debug)]
pub struct Tuning {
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
    pub keep_log: KeepLog,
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
    pub gate: Gate,
    /// A test switch: every sync of the log takes this much longer.
    pub sync_delay: Option<Duration>,
}

impl Default for Tuning {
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
            keep_log: KeepLog { bytes: 1 << 30, time: Duration::from_secs(15 * 60) },
            snapshot_chunk_bytes: 1 << 20,
            propose_deadline: Duration::from_secs(6),
            read_deadline: Duration::from_secs(3),
            // An estimate: a healthy disk takes milliseconds, and a busy one tens of milliseconds.
            slow_sync: Duration::from_millis(tuned("slow sync", 200, 10..=60)),
            disk_reserve: None,
            cache_bytes: ringmaster_rocks::DEFAULT_CACHE_BYTES as u64,
            gate: Gate::new("peers", Limits::default(), Counts::default()),
            sync_delay: None,
        }
    }
}
