//! Starts a node from its data directory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, ensure};
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::{mpsc, watch};

use super::super::apply::StateMachineAdapter;
use super::super::damage;
use super::super::deferral::SnapshotDeferral;
use super::super::environment::NodeEnvironment;
use super::super::formation::{
    ClusterFormation, FormationSurvey, FormedCluster, NodeIdentity, NodeIdentityStore, POLL_INTERVAL,
};
use super::super::machine::ReplicatedMachine;
use super::super::options::{ConsensusSettings, ConsensusSetup, ConsensusTuning};
use super::super::role_changes;
use super::super::snapshot::SnapshotChunking;
use super::super::status::{ConsensusStatus, PeerService, RaftRole};
use super::super::stopper::NodeStopper;
use super::super::storage::{self, NodeStorageOptions};
use super::super::tasks::TaskSpawner;
use super::super::transport::client::HttpPeerTransport;
use super::super::transport::{
    AddressFallbackTransport, CONCURRENT_SNAPSHOT_FILES, RaftClientFactory, ReplicationPacer, RollbackChecker,
    SharedClusterId, server,
};
use super::super::types::NodeAddresses;
use super::changes::MembershipChangeSlot;
use super::journal::LeadershipJournal;
use super::leaders::LeaderTracker;
use super::node::{ConsensusNode, NodeGauges};
use super::peer_status::PeerStatusCache;
use super::read_rounds::{ReadRounds, ReadWaiter};
use super::rebuild::RebuildHandler;
use super::rollback_checks::RollbackChecks;
use super::serve::NodeCallHandler;
use super::submission::{ProposalQueue, QueuedProposal};
use super::{ConsensusHandle, RaftNode, batches, gossip, leadership, read, rollback};
use ringmaster_domain::{ClusterId, Schema};
use ringmaster_telemetry::{Histogram, exponential_buckets};

/// How often a node that waits for others says so in its log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The receiving ends of the node's queues, for its tasks.
struct NodeQueueReceivers {
    proposals: mpsc::Receiver<QueuedProposal>,
    reads: mpsc::Receiver<ReadWaiter>,
}

/// Opens the stores and starts the node. Returns before the cluster has formed.
///
/// # Errors
/// When the settings are invalid, or the stores cannot be opened.
pub(crate) async fn start(
    setup: ConsensusSetup,
    service: Arc<dyn PeerService>,
    machine: Arc<dyn ReplicatedMachine>,
) -> anyhow::Result<ConsensusHandle> {
    let ConsensusSetup { node_id, url, peer_url, cluster_name, members, join, tuning, .. } = setup;
    let ConsensusSetup { data_dir, peer_listener, credentials, others: member_calls, clock, .. } = setup;
    let mut settings = ConsensusSettings { node_id, url, peer_url, cluster_name, members, join, tuning };
    check(&settings)?;
    settings.members.sort_by_key(|member| member.id);
    let others = settings.members.iter().filter(|member| member.id != settings.node_id);
    let listed = others.map(|member| (member.id, member.peer.clone())).collect();
    let cluster = SharedClusterId::default();
    let peers =
        AddressFallbackTransport::new(Arc::new(HttpPeerTransport::new(node_id, &credentials, cluster.clone())), listed);
    let environment = NodeEnvironment { clock, tasks: TaskSpawner::start()?, peers: Arc::new(peers), cluster };
    let stopper = NodeStopper::new();
    let (opened, settings) = {
        let (machine, stopper, tasks) = (Arc::clone(&machine), stopper.clone(), environment.tasks.clone());
        let open = move || {
            let opened = storage::open(
                &data_dir,
                NodeStorageOptions { settings: &settings, machine: &*machine, stopper, tasks },
            )?;
            Ok::<_, anyhow::Error>((opened, settings))
        };
        let opened = environment.tasks.blocking(open).await.context("cannot open the data directory")?;
        opened.map_err(|error| anyhow::anyhow!(damage::with_remedy(format!("{error:#}"))))?
    };
    let (submissions, proposals) = ProposalQueue::new();
    let (reads, waiting) = ReadRounds::new();
    let log = opened.storage.log.clone();
    let node = Arc::new(ConsensusNode {
        leaders: LeaderTracker::new(settings.node_id, &settings.tuning),
        gauges: NodeGauges {
            status: watch::Sender::new(initial_status(&settings, &opened.identity)),
            first_commit_index: OnceLock::new(),
            moving: AtomicBool::new(false),
            disk_free: Arc::default(),
            disk_reserve: AtomicU64::new(0),
            full: AtomicBool::new(false),
            full_changes: AtomicU64::new(0),
            batches: Histogram::new(exponential_buckets(1.0, 2.0, 9)),
        },
        identity: NodeIdentityStore::new(opened.identity, environment.cluster.clone(), opened.data_dir),
        settings,
        process: u64::from_be_bytes(environment.clock.random()),
        environment,
        stopper,
        machine,
        service,
        raft: OnceLock::new(),
        submissions,
        reads,
        changes: MembershipChangeSlot::default(),
        peer_statuses: PeerStatusCache::default(),
        comparison: Default::default(),
        journal: LeadershipJournal::default(),
        addresses: Arc::default(),
        pacer: Arc::new(ReplicationPacer::new(move || log.committed())),
        round_trips: Arc::default(),
        rollback_checks: RollbackChecks::new(opened.storage.stored_position()),
        storage: opened.storage,
    });
    let task = Arc::clone(&node);
    node.environment.tasks.spawn(async move {
        let result = async {
            let inbound =
                Arc::new(RebuildHandler { node: Arc::clone(&task), next: NodeCallHandler(Arc::clone(&task)) });
            let port = (peer_listener, task.settings.tuning.gate.clone());
            server::start(port, credentials, node_id, inbound, member_calls)?;
            run(Arc::clone(&task), NodeQueueReceivers { proposals, reads: waiting }).await
        };
        if let Err(error) = result.await {
            task.stopper.stop(damage::with_remedy(format!("{error:#}")));
        }
    });
    Ok(ConsensusHandle::new(node))
}

