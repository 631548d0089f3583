//! A directory node above consensus: the operations behind every API, the data path between users and file servers, and
//! the leader's background jobs.
//!
//! This crate knows no user-facing protocol; HTTP, S3 and WebDAV are in `ringmaster-api`. The replicated state is the
//! only source of truth and changes only through proposals. Whatever a node keeps in memory (heartbeats, uploads in
//! flight) may be lost at any time; at worst, new data is then spread less evenly over the file servers.
//!
//! Start with [`start`], then [`service`].
//!
//! | module | responsibility |
//! |---|---|
//! | `service` | the operations that the APIs call: files, accounts, administration, status |
//! | `transfer` | streaming file contents to and from file servers |
//! | `placement` | choosing file servers for new data |
//! | `repair` | the leader's jobs: restoring copies, rebalancing, garbage collection, expiry, lifecycle rules |
//! | `notifications`, `feed_watch` | delivery of bucket notifications; waiting for the change feed |
//! | `health` | failure detection for file servers, the redundancy audit, and clock comparison between nodes |
//! | `membership` | calls from file servers, other nodes and operators |
//! | `security` | the cluster secret, certificates, the setup code |
//! | `metrics` | Prometheus metrics |
//! | `node` | the state that all of these share |
//! | `simulation`, `hooks` | the entry points of the simulator, and its hooks in the other modules |

pub mod error;
mod feed_watch;
mod health;
mod hooks;
pub mod membership;
pub mod metrics;
pub mod node;
mod notifications;
pub mod placement;
mod repair;
mod security;
pub mod service;
#[doc(hidden)]
pub mod simulation;
mod task_set;
pub mod transfer;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use axum::Router;
use futures_util::future::BoxFuture;
use hyper_util::service::TowerToHyperService;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use health::clocks::PeerClocks;
use health::monitor::{FileServerProber, HealthMonitor, ServerWatch};
use health::server_list::ServerListCache;
use membership::MembersPort;
use membership::peer_router::{PeerRouter, PeerRouterService};
use metrics::endpoint::MetricsEndpoint;
use node::{DirectoryCounters, DirectoryNode, DirectorySettings, SharedNode};
use placement::allocator::PlacementAllocator;
use repair::progress::RepairProgress;
use repair::suspects::SuspectCopies;
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_config::DirectoryConfig;
use ringmaster_consensus::{ConsensusHandle, ConsensusTuning, LogRetention};
use ringmaster_listener::monitoring::MonitoringListener;
use ringmaster_listener::{
    ConnectionLimiter, ListenSocket, ListenerLimits, ListenerPurpose, ListenerTls, TrustedProxies,
};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task;
use ringmaster_protocol::generation::GenerationStamp;
use ringmaster_telemetry::Metrics;
pub use security::reload::ReloadHandle;
use security::secrets::ClusterSecrets;
use security::users_certificate::UsersCertificate;
use service::logins::RecentTouches;
use service::logins::guesses::LoginThrottle;
use service::logins::oidc::OidcLogins;
use service::logins::passwords::PasswordHashPool;
use service::logins::secret_guesses::SecretKeyThrottle;
use service::logins::signups::SignupThrottle;
use service::request_budget::RequestMemoryBudget;
use service::shedding::LoadShedder;
use transfer::active_reads::ActiveReads;
use transfer::cache::BlobCache;

/// How long a stopping node waits for transfers in flight.
const DRAIN_DEADLINE: Duration = Duration::from_secs(20);

/// The longest time that a restarting node keeps its port closed while it catches up. Early requests would hang in the
/// queue, whereas refused clients try another node at once.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);
const CATCH_UP_POLL: Duration = Duration::from_millis(10);
/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// The startup options of a directory node. The caller binds the sockets, so that a port in use is reported before the
/// disk is touched. The client socket must not be listening yet.
#[derive(Debug)]
pub struct DirectoryOptions {
    pub config: DirectoryConfig,
    pub clock: SharedClock,
    pub socket: tokio::net::TcpSocket,
    /// The socket of the S3 API.
    pub s3: Option<tokio::net::TcpSocket>,
    pub peer_listener: std::net::TcpListener,
    pub monitoring: MonitoringListener,
    pub doors: ApiRouters,
}

