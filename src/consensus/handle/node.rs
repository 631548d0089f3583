//! The components of a running node.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock};

use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::super::environment::NodeEnvironment;
use super::super::formation::NodeIdentityStore;
use super::super::machine::ReplicatedMachine;
use super::super::options::ConsensusSettings;
use super::super::status::{ConsensusStatus, PeerService};
use super::super::stopper::NodeStopper;
use super::super::storage::NodeStorage;
use super::super::transport::{KnownAddresses, PeerTarget, ReplicationPacer, RoundTripTimes};
use super::super::types::TypeConfig;
use super::RaftNode;
use super::changes::MembershipChangeSlot;
use super::comparison::ReplicaComparison;
use super::journal::LeadershipJournal;
use super::leaders::LeaderTracker;
use super::peer_status::PeerStatusCache;
use super::read_rounds::ReadRounds;
use super::rollback_checks::RollbackChecks;
use super::submission::ProposalQueue;
use ringmaster_domain::NodeId;
use ringmaster_telemetry::Histogram;

/// A running node, shared by its tasks and handles. Each component owns its own state.
pub(crate) struct ConsensusNode {
    pub settings: ConsensusSettings,
    pub environment: NodeEnvironment,
    pub stopper: NodeStopper,
    /// A random id that distinguishes two processes of the same node.
    pub process: u64,
    pub machine: Arc<dyn ReplicatedMachine>,
    pub service: Arc<dyn PeerService>,
    /// Set once the cluster has formed.
    pub raft: OnceLock<RaftNode>,
    pub leaders: LeaderTracker,
    pub submissions: ProposalQueue,
    pub reads: ReadRounds,
    pub changes: MembershipChangeSlot,
    pub peer_statuses: PeerStatusCache,
    pub comparison: Mutex<ReplicaComparison>,
    pub journal: LeadershipJournal,
    pub addresses: Arc<KnownAddresses>,
    pub pacer: Arc<ReplicationPacer>,
    pub round_trips: Arc<RoundTripTimes>,
    pub rollback_checks: RollbackChecks,
    pub gauges: NodeGauges,
    pub storage: NodeStorage,
    /// Declared last, so that the directory's lock is released after the stores are closed.
    pub identity: NodeIdentityStore,
}

/// A node's published status, flags and measurements.
pub(crate) struct NodeGauges {
    pub status: watch::Sender<ConsensusStatus>,
    /// The cluster's commit index when this process first learned it. The node is not ready until it has applied it.
    pub first_commit_index: OnceLock<u64>,
    /// This node is registering its changed addresses with the cluster.
    pub moving: AtomicBool,
    /// Bytes left on the disk, as last measured.
    pub disk_free: Arc<AtomicU64>,
    /// Bytes of the disk that must stay free.
    pub disk_reserve: AtomicU64,
    /// Only commands that free space are accepted. Updated once a second, and read for each proposal.
    pub full: AtomicBool,
    pub full_changes: AtomicU64,
    /// How many proposals went into each entry that this node made.
    pub batches: Histogram,
}

impl ConsensusNode {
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
            () = self.stopper.wait() => Err(self.stopped_message().unwrap_or_default()),
        }
    }

    pub(crate) fn target(&self, node: NodeId) -> Option<PeerTarget> {
        let metrics = self.raft_metrics();
        let known = metrics.as_ref().and_then(|metrics| metrics.membership_config.get_node(&node.0));
        let address = known.map(|node| node.peer.clone()).or_else(|| {
            self.settings.members.iter().find(|member| member.id == node).map(|member| member.peer.clone())
        });
        address.map(|address| PeerTarget { id: node, address })
    }
}