fn check(settings: &ConsensusSettings) -> anyhow::Result<()> {
    let listed = settings.members.iter().any(|member| member.id == settings.node_id);
    ensure!(
        settings.join || listed,
        "node {} is not a listed member: add it to [[cluster.members]], or set join = true to join a running cluster",
        settings.node_id
    );
    let mut ids: Vec<_> = settings.members.iter().map(|member| member.id).collect();
    ids.sort_unstable();
    ids.dedup();
    ensure!(ids.len() == settings.members.len(), "two members have the same id: give each a unique id");
    Ok(())
}

fn initial_status(settings: &ConsensusSettings, identity: &NodeIdentity) -> ConsensusStatus {
    ConsensusStatus {
        node_id: settings.node_id,
        cluster_id: identity.cluster.as_ref().map(|formed| formed.id),
        cluster_name: settings.cluster_name.clone(),
        term: 0,
        schema: Schema::FIRST,
        leader: None,
        role: RaftRole::Learner,
        ready: false,
        last_log_index: None,
        applied_index: None,
        lag: 0,
        full: false,
        members: Vec::new(),
        waiting_for: None,
        slow_disks: None,
    }
}

/// Forms the cluster if need be, then takes part in it.
async fn run(node: Arc<ConsensusNode>, queues: NodeQueueReceivers) -> anyhow::Result<()> {
    let formation = ClusterFormation {
        node_id: node.id(),
        cluster_name: node.settings.cluster_name.clone(),
        members: node.settings.members.clone(),
        peers: Arc::clone(&node.environment.peers),
    };
    // Publish a status first, because formation may take a long time.
    super::free_space::measure(&node);
    node.publish_status();
    wait_for_cluster(&node, &formation).await?;
    // This checks, among other things, that the disk was not rolled back. The node must not vote or acknowledge
    // anything before that.
    if !rollback::may_participate(&node).await {
        return Ok(());
    }
    let raft = loop {
        node.wait_for_state().await?;
        // Raft first applies the committed entries. If a damaged block stops that, it starts again from a rebuilt
        // state.
        let db = node.storage.state.db();
        let blocked = async {
            while !db.is_damaged() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = blocked => {}
            raft = open_raft(&node) => break raft?,
        }
    };
    // This cannot fail, because nothing else sets the cell.
    drop(node.raft.set(raft.clone()));
    if formation.is_first() && !node.settings.join && node.storage.log.is_pristine() {
        initialize_cluster(&node, &formation, &raft).await?;
    }
    report_waiting(&node, None);
    let tasks = node.environment.tasks.clone();
    let (changes, filter_task) = role_changes::filter(raft.server_metrics());
    tasks.spawn(filter_task);
    let (watcher, watched, watched_changes) = (Arc::clone(&node), raft.clone(), changes.clone());
    tasks.spawn_watchdog(async move { watcher.leaders.run(&watched, watched_changes).await });
    tasks.spawn(leadership::run(Arc::clone(&node), raft.clone()));
    tasks.spawn(batches::submit_all(Arc::clone(&node), raft.clone(), queues.proposals));
    tasks.spawn(read::run_rounds(Arc::clone(&node), raft.clone(), queues.reads));
    gossip::run(node, raft, changes).await;
    Ok(())
}