/// Constructors of the routers that serve a node's ports.
pub struct ApiRouters {
    #[doc(hidden)]
    pub users: fn(SharedNode) -> Router,
    /// Serves `s3.listen`.
    #[doc(hidden)]
    pub s3: fn(SharedNode, ringmaster_config::S3Section) -> Router,
    /// Serves the requests at `node.peer_listen` that consensus does not handle.
    #[doc(hidden)]
    pub members: fn(SharedNode) -> Router,
}

impl std::fmt::Debug for ApiRouters {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ApiRouters")
    }
}

/// A running directory node.
pub struct DirectoryServer {
    handle: ConsensusHandle,
    node: SharedNode,
    address: SocketAddr,
    close: CancellationToken,
    /// The listener task of each client port.
    servers: Vec<JoinHandle<()>>,
    /// The loops that run for the lifetime of the node.
    loops: Vec<JoinHandle<()>>,
    peer_router: Arc<PeerRouter>,
    monitoring: Option<MetricsEndpoint>,
    users_certificate: Option<UsersCertificate>,
}

/// The ports of a node, real or simulated.
struct NodePorts {
    users: ClosedPort,
    s3: Option<ClosedPort>,
    peers: ListenSocket,
    monitoring: Option<MonitoringListener>,
}

/// A port for clients, which refuses connections until the node can serve.
enum ClosedPort {
    Tcp(tokio::net::TcpSocket),
    Simulated(u16),
}

impl ClosedPort {
    fn listen(self) -> std::io::Result<ListenSocket> {
        match self {
            Self::Tcp(socket) => socket.listen(BACKLOG).map(ListenSocket::from),
            Self::Simulated(port) => ListenSocket::simulated(port),
        }
    }
}

/// Starts a directory node. It returns when the node listens, which is before the cluster has a leader.
///
/// # Errors
/// When the data directory is in use, damaged, or of another node, cluster or role. The message says what to do.
pub async fn start(options: DirectoryOptions) -> anyhow::Result<DirectoryServer> {
    let DirectoryOptions { config, clock, socket, s3, peer_listener, monitoring, doors } = options;
    let ports = NodePorts {
        users: ClosedPort::Tcp(socket),
        s3: s3.map(ClosedPort::Tcp),
        peers: ListenSocket::from_std(peer_listener).context("cannot listen")?,
        monitoring: Some(monitoring),
    };
    start_on(ports, config, clock, doors).await
}

/// Boxed, because every crate that awaits an `async fn` compiles its body.
#[inline(never)]
fn start_on(
    ports: NodePorts,
    config: DirectoryConfig,
    clock: SharedClock,
    routers: ApiRouters,
) -> BoxFuture<'static, anyhow::Result<DirectoryServer>> {
    Box::pin(launch(ports, config, clock, routers))
}

