//! The interface of a running Raft node to the layers above: proposals, reads, status and membership changes.

mod address;
mod batches;
mod cancellation;
mod changes;
mod comparison;
mod corruption;
mod free_space;
mod generation;
mod gossip;
mod headers;
mod journal;
mod leaders;
mod leadership;
mod learners;
mod membership;
mod node;
mod peer_status;
mod propose;
mod queries;
mod read;
mod read_rounds;
mod rebuild;
mod replicas;
mod rollback;
mod rollback_checks;
mod schema;
mod serve;
mod slots;
mod slow_election;
mod snapshot_trigger;
mod start;
mod step_down;
mod submission;
mod succession;
mod transfer;
mod verdicts;

use std::sync::Arc;

use anyhow::Context;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use openraft::Raft;
use tokio::sync::watch;

use self::leaders::LeaderStatus;
use self::node::ConsensusNode;
pub use self::slots::QueryKind;
use self::slots::QuerySlots;
use super::apply::StateMachineAdapter;
use super::machine::DomainMachine;
use super::membership::{MembershipChange, MembershipError, MembershipProgress};
use super::options::{ConsensusOptions, ConsensusSetup};
use super::state::StateDb;
use super::status::{
    ConsensusMetrics, ConsensusStatus, PeerRequestError, PeerService, ProposeError, ReadError, ReplicaCheck,
};
use super::tasks::TaskSpawner;
use super::types::TypeConfig;
use ringmaster_domain::{ClusterId, ClusterTime, CommandResult, Fault, NodeId, Proposal};
use ringmaster_rocks::RocksBacklog;
use ringmaster_telemetry::Histogram;

pub(crate) use self::start::start;

/// openraft's handle.
type RaftNode = Raft<TypeConfig, StateMachineAdapter>;

/// A running node. Cheap to clone; the node ends when the last clone is dropped, or at `shutdown`.
///
/// The most used methods return boxed futures. Otherwise the compiler would process their whole call tree again for
/// each calling function.
#[derive(Clone)]
pub struct ConsensusHandle {
    node: Arc<ConsensusNode>,
    /// Held by all clones, and dropped with the last of them.
    _running: Arc<RaftTasksGuard>,
    slots: QuerySlots,
}

/// The node's applied index at the time of a local query.
#[derive(Clone, Copy, Debug)]
pub struct ObservedIndex(Option<u64>);

/// Aborts Raft's tasks when dropped. They stop at their next await, as in a crash.
struct RaftTasksGuard(TaskSpawner);

impl Drop for RaftTasksGuard {
    fn drop(&mut self) {
        self.0.end();
    }
}

impl ConsensusHandle {
    /// Locks the data directory, opens the stores and starts to listen. Returns before the cluster has formed or a
    /// leader is known; `watch` reports progress, and `stopped` reports failure.
    ///
    /// # Errors
    /// When the data directory is in use, of another node, role or cluster, or damaged. The message says what to do.
    pub async fn start(options: ConsensusOptions, service: Arc<dyn PeerService>) -> anyhow::Result<Self> {
        Self::start_on(options.into_setup()?, service).await
    }