/// Returns when this node has a cluster id. The first member generates it; the others receive it.
async fn wait_for_cluster(node: &Arc<ConsensusNode>, formation: &ClusterFormation) -> anyhow::Result<()> {
    let mut logged_at: Option<tokio::time::Instant> = None;
    while node.identity.cluster_id().is_none() {
        let survey = formation.survey().await;
        if node.identity.cluster_id().is_some() {
            break; // The first member sent the cluster id during the survey, so the responses are stale.
        }
        let reason = match survey? {
            FormationSurvey::AllEmpty(common) if formation.is_first() && !node.settings.join => {
                let (id, saver) = (ClusterId(node.environment.clock.random_u128()), Arc::clone(node));
                let save = move || {
                    saver.identity.change(|identity| match &identity.cluster {
                        // Another node has formed a cluster with this one meanwhile, which must not be initialized
                        // twice.
                        Some(formed) => Err(format!(
                            "node {} was initialized for cluster {} while it was forming its own: use the same \
                             [[cluster.members]] in the configurations of all members, move its data_dir aside and \
                             restart it",
                            identity.node_id, formed.id
                        )),
                        None => {
                            let formed = FormedCluster { id, members: saver.settings.members.clone() };
                            let promised = common.min(saver.machine.newest_schema());
                            Ok(NodeIdentity { cluster: Some(formed), promised, ..identity.clone() })
                        }
                    })
                };
                let saved = node.environment.tasks.blocking(save).await.context("cannot write the node identity")?;
                saved.map_err(anyhow::Error::msg)?;
                break;
            }
            _ if node.settings.join => "waiting to be added: run `ringmaster cluster add` on a running node".to_owned(),
            FormationSurvey::AllEmpty(_) => "the first member to form the cluster".to_owned(),
            FormationSurvey::Wait(reason) => reason,
        };
        if logged_at.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
            tracing::info!(node = %node.id(), "waiting to form the cluster: {reason}");
            logged_at = Some(tokio::time::Instant::now());
        }
        report_waiting(node, Some(reason));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Sends the cluster id to all members, and then initializes Raft. Safe to repeat after a crash.
async fn initialize_cluster(
    node: &Arc<ConsensusNode>,
    formation: &ClusterFormation,
    raft: &RaftNode,
) -> anyhow::Result<()> {
    let id = node.identity.cluster_id().context("the cluster id has not been stored")?;
    loop {
        let missing = formation.announce(id, node.identity.get().promised).await;
        if missing.is_empty() {
            break;
        }
        report_waiting(node, Some(missing.join("; ")));
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let members: BTreeMap<u64, NodeAddresses> = node
        .settings
        .members
        .iter()
        .map(|member| (member.id.0, NodeAddresses { url: member.url.clone(), peer: member.peer.clone() }))
        .collect();
    match raft.initialize(members).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
            tracing::info!(cluster = %id, "the cluster has formed");
            Ok(())
        }
        Err(error) => Err(error).context("cannot form the cluster"),
    }
}

fn report_waiting(node: &ConsensusNode, waiting_for: Option<String>) {
    node.leaders.set_waiting_for(waiting_for);
    node.publish_status();
}