async fn launch(
    ports: NodePorts,
    config: DirectoryConfig,
    clock: SharedClock,
    routers: ApiRouters,
) -> anyhow::Result<DirectoryServer> {
    let servers = Arc::new(ServerWatch::new(config.detection.heartbeat));
    let secrets = Arc::new(ClusterSecrets::open(&config.cluster.secret_file, config.node.node_id(), clock.clone())?);
    let health_monitor =
        Arc::new(HealthMonitor::new(servers.clone(), FileServerProber::new(secrets.credentials.clone())));
    let allocator = Arc::new(PlacementAllocator::new(servers.clone(), config.placement.by, clock.clone()));
    let metrics = Metrics::new();
    let users_certificate = config.tls().map(|(certificate, key)| {
        UsersCertificate::start(certificate.to_owned(), key.to_owned(), clock.clone(), &metrics)
    });
    let users_certificate = users_certificate.transpose()?;
    let tls = users_certificate.as_ref().map(|certificate| ListenerTls::users(certificate.handshake()));
    let webhooks = notifications::webhooks::Webhooks::new(&config.s3.webhooks, &metrics)?;
    let progress = Arc::new(RepairProgress::new(&metrics));
    let reads = ActiveReads::default();
    let activity = (progress.clone(), reads.clone());
    let peer_router =
        PeerRouter::new(allocator.clone(), health_monitor.clone(), activity, (clock.clone(), secrets.clone()));
    let peer_router = Arc::new(peer_router);
    let connections = metrics::endpoint::connection_counts(&metrics);
    // The configured connection limits apply only to users; peers get the defaults.
    let peers = ConnectionLimiter::new("peers", ListenerLimits::default(), connections.clone());
    let proxies = TrustedProxies::new(&config.trusted_proxies);
    let gate = ConnectionLimiter::behind(
        proxies,
        "users",
        ListenerLimits::new(ListenerPurpose::Users, &config.connections),
        connections.clone(),
    );
    let members = Arc::new(MembersPort::new());
    let consensus = consensus_setup(&config, &secrets, (&clock, members.clone()), ports.peers, peers);
    let handle = ConsensusHandle::start_on(consensus, Arc::new(PeerRouterService(peer_router.clone()))).await?;
    peer_router.open(handle.clone());

    metrics::consensus::observe(&metrics, &handle);
    metrics::gauges::observe_replicas(&metrics, &handle);
    let cluster_id = {
        let handle = handle.clone();
        move || handle.cluster_id()
    };
    let signer = {
        let secrets = secrets.clone();
        Arc::new(move || secrets.capability_key())
    };
    let blobs = HttpBlobs::new(secrets.credentials.clone(), Some(signer), cluster_id, clock.clone());
    let known = handle.known_cluster();
    health_monitor.prober.set_origin(known.clone(), config.node.peer_advertise().as_str().to_owned());
    let blobs = blobs.with_generation(move || GenerationStamp::new(known.get(), known.generation()));
    let node = Arc::new(DirectoryNode {
        allocator,
        node_id: config.node.node_id(),
        repair_blobs: Arc::new(blobs.in_background()),
        last_copy_blobs: Arc::new(blobs.for_last_copies()),
        blobs: Arc::new(blobs),
        blob_ids: transfer::blob_ids::BlobIdGenerator::default(),
        oidc: OidcLogins::new(&config, clock.clone())?,
        secrets,
        clock,
        settings: DirectorySettings::of(&config),
        cors_origins: config.s3.cors_origins.clone(),
        public_url: config.http.public_url.clone(),
        s3_url: config.s3_url(),
        serves_tls: tls.is_some(),
        servers,
        health_monitor: health_monitor.clone(),
        blob_cache: Arc::new(BlobCache::new(config.storage.file_cache, &metrics)),
        joining: tokio::sync::Semaphore::new(node::MAX_CONCURRENT_JOINS),
        open_signups_paused: false.into(),
        being_set_up: false.into(),
        counters: DirectoryCounters::new(&metrics),
        progress,
        measurement: watch::Sender::new(None),
        latest_servers: ServerListCache::default(),
        reads,
        suspect_copies: SuspectCopies::new(),
        recent_blockers: parking_lot::Mutex::default(),
        continuity: repair::continuity::UptimeTracker::default(),
        adoptions: Arc::new(tokio::sync::Semaphore::new(repair::adoption::MAX_CONCURRENT_ADOPTIONS)),
        clocks: PeerClocks::default(),
        passwords: PasswordHashPool::start(&metrics)?,
        secret_throttle: SecretKeyThrottle::new(config.logins.address_failures),
        login_throttle: LoginThrottle::new(config.logins.clone(), &metrics),
        signups: SignupThrottle::new(config.logins.address_signups),
        touches: RecentTouches::default(),
        request_budget: RequestMemoryBudget::new(config.connections.unfinished, &metrics),
        shedding: LoadShedder::new(&config.shedding, &metrics),
        feeds: Arc::new(feed_watch::FeedWatch::new(&metrics)),
        webhooks,
        metrics,
        handle: OnceLock::from(handle.clone()),
        index_streams: Arc::new(tokio::sync::Semaphore::new(2)),
        stopping: false.into(),
    });

    members.open((routers.members)(node.clone()));
    let monitoring = ports.monitoring.map(|monitoring| MetricsEndpoint::start(monitoring, connections, &node));
    tokio::join!(wait_for_catch_up(&handle), membership::generation::compare(&node));
    health::timekeeping::sync_at_startup(&node).await;
    security::rotation::load_at_startup(&node).await;
    repair::rewind::check_at_startup(&node).await;
    let (mut servers, close) = (Vec::new(), CancellationToken::new());
    let mut open = |port: ClosedPort, router: Router| -> anyhow::Result<SocketAddr> {
        let socket = port.listen().context("cannot listen")?;
        let address = socket.local_addr()?;
        let service = TowerToHyperService::new(router);
        let serving =
            ringmaster_listener::serve_on(socket, gate.clone(), tls.clone(), service, close.clone(), DRAIN_DEADLINE);
        servers.push(task::spawn(serving));
        Ok(address)
    };
    let address = open(ports.users, (routers.users)(node.clone()))?;
    if let Some(port) = ports.s3 {
        let address = open(port, (routers.s3)(node.clone(), config.s3.clone()))?;
        tracing::info!(%address, "S3 API is listening");
    }
    tracing::info!(node_id = %node.node_id, %address, "directory node is listening");
    let loops = start_loops(&node, health_monitor);
    Ok(DirectoryServer { handle, node, address, close, servers, loops, peer_router, monitoring, users_certificate })
}

