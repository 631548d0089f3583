//! Starts a node from its data directory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use anyhow::{Context, ensure};
use openraft::errors::{InitializeError, RaftError};
use openraft::{Config, Raft, SnapshotPolicy};
use tokio::sync::{mpsc, watch};

use super::super::apply::StateMachine;
use super::super::damage;
use super::super::deferral::Deferral;
use super::super::environment::Environment;
use super::super::formation::{Formed, Forming, Identity, OwnIdentity, PAUSE, Survey};
use super::super::machine::Machine;
use super::super::options::{Settings, Setup, Tuning};
use super::super::role_changes;
use super::super::snapshot::Pieces;
use super::super::status::{PeerService, Role, Status};
use super::super::stopper::Stopper;
use super::super::storage::{self, Opening};
use super::super::tasks::Tasks;
use super::super::transport::client::HttpPeers;
use super::super::transport::{
    AddressBook, Introduction, KnownCluster, Network, Pacing, SNAPSHOT_FILES_AT_ONCE, server,
};
use super::super::types::PeerNode;
use super::changes::MembershipChanges;
use super::introductions::Introductions;
use super::journal::Journal;
use super::leaders::LeaderView;
use super::node::{Board, Node};
use super::peer_status::Words;
use super::read_rounds::{ReadRounds, ReadWaiter};
use super::rebuild::RebuildGate;
use super::serve::Gate;
use super::submission::{Submission, Submissions};
use super::{Handle, RaftNode, batches, gossip, leadership, read, rollback};
use ringmaster_domain::{ClusterId, Schema};
use ringmaster_telemetry::{Histogram, exponential_buckets};

/// How often a node that waits for others says so in its log.
const REMIND: Duration = Duration::from_secs(10);

/// The receiving ends of the node's queues, for its tasks.
struct Queues {
    proposals: mpsc::Receiver<Submission>,
    reads: mpsc::Receiver<ReadWaiter>,
}

/// Opens the stores and starts the node. Returns before the cluster has formed.
///
/// # Errors
/// When the settings are invalid, or the stores cannot be opened.
pub(crate) async fn start(
    setup: Setup,
    service: Arc<dyn PeerService>,
    machine: Arc<dyn Machine>,
) -> anyhow::Result<Handle> {
    let Setup { node_id, url, peer_url, cluster_name, members, join, tuning, .. } = setup;
    let Setup { data_dir, peer_listener, credentials, others: member_calls, clock, .. } = setup;
    let mut settings = Settings { node_id, url, peer_url, cluster_name, members, join, tuning };
    check(&settings)?;
    settings.members.sort_by_key(|member| member.id);
    let others = settings.members.iter().filter(|member| member.id != settings.node_id);
    let listed = others.map(|member| (member.id, member.peer.clone())).collect();
    let cluster = KnownCluster::default();
    let peers = AddressBook::new(Arc::new(HttpPeers::new(node_id, &credentials, cluster.clone())), listed);
    let environment = Environment { clock, tasks: Tasks::start()?, peers: Arc::new(peers), cluster };
    let stopper = Stopper::new();
    let (opened, settings) = {
        let (machine, stopper, tasks) = (Arc::clone(&machine), stopper.clone(), environment.tasks.clone());
        let open = move || {
            let opened = storage::open(&data_dir, Opening { settings: &settings, machine: &*machine, stopper, tasks })?;
            Ok::<_, anyhow::Error>((opened, settings))
        };
        let opened = environment.tasks.blocking(open).await.context("cannot open the data directory")?;
        opened.map_err(|error| anyhow::anyhow!(damage::with_remedy(format!("{error:#}"))))?
    };
    let (submissions, proposals) = Submissions::new();
    let (reads, waiting) = ReadRounds::new();
    let log = opened.storage.log.clone();
    let node = Arc::new(Node {
        leaders: LeaderView::new(settings.node_id, &settings.tuning),
        board: Board {
            status: watch::Sender::new(first_status(&settings, &opened.identity)),
            recovered: AtomicBool::new(false),
            moving: AtomicBool::new(false),
            disk_free: Arc::default(),
            disk_floor: AtomicU64::new(0),
            full: AtomicBool::new(false),
            full_changes: AtomicU64::new(0),
            batches: Histogram::new(exponential_buckets(1.0, 2.0, 9)),
        },
        identity: OwnIdentity::new(opened.identity, environment.cluster.clone(), opened.home),
        settings,
        process: u64::from_be_bytes(environment.clock.random()),
        environment,
        stopper,
        machine,
        service,
        raft: OnceLock::new(),
        submissions,
        reads,
        changes: MembershipChanges::default(),
        words: Words::default(),
        comparison: Default::default(),
        journal: Journal::default(),
        addresses: Arc::default(),
        pacing: Arc::new(Pacing::new(move || log.committed())),
        distances: Arc::default(),
        introductions: Introductions::at(opened.storage.held()),
        storage: opened.storage,
    });
    let task = Arc::clone(&node);
    node.environment.tasks.spawn(async move {
        let result = async {
            let inbound = Arc::new(RebuildGate { node: Arc::clone(&task), next: Gate(Arc::clone(&task)) });
            let port = (peer_listener, task.settings.tuning.gate.clone());
            server::start(port, credentials, node_id, inbound, member_calls)?;
            run(Arc::clone(&task), Queues { proposals, reads: waiting }).await
        };
        if let Err(error) = result.await {
            task.stopper.stop(damage::with_remedy(format!("{error:#}")));
        }
    });
    Ok(Handle::new(node))
}