async fn open_raft(node: &Arc<ConsensusNode>) -> anyhow::Result<RaftNode> {
    let config = config(&node.settings.tuning, &node.settings.cluster_name)?;
    let network = RaftClientFactory {
        peers: Arc::clone(&node.environment.peers),
        addresses: Arc::clone(&node.addresses),
        rollback_checker: rollback_checker(node),
        guard: Arc::<ConsensusNode>::downgrade(node),
        tasks: node.environment.tasks.clone(),
        transfers: node.storage.transfers.clone(),
        peer_acks: Arc::clone(&node.storage.peer_acks),
        snapshot_chunking: SnapshotChunking {
            bytes: node.settings.tuning.snapshot_chunk_bytes,
            concurrent_files: CONCURRENT_SNAPSHOT_FILES,
        },
        heartbeats: Arc::default(),
        pacing: Arc::clone(&node.pacer),
        round_trips: Arc::clone(&node.round_trips),
        log: node.storage.log.clone(),
    };
    let machine = StateMachineAdapter {
        node_id: node.id().0,
        log: node.storage.log.clone(),
        last_at_start: node.storage.log.last_index(),
        store: Arc::clone(&node.storage.state),
        machine: Arc::clone(&node.machine),
        snapshots: Arc::clone(&node.storage.snapshots),
        max_batch_entries: node.settings.tuning.max_batch_entries,
        max_batch_bytes: node.settings.tuning.max_batch_bytes,
        inline_apply_bytes: node.settings.tuning.apply_here_bytes,
        backoff: Default::default(),
        deferral: SnapshotDeferral::new(
            node.storage.transfers.clone(),
            node.storage.log.appended(),
            Arc::clone(&node.gauges.disk_free),
        ),
        commits: Arc::clone(&node.storage.commits),
        stopper: node.stopper.clone(),
        tasks: node.environment.tasks.clone(),
    };
    let raft = Raft::new(node.id().0, Arc::new(config), network, node.storage.log.clone(), machine).await;
    raft.with_context(|| format!("cannot start consensus on {}", node.identity.path().display()))
}

/// Returns the transport's weak reference to the node, for rollback checks.
fn rollback_checker(node: &Arc<ConsensusNode>) -> Weak<dyn RollbackChecker> {
    let node: Arc<dyn RollbackChecker> = Arc::clone(node) as _;
    Arc::downgrade(&node)
}

fn config(tuning: &ConsensusTuning, cluster_name: &str) -> anyhow::Result<Config> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: cluster_name.to_owned(),
        heartbeat_interval: ms(tuning.heartbeat),
        // openraft waits for the leader's lease, which equals its maximum timeout, and then for an election timeout.
        // Halving both gives the configured total.
        election_timeout_min: ms(tuning.election_min / 2),
        election_timeout_max: ms(tuning.election_max / 2),
        enable_pre_vote: Some(true),
        // A leader whose lease has expired sends nothing for this long, so that followers that can still hear it start
        // an election, which they do within `election_max`. A one-way partition would otherwise keep a useless leader
        // in place. The lease and this pause together must be shorter than `LeaderTracker::timeout`, or a brief stall
        // of a follower that the quorum needs would fail all waiting requests.
        quorum_loss_probe_interval: Some(ms(tuning.election_max * 6 / 5)),
        // By default a restarted leader campaigns at once and without a pre-vote, which would depose its successor.
        enable_leader_restore: Some(false),
        // Safety depends on this setting. A follower that has lost entries has also lost votes, so it must stop
        // (`rollback.rs`).
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(tuning.snapshot_after),
        // openraft must not purge the log, because the node does that by age and size (`log/retention.rs`).
        max_in_snapshot_log_to_keep: u64::MAX,
        // `transport/pipeline.rs` asks openraft for an entry as soon as the log has it, so openraft must offer it for
        // replication right at the append.
        broadcast_submitted_on_append: Some(true),
        api_channel_size: Some(4096),
        // The default starts at 200 ms, which a restarted follower would wait before it is served.
        backoff: Some("50ms 100ms 200ms ...500ms".into()),
        ..Config::default()
    };
    config.validate().context("the Raft settings are invalid")
}