fn start_loops(node: &SharedNode, health_monitor: Arc<HealthMonitor>) -> Vec<JoinHandle<()>> {
    vec![
        task::spawn(run_critical("the leader loop", node.clone(), repair::leader::run(node.clone()))),
        task::spawn(run_critical("the expiry task", node.clone(), repair::expiry::run(node.clone()))),
        task::spawn(run_critical("the lifecycle task", node.clone(), repair::lifecycle::run(node.clone()))),
        task::spawn(run_critical(
            "the failure detector",
            node.clone(),
            health::detection::run(node.clone(), health_monitor),
        )),
        task::spawn(run_critical("the redundancy audit", node.clone(), health::audit::run(node.clone()))),
        task::spawn(run_critical(
            "the clock synchronization task",
            node.clone(),
            health::timekeeping::run(node.clone()),
        )),
        task::spawn(run_critical("the secret rotation task", node.clone(), security::rotation::run(node.clone()))),
        task::spawn(run_critical(
            "the change feed watcher",
            node.clone(),
            node.feeds.clone().run(node.handle().clone()),
        )),
        task::spawn(run_critical("the notification task", node.clone(), notifications::leader::run(node.clone()))),
        task::spawn(security::setup_code::log_if_needed(node.clone())),
        task::spawn(security::audit_head::run(node.clone())),
        task::spawn(membership::generation::watch(node.clone())),
    ]
}

/// Waits until a node of a cluster that has formed before can serve, or for `CATCH_UP_LIMIT`.
async fn wait_for_catch_up(handle: &ConsensusHandle) {
    let stopped = handle.stopped();
    let is_catching_up =
        || handle.status().cluster_id.is_some() && !handle.status().ready && stopped.borrow().is_none();
    let wait = async {
        while is_catching_up() {
            tokio::time::sleep(CATCH_UP_POLL).await;
        }
    };
    // A node without a quorum starts listening anyway, and reports that in its responses.
    let _ = tokio::time::timeout(CATCH_UP_LIMIT, wait).await;
}

impl DirectoryServer {
    /// The address of the users' port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The node's consensus handle.
    pub fn handle(&self) -> &ConsensusHandle {
        &self.handle
    }

    /// Returns a handle that reloads the cluster secret and the user-facing certificate immediately.
    pub fn reload(&self) -> ReloadHandle {
        let certificate = self.users_certificate.as_ref().map(UsersCertificate::reload);
        ReloadHandle { secrets: self.node.secrets.clone(), certificate }
    }