    /// As [`Self::start`], with a listener that may be simulated.
    #[doc(hidden)]
    // Boxed, because every crate that awaits an `async fn` compiles its body, which here includes openraft's core.
    #[inline(never)]
    pub fn start_on(setup: ConsensusSetup, service: Arc<dyn PeerService>) -> BoxFuture<'static, anyhow::Result<Self>> {
        let machine = Arc::new(DomainMachine::new(setup.policy.clone()));
        start(setup, service, machine).boxed()
    }

    fn new(node: Arc<ConsensusNode>) -> Self {
        let running = Arc::new(RaftTasksGuard(node.environment.tasks.clone()));
        Self { node, _running: running, slots: QuerySlots::new() }
    }

    /// Commits and applies a proposal from any node. It is forwarded to the leader, which adds the timestamps. If the
    /// outcome is unknown, it is retried only if it has an operation id or is idempotent.
    ///
    /// # Errors
    /// See [`ProposeError`]. The call takes at most `ConsensusTuning::propose_deadline`, and fails early if this node
    /// has known no leader for longer than an election takes.
    pub fn propose(&self, proposal: Proposal) -> BoxFuture<'_, Result<CommandResult, ProposeError>> {
        async move {
            let repeatable = proposal.operation.is_some() || proposal.command.is_repeatable();
            let schema = self.node.storage.state.applied().schema;
            headers::propose_withholding(proposal, schema, |bytes| self.propose_bytes(bytes.into(), repeatable)).await
        }
        .boxed()
    }

    pub(crate) async fn propose_bytes(&self, proposal: Bytes, repeatable: bool) -> Result<Bytes, ProposeError> {
        if let Some(refusal) = self.node.unavailable_reason() {
            return Err(ProposeError::NoLeader(refusal));
        }
        self.node.propose(proposal, repeatable).await
    }

    pub(crate) fn state(&self) -> Arc<StateDb> {
        self.node.storage.state.db()
    }

    /// The state for a query, unless it is damaged. The error sends clients to another node.
    fn undamaged_state(&self) -> Result<Arc<StateDb>, ReadError> {
        let db = self.state();
        if db.is_damaged() {
            Err(ReadError::NoLeader(self.node.unavailable_reason().unwrap_or_default()))
        } else {
            Ok(db)
        }
    }

    /// Whether this node's state may count as evidence for deleting data. It may not while it is damaged, or while it
    /// disagrees with another node's state and no quorum has confirmed it. After a snapshot was installed, it may not
    /// until a full check (a comparison of the nodes' whole states) has matched a node other than the sender, if there
    /// is such a node.
    pub fn is_witness(&self) -> bool {
        self.node.is_witness()
    }

    /// The results of the most recent full check. Proposing `CheckState` starts a new one.
    pub fn replica_check(&self) -> ReplicaCheck {
        self.node.replica_check()
    }

    pub fn status(&self) -> ConsensusStatus {
        self.node.compute_status()
    }

    /// The cluster's schema as far as this node has applied the log. It never falls.
    pub fn schema(&self) -> ringmaster_domain::Schema {
        self.node.storage.state.applied().schema
    }

    /// The client URL of a member, as of the last second.
    pub fn url_of(&self, id: NodeId) -> Option<String> {
        let status = self.node.gauges.status.borrow();
        status.members.iter().find(|member| member.id == id).map(|member| member.url.clone())
    }

    /// Whether this node has known no leader for longer than an election takes. Callers should then try another node.
    pub fn has_lost_leader(&self) -> bool {
        matches!(self.node.leaders.leader(), LeaderStatus::Lost(_))
    }

    /// While low disk space restricts the cluster to commands that free space, lists the nodes that have less free
    /// space than their reserve. Otherwise returns `None`.
    pub fn full_nodes(&self) -> Option<String> {
        self.node.is_full().then(|| self.node.full_nodes())
    }

    /// Subscribes to the status. Changes of role or leader are published immediately, others about once a second.
    pub fn watch(&self) -> watch::Receiver<ConsensusStatus> {
        self.node.gauges.status.subscribe()
    }

    /// The cluster time (the clock that leaders record in log entries) of the last applied entry. On the leader, the
    /// time that has passed since then is added.
    pub fn cluster_time(&self) -> ClusterTime {
        self.node.cluster_time()
    }

    /// Estimates the leader's cluster time on any node; the applied time of an idle cluster may be hours old. Returns
    /// `None` if no leader has reported for seconds. The estimate may be ahead of the next leader's time, so no
    /// decision may depend on it.
    pub fn estimated_time(&self) -> Option<ClusterTime> {
        self.node.estimated_time()
    }

    /// Sends a request to the leader's [`PeerService`], which may be local.
    ///
    /// # Errors
    /// See [`PeerRequestError`]. An undelivered request is not retried.
    pub async fn ask_leader(&self, request: Bytes) -> Result<Bytes, PeerRequestError> {
        match self.node.leaders.leader() {
            LeaderStatus::Local => self.ask(self.node.id(), request).await,
            LeaderStatus::Remote(target) => self.ask(target.id, request).await,
            LeaderStatus::Unknown(reason) | LeaderStatus::Lost(reason) => Err(PeerRequestError::NoLeader(reason)),
        }
    }

    /// Sends a request to the [`PeerService`] of `node`.
    ///
    /// # Errors
    /// See [`PeerRequestError`].
    pub async fn ask(&self, node: NodeId, request: Bytes) -> Result<Bytes, PeerRequestError> {
        if node == self.node.id() {
            let result = self.node.service.serve(node, request).await;
            return result.map_err(|cause| PeerRequestError::Refused { node, cause });
        }
        let Some(target) = self.node.target(node) else {
            return Err(PeerRequestError::Unreachable { node, cause: "it is not a member of the cluster".into() });
        };
        self.node
            .unless_stopped(self.node.call_service(&target, request))
            .boxed()
            .await
            .map_err(PeerRequestError::Stopped)?
    }

    /// The leader, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        self.node.leaders.known()
    }

    /// The id of this node.
    pub fn node_id(&self) -> NodeId {
        self.node.id()
    }

    /// `None` until this node belongs to a cluster.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.node.identity.cluster_id()
    }

    /// Hands leadership to the most caught-up other voter, and returns when another node leads.
    ///
    /// # Errors
    /// When there is no successor, or none takes over in time. It is not an error if this node is not the leader.
    pub async fn transfer_leadership(&self) -> anyhow::Result<()> {
        let node = Arc::clone(&self.node);
        self.node
            .environment
            .tasks
            .run(async move { transfer::before_shutdown(&node).await })
            .await
            .context("leadership was not transferred")?
    }

    /// Asks the leader to start a membership change or report its progress. Returns within seconds, while the change
    /// continues. The call can safely be repeated until `MembershipProgress::is_done`.
    ///
    /// # Errors
    /// See [`MembershipError`].
    pub async fn change(&self, change: MembershipChange) -> Result<MembershipProgress, MembershipError> {
        let changing = Arc::clone(&self.node).change(change);
        self.node.environment.tasks.run(changing).await.map_err(|ended| MembershipError::Stopped(ended.to_string()))?
    }

    /// An id that no directory node of this cluster ever had, as far as this node has applied the log.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn free_id(&self) -> Result<NodeId, Fault> {
        let roster = self.node.storage.state.db().roster()?;
        Ok(NodeId(roster.used.last().map_or(1, |last| last + 1)))
    }

    /// Transfers leadership if this node has it, and stops. Later calls fail. The stores are closed when the last clone
    /// of this handle is dropped.
    pub async fn shutdown(&self) {
        if let Err(error) = self.transfer_leadership().await {
            tracing::info!("shutting down without transferring leadership: {error:#}");
        }
        self.node.stopper.close();
        let tasks = self.node.environment.tasks.clone();
        if let Some(raft) = self.node.raft.get().cloned()
            && let Ok(Err(error)) = tasks.run(async move { raft.shutdown().await }).await
        {
            tracing::warn!(%error, "consensus did not stop cleanly");
        }
        self.node.publish_status();
        let ending = tasks.clone();
        if let Err(error) = tasks.query(move || ending.end()).await {
            tracing::warn!(%error, "the Raft tasks did not stop cleanly");
        }
    }

    pub fn metrics(&self) -> ConsensusMetrics {
        self.node.compute_metrics()
    }

    /// The highest position that another member has acknowledged to this node.
    #[cfg(test)]
    pub(crate) fn acknowledged_by(&self, member: NodeId) -> Option<super::acknowledged::AckPosition> {
        self.node.storage.peer_acks.get(member)
    }

    /// Stops the node with this message, after an essential part of the process has failed.
    pub fn stop(&self, message: impl Into<String>) {
        self.node.stopper.stop(message);
    }

    /// The number of proposals per log entry that this node created.
    pub fn batches(&self) -> Histogram {
        self.node.gauges.batches.clone()
    }

    /// A count that grows whenever this node applies a user's proposal.
    pub fn user_proposals(&self) -> u64 {
        self.node.machine.user_proposals()
    }

    /// The pending background work of the state's database.
    pub fn backlog(&self) -> RocksBacklog {
        self.node.storage.state.backlog()
    }

    /// How long each sync of the log took, in seconds.
    pub fn sync_seconds(&self) -> Histogram {
        self.node.storage.log.sync_seconds()
    }

    /// Holds a message once the node must stop, for example after a disk failure, a damaged log or an unknown command.
    /// The process then exits with that message and a non-zero code.
    pub fn stopped(&self) -> watch::Receiver<Option<String>> {
        self.node.stopper.watch()
    }
}
