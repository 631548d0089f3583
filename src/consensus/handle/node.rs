//! The components of a running node.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::super::environment::Environment;
use super::super::formation::OwnIdentity;
use super::super::machine::Machine;
use super::super::options::Settings;
use super::super::status::{PeerService, Status};
use super::super::stopper::Stopper;
use super::super::storage::Storage;
use super::super::transport::{Distances, KnownAddresses, Pacing, Target};
use super::super::types::TypeConfig;
use super::RaftNode;
use super::changes::MembershipChanges;
use super::comparison::Comparison;
use super::introductions::Introductions;
use super::journal::Journal;
use super::leaders::LeaderView;
use super::peer_status::Words;
use super::read_rounds::ReadRounds;
use super::submission::Submissions;
use ringmaster_domain::NodeId;
use ringmaster_telemetry::Histogram;

/// A running node, shared by its tasks and handles. Each component owns its own state.
pub(crate) struct Node {
    pub settings: Settings,
    pub environment: Environment,
    pub stopper: Stopper,
    /// A random id that distinguishes two processes of the same node.
    pub process: u64,
    pub machine: Arc<dyn Machine>,
    pub service: Arc<dyn PeerService>,
    /// Set once the cluster has formed.
    pub raft: OnceLock<RaftNode>,
    pub leaders: LeaderView,
    pub submissions: Submissions,
    pub reads: ReadRounds,
    pub changes: MembershipChanges,
    pub words: Words,
    pub comparison: Mutex<Comparison>,
    pub journal: Journal,
    pub addresses: Arc<KnownAddresses>,
    pub pacing: Arc<Pacing>,
    pub distances: Arc<Distances>,
    pub introductions: Introductions,
    pub board: Board,
    pub storage: Storage,
    /// Declared last, so that the directory's lock is released after the stores are closed.
    pub identity: OwnIdentity,
}

/// A node's published status, flags and measurements.
pub(crate) struct Board {
    pub status: watch::Sender<Status>,
    /// The node has applied the entries that were committed when it started.
    pub recovered: AtomicBool,
    /// This node is telling the cluster that it has moved.
    pub moving: AtomicBool,
    /// Bytes left on the disk, as last measured.
    pub disk_free: Arc<AtomicU64>,
    /// Bytes of the disk that must stay free.
    pub disk_floor: AtomicU64,
    /// Only commands that free space are accepted. Updated once a second, and read for each proposal.
    pub full: AtomicBool,
    pub full_changes: AtomicU64,
    /// How many proposals went into each entry that this node made.
    pub batches: Histogram,
}

impl Node {
    pub(crate) const fn id(&self) -> NodeId {
        self.settings.node_id
    }

    pub(crate) fn raft_metrics(&self) -> Option<RaftMetrics<TypeConfig>> {
        self.raft.get().map(|raft| raft.metrics().borrow_watched().clone())
    }

    /// The reason why this node has stopped or is stopping, if any.
    pub(crate) fn stopped_message(&self) -> Option<String> {
        let closing = || self.stopper.is_closing().then(|| format!("node {} is shutting down", self.id()));
        self.stopper.message().or_else(closing)
    }

    /// Runs `work`, or fails with the reason once this node stops.
    pub(crate) async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, String> {
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = self.stopper.ends() => Err(self.stopped_message().unwrap_or_default()),
        }
    }

    pub(crate) fn target(&self, node: NodeId) -> Option<Target> {
        let metrics = self.raft_metrics();
        let known = metrics.as_ref().and_then(|metrics| metrics.membership_config.get_node(&node.0));
        let address = known.map(|node| node.peer.clone()).or_else(|| {
            self.settings.members.iter().find(|member| member.id == node).map(|member| member.peer.clone())
        });
        address.map(|address| Target { id: node, address })
    }
}