    /// Receives the reason if the node has to stop on its own.
    pub fn stopped(&self) -> watch::Receiver<Option<String>> {
        self.handle.stopped()
    }

    /// Reports not ready, transfers leadership, finishes transfers in flight, and then stops. This order lets clients
    /// find another node while this one still responds.
    pub async fn shutdown(self) {
        self.node.stop();
        if let Err(error) = self.handle.transfer_leadership().await {
            tracing::warn!(%error, "the leadership transfer failed: the other nodes will elect a leader");
        }
        self.close.cancel();
        for server in self.servers {
            if let Err(error) = server.await {
                tracing::error!(%error, "the request listener stopped unexpectedly: this is a bug");
            }
        }
        self.loops.iter().for_each(JoinHandle::abort);
        self.peer_router.close();
        self.handle.shutdown().await;
        drop(self.monitoring);
    }

    /// Ends all tasks at once, as a crash would: for tests.
    pub async fn abort(self) {
        self.servers.iter().chain(&self.loops).for_each(JoinHandle::abort);
        self.peer_router.close();
        drop(self.monitoring);
        self.handle.shutdown().await;
    }
}

/// Runs a loop that a leader cannot work without. If the loop returns or panics, the node stops so that another node
/// takes over. A loop that returns during shutdown does not stop the node, because transfers in flight still need it.
async fn run_critical(name: &'static str, node: SharedNode, run: impl Future<Output = ()> + Send + 'static) {
    struct StopNodeGuard(&'static str, SharedNode, bool);
    impl Drop for StopNodeGuard {
        fn drop(&mut self) {
            // A loop that is aborted at shutdown is dropped with the flag unset.
            if self.2 || std::thread::panicking() {
                self.1
                    .handle()
                    .stop(format!("{} stopped unexpectedly: this is a bug, see the log for details", self.0));
            }
        }
    }
    let mut guard = StopNodeGuard(name, node, false);
    run.await;
    guard.2 = !guard.1.is_stopping();
}

fn consensus_setup(
    config: &DirectoryConfig,
    secrets: &ClusterSecrets,
    (clock, others): (&SharedClock, Arc<MembersPort>),
    peer_listener: ListenSocket,
    gate: ConnectionLimiter,
) -> ringmaster_consensus::ConsensusSetup {
    let member = |member: &ringmaster_config::InitialMember| ringmaster_consensus::ClusterMember {
        id: ringmaster_domain::NodeId(member.id),
        url: member.url.as_str().to_owned(),
        peer: member.peer.as_str().to_owned(),
    };
    ringmaster_consensus::ConsensusSetup {
        node_id: config.node.node_id(),
        data_dir: config.node.data_dir.clone(),
        peer_listener,
        url: config.node.advertise().as_str().to_owned(),
        peer_url: config.node.peer_advertise().as_str().to_owned(),
        cluster_name: config.cluster.name.clone(),
        members: config.cluster.members.iter().map(member).collect(),
        join: config.cluster.join,
        credentials: secrets.credentials.clone(),
        others: Some(others),
        policy: config.bootstrap_policy(),
        clock: clock.clone(),
        tuning: ConsensusTuning {
            heartbeat: config.raft.heartbeat,
            election_min: config.raft.election_min,
            election_max: config.raft.election_max,
            snapshot_after: config.raft.snapshot_after,
            snapshot_after_bytes: config.raft.snapshot_after_bytes,
            keep_log: LogRetention { bytes: config.raft.keep_log, time: config.raft.keep_log_for },
            snapshot_chunk_bytes: usize::try_from(config.raft.snapshot_piece).unwrap_or(usize::MAX),
            cache_bytes: config.storage.cache,
            disk_reserve: config.storage.reserve,
            gate,
            sync_delay: Some(config.raft.sync_delay).filter(|delay| !delay.is_zero()),
            ..ConsensusTuning::default()
        },
    }
}