fn check(settings: &Settings) -> anyhow::Result<()> {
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

fn first_status(settings: &Settings, identity: &Identity) -> Status {
    Status {
        node_id: settings.node_id,
        cluster_id: identity.cluster.as_ref().map(|formed| formed.id),
        cluster_name: settings.cluster_name.clone(),
        term: 0,
        schema: Schema::FIRST,
        leader: None,
        role: Role::Learner,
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
async fn run(node: Arc<Node>, queues: Queues) -> anyhow::Result<()> {
    let forming = Forming {
        node_id: node.id(),
        cluster_name: node.settings.cluster_name.clone(),
        members: node.settings.members.clone(),
        peers: Arc::clone(&node.environment.peers),
    };
    // Publish a status first, because formation may take a long time.
    super::free_space::measure(&node);
    node.publish_status();
    wait_for_cluster(&node, &forming).await?;
    // The node must not vote or acknowledge anything before this check.
    if !rollback::may_take_part(&node).await {
        return Ok(());
    }
    let raft = loop {
        node.wait_for_state().await?;
        // Raft first applies the committed entries. If a damaged block stops that, it starts again from a rebuilt state.
        let db = node.storage.state.db();
        let blocked = async {
            while !db.is_damaged() {
                tokio::time::sleep(PAUSE).await;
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
    if forming.is_first() && !node.settings.join && node.storage.log.is_pristine() {
        begin(&node, &forming, &raft).await?;
    }
    say(&node, None);
    let tasks = node.environment.tasks.clone();
    let (changes, filter_task) = role_changes::filter(raft.server_metrics());
    tasks.spawn(filter_task);
    let (watcher, watched, watched_changes) = (Arc::clone(&node), raft.clone(), changes.clone());
    tasks.spawn_watchdog(async move { watcher.leaders.keep(&watched, watched_changes).await });
    tasks.spawn(leadership::keep(Arc::clone(&node), raft.clone()));
    tasks.spawn(batches::submit_all(Arc::clone(&node), raft.clone(), queues.proposals));
    tasks.spawn(read::run_rounds(Arc::clone(&node), raft.clone(), queues.reads));
    gossip::run(node, raft, changes).await;
    Ok(())
}

/// Returns when this node has a cluster id. The first member generates it; the others receive it.
async fn wait_for_cluster(node: &Arc<Node>, forming: &Forming) -> anyhow::Result<()> {
    let mut reminded: Option<tokio::time::Instant> = None;
    while node.identity.cluster_id().is_none() {
        let asked = forming.ask_all().await;
        if node.identity.cluster_id().is_some() {
            break; // The first member has told it in the meantime: the answers are of a moment that is over.
        }
        let reason = match asked? {
            Survey::AllEmpty(common) if forming.is_first() && !node.settings.join => {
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
                            let formed = Formed { id, members: saver.settings.members.clone() };
                            let promised = common.min(saver.machine.newest());
                            Ok(Identity { cluster: Some(formed), promised, ..identity.clone() })
                        }
                    })
                };
                let saved = node.environment.tasks.blocking(save).await.context("cannot write the node identity")?;
                saved.map_err(anyhow::Error::msg)?;
                break;
            }
            _ if node.settings.join => "waiting to be added: run `ringmaster cluster add` on a running node".to_owned(),
            Survey::AllEmpty(_) => "the first member to form the cluster".to_owned(),
            Survey::Wait(reason) => reason,
        };
        if reminded.is_none_or(|at| at.elapsed() > REMIND) {
            tracing::info!(node = %node.id(), "waiting to form the cluster: {reason}");
            reminded = Some(tokio::time::Instant::now());
        }
        say(node, Some(reason));
        tokio::time::sleep(PAUSE).await;
    }
    Ok(())
}

/// Sends the cluster id to all members, and then initializes Raft. Safe to repeat after a crash.
async fn begin(node: &Arc<Node>, forming: &Forming, raft: &RaftNode) -> anyhow::Result<()> {
    let id = node.identity.cluster_id().context("the cluster id has not been stored")?;
    loop {
        let missing = forming.tell_all(id, node.identity.get().promised).await;
        if missing.is_empty() {
            break;
        }
        say(node, Some(missing.join("; ")));
        tokio::time::sleep(PAUSE).await;
    }
    let members: BTreeMap<u64, PeerNode> = node
        .settings
        .members
        .iter()
        .map(|member| (member.id.0, PeerNode { url: member.url.clone(), peer: member.peer.clone() }))
        .collect();
    match raft.initialize(members).await {
        Ok(()) | Err(RaftError::APIError(InitializeError::NotAllowed(_))) => {
            tracing::info!(cluster = %id, "the cluster has formed");
            Ok(())
        }
        Err(error) => Err(error).context("cannot form the cluster"),
    }
}

fn say(node: &Node, waiting_for: Option<String>) {
    node.leaders.set_waiting_for(waiting_for);
    node.publish_status();
}

async fn open_raft(node: &Arc<Node>) -> anyhow::Result<RaftNode> {
    let config = config(&node.settings.tuning, &node.settings.cluster_name)?;
    let network = Network {
        peers: Arc::clone(&node.environment.peers),
        addresses: Arc::clone(&node.addresses),
        introduction: introduction(node),
        guard: Arc::<Node>::downgrade(node),
        tasks: node.environment.tasks.clone(),
        sending: node.storage.sending.clone(),
        recollections: Arc::clone(&node.storage.recollections),
        snapshot_pieces: Pieces { bytes: node.settings.tuning.snapshot_chunk_bytes, at_once: SNAPSHOT_FILES_AT_ONCE },
        turns: Arc::default(),
        pacing: Arc::clone(&node.pacing),
        distances: Arc::clone(&node.distances),
        log: node.storage.log.clone(),
    };
    let machine = StateMachine {
        node_id: node.id().0,
        log: node.storage.log.clone(),
        last_at_start: node.storage.log.last_index(),
        store: Arc::clone(&node.storage.state),
        machine: Arc::clone(&node.machine),
        snapshots: Arc::clone(&node.storage.snapshots),
        max_batch_entries: node.settings.tuning.max_batch_entries,
        max_batch_bytes: node.settings.tuning.max_batch_bytes,
        apply_here_bytes: node.settings.tuning.apply_here_bytes,
        backoff: Default::default(),
        deferral: Deferral::new(
            node.storage.sending.clone(),
            node.storage.log.appended(),
            Arc::clone(&node.board.disk_free),
        ),
        commits: Arc::clone(&node.storage.commits),
        stopper: node.stopper.clone(),
        tasks: node.environment.tasks.clone(),
    };
    let raft = Raft::new(node.id().0, Arc::new(config), network, node.storage.log.clone(), machine).await;
    raft.with_context(|| format!("cannot start consensus on {}", node.identity.path().display()))
}

/// Returns the transport's weak reference to the node, for rollback checks.
fn introduction(node: &Arc<Node>) -> Weak<dyn Introduction> {
    let node: Arc<dyn Introduction> = Arc::clone(node) as _;
    Arc::downgrade(&node)
}

fn config(tuning: &Tuning, cluster_name: &str) -> anyhow::Result<Config> {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let config = Config {
        cluster_name: cluster_name.to_owned(),
        heartbeat_interval: ms(tuning.heartbeat),
        // openraft waits for the leader's lease, which equals its maximum timeout, and then for an election timeout.
        // Halving both gives the configured total.
        election_timeout_min: ms(tuning.election_min / 2),
        election_timeout_max: ms(tuning.election_max / 2),
        enable_pre_vote: Some(true),
        // A leader without a quorum periodically pauses its heartbeats, so that followers that still receive them start
        // an election. A one-way partition would otherwise keep a useless leader in place.
        quorum_loss_probe_interval: Some(ms(tuning.election_max) * 2),
        // By default a restarted leader campaigns at once and without a pre-vote, which would depose its successor.
        enable_leader_restore: Some(false),
        // Safety depends on this setting. A follower that has lost entries has also lost votes, so it must stop (`rollback.rs`).
        allow_log_reversion: Some(false),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(tuning.snapshot_after),
        // See `log/retention.rs`.
        max_in_snapshot_log_to_keep: u64::MAX,
        // `transport/pipeline.rs` asks for an entry as soon as the log has it.
        broadcast_submitted_on_append: Some(true),
        api_channel_size: Some(4096),
        // The default starts at 200 ms, which a restarted follower would wait before it is served.
        backoff: Some("50ms 100ms 200ms ...500ms".into()),
        ..Config::default()
    };
    config.validate().context("the Raft settings are invalid")
}
