//! The state that all requests and background jobs of a directory node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::error::ApiResult;
use super::feed_watch::FeedWatch;
use super::health::clocks::PeerClocks;
use super::health::monitor::{HealthMonitor, ServerWatch};
use super::health::server_list::ServerListCache;
use super::metrics::gauges::{HealthGauges, MaintenanceGauges, StepDownCounters, WriteErrorGauges};
use super::metrics::requests::{RequestLabels, RequestMetrics};
use super::notifications::webhooks::Webhooks;
use super::placement::allocator::PlacementAllocator;
use super::repair::continuity::UptimeTracker;
use super::repair::progress::RepairProgress;
use super::repair::suspects::SuspectCopies;
use super::security::secrets::ClusterSecrets;
use super::service::logins::RecentTouches;
use super::service::logins::guesses::LoginThrottle;
use super::service::logins::oidc::OidcLogins;
use super::service::logins::passwords::PasswordHashPool;
use super::service::logins::secret_guesses::SecretKeyThrottle;
use super::service::logins::signups::SignupThrottle;
use super::service::request_budget::RequestMemoryBudget;
use super::service::shedding::LoadShedder;
use super::transfer::active_reads::ActiveReads;
use super::transfer::blob_ids::BlobIdGenerator;
use super::transfer::cache::BlobCache;
use ringmaster_client::blobs::BlobClient;
use ringmaster_config::{BaseUrl, DirectoryConfig, WriteRouting};
use ringmaster_consensus::ConsensusHandle;
use ringmaster_domain::health::RedundancyMeasurement;
use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::GracePeriods;
use ringmaster_domain::query::LifecycleTime;
use ringmaster_domain::rows::{LifecycleDay, Server};
use ringmaster_domain::{Command, NodeId, Outcome, Proposal, ServerId};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::secret::ClusterSecret;
use ringmaster_telemetry::{Counter, Gauge, Metrics};

/// The most join requests in flight. They are unauthenticated until their tokens are verified.
pub(crate) const MAX_CONCURRENT_JOINS: usize = 16;

/// The node, shared by all requests.
pub type SharedNode = Arc<DirectoryNode>;

/// The shared state of a directory node. Consensus, the file server clients and the state of background jobs are
/// private to this crate, so the APIs cannot use them.
pub struct DirectoryNode {
    pub(super) allocator: Arc<PlacementAllocator>,
    pub node_id: NodeId,
    pub(crate) secrets: Arc<ClusterSecrets>,
    pub clock: SharedClock,
    pub settings: DirectorySettings,
    /// The origins of web pages that may call WebDAV (`s3.cors_origins`).
    pub cors_origins: ringmaster_config::CorsOrigins,
    /// `http.public_url`.
    pub public_url: Option<BaseUrl>,
    /// Where clients reach this node's S3 API, if it has one.
    pub s3_url: Option<BaseUrl>,
    /// Whether the users' port has TLS.
    pub serves_tls: bool,
    pub(super) servers: Arc<ServerWatch>,
    pub(super) blobs: Arc<dyn BlobClient>,
    /// The file server client for background calls, which do not delay users' calls.
    pub(super) repair_blobs: Arc<dyn BlobClient>,
    /// The file server client for repairing extents that have at most one valid copy left. File servers set aside a
    /// share of their time for its calls, so that user traffic cannot starve these repairs.
    pub(super) last_copy_blobs: Arc<dyn BlobClient>,
    pub(super) blob_ids: BlobIdGenerator,
    pub(super) blob_cache: Arc<BlobCache>,
    pub(super) health_monitor: Arc<HealthMonitor>,
    /// Bounds the join requests in flight.
    pub joining: Semaphore,
    /// While set, this node refuses signups without an invitation or setup code. `ringmaster serve` sets it at startup,
    /// before it changes the policy to require invitations.
    pub(crate) open_signups_paused: std::sync::atomic::AtomicBool,
    /// Set while the first start of `serve` creates the admin, and any S3 access key and buckets that environment
    /// variables name.
    pub(crate) being_set_up: std::sync::atomic::AtomicBool,
    pub(super) metrics: Metrics,
    pub(super) counters: DirectoryCounters,
    pub(super) progress: Arc<RepairProgress>,
    /// The latest complete scan of the redundancy audit.
    pub(super) measurement: tokio::sync::watch::Sender<Option<Arc<RedundancyMeasurement>>>,
    pub(super) latest_servers: ServerListCache,
    pub(super) reads: ActiveReads,
    pub(super) suspect_copies: SuspectCopies,
    /// Why empty file servers could not be reported as drained, and when that was found.
    pub(super) recent_blockers: Mutex<BTreeMap<ServerId, (Instant, &'static str)>>,
    /// Bounds the concurrent verifications of stray copies, which an inventory found on a file server where the index
    /// does not list them.
    pub(super) adoptions: Arc<Semaphore>,
    pub(super) continuity: UptimeTracker,
    pub(super) clocks: PeerClocks,
    pub(super) handle: OnceLock<ConsensusHandle>,
    pub(super) passwords: PasswordHashPool,
    pub(super) login_throttle: LoginThrottle,
    pub(super) secret_throttle: SecretKeyThrottle,
    pub(super) signups: SignupThrottle,
    /// Logins through an identity provider, if one is configured.
    pub(super) oidc: Option<OidcLogins>,
    pub(super) touches: RecentTouches,
    pub request_budget: RequestMemoryBudget,
    pub shedding: LoadShedder,
    pub(super) feeds: Arc<FeedWatch>,
    pub(super) webhooks: Webhooks,
    /// Bounds concurrent exports of the index, because each pins a database snapshot.
    pub(super) index_streams: Arc<Semaphore>,
    pub(super) stopping: AtomicBool,
}

/// The configuration values that requests and background jobs use.
#[derive(Clone, Copy, Debug)]
pub struct DirectorySettings {
    pub write_routing: WriteRouting,
    pub max_file_bytes: u64,
    pub(crate) heartbeat: Duration,
    /// The interval between complete inventories of a file server.
    pub(crate) inventory: Duration,
    /// How long a file server may be silent before all nodes are asked about it.
    pub(crate) dead_after: Duration,
    /// How long repair waits for a down server to return.
    pub(crate) grace_periods: GracePeriods,
    /// The quantity that is balanced across file servers.
    pub(crate) balance_by: BalanceMetric,
    /// The percent of its capacity above which a file server is full.
    pub(crate) high_water: u64,
    pub(crate) replication: RepairPacing,
    pub(crate) lifecycle_day: LifecycleDay,
    pub(crate) max_retention_days: Option<u32>,
}

impl DirectorySettings {
    pub(super) fn of(config: &DirectoryConfig) -> Self {
        Self {
            write_routing: config.http.write_routing,
            max_file_bytes: config.limits.max_file_bytes,
            heartbeat: config.detection.heartbeat,
            inventory: config.garbage.inventory,
            dead_after: config.detection.dead_after,
            grace_periods: config.detection.patience(),
            balance_by: config.placement.by,
            high_water: config.placement.high_water,
            max_retention_days: config.s3.max_retention_days.map(u32::from),
            lifecycle_day: LifecycleDay {
                ms: u64::try_from(config.test.lifecycle_day.as_millis()).unwrap_or(u64::MAX).max(1),
            },
            replication: RepairPacing {
                interval: config.replication.interval,
                streams: config.replication.streams,
                server_bytes_per_second: config.replication.server_bandwidth.unwrap_or(DEFAULT_SERVER_BANDWIDTH),
                limits_idle_servers: config.replication.server_bandwidth.is_some(),
                bytes_per_second: config.replication.bandwidth,
            },
        }
    }
}

/// The default repair bandwidth, in bytes per second, of a file server that is serving users. An estimate: a fifth of a
/// hard disk's throughput.
const DEFAULT_SERVER_BANDWIDTH: u64 = 24 << 20;

/// The settings of the repair job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairPacing {
    pub(crate) interval: Duration,
    /// The most concurrent transfers of large extents per file server.
    pub(crate) streams: u32,
    /// The bandwidth limit of one file server.
    pub(crate) server_bytes_per_second: u64,
    /// Whether the per-server limit also applies to servers without user traffic.
    pub(crate) limits_idle_servers: bool,
    /// The bandwidth limit of the whole cluster.
    pub(crate) bytes_per_second: u64,
}

/// The node-wide metrics.
pub(crate) struct DirectoryCounters {
    pub(crate) requests: RequestMetrics,
    /// File bytes received from users.
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) failovers: Counter,
    pub(crate) orphans: Counter,
    pub(crate) adopted: Counter,
    pub(crate) damaged_copies: Counter,
    pub(crate) safe_mode: Gauge,
    pub(crate) health: HealthGauges,
    pub(crate) maintenance: MaintenanceGauges,
    pub(crate) write_errors: WriteErrorGauges,
    pub(crate) step_downs: StepDownCounters,
}

impl DirectoryCounters {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            requests: RequestMetrics::new(metrics),
            received: metrics.counter("ringmaster_received_bytes_total", "File bytes received from users"),
            sent: metrics.counter("ringmaster_sent_bytes_total", "File bytes requested by users"),
            failovers: metrics.counter("ringmaster_read_fallovers_total", "Reads that failed over to another copy"),
            orphans: metrics.counter(
                "ringmaster_inventory_orphans_total",
                "Unreferenced copies that this node found on file servers and marked as garbage",
            ),
            adopted: metrics.counter(
                "ringmaster_inventory_adopted_total",
                "Copies that an inventory found and that this node added to a file with too few good copies",
            ),
            safe_mode: metrics.gauge("ringmaster_safe_mode", "1 while safe mode is on and no stored copy is deleted"),
            damaged_copies: metrics
                .counter("ringmaster_damaged_copies_total", "Copies that this node has reported as damaged or missing"),
            health: HealthGauges::new(metrics),
            maintenance: MaintenanceGauges::new(metrics),
            write_errors: WriteErrorGauges::new(metrics),
            step_downs: StepDownCounters::new(metrics),
        }
    }
}

impl DirectoryNode {
    /// The consensus handle, which is set before the first request is accepted.
    pub(super) fn handle(&self) -> &ConsensusHandle {
        self.handle.get().expect("consensus is started before requests are accepted")
    }

    /// The cluster's schema, as far as this node has applied the log.
    pub fn schema(&self) -> ringmaster_domain::Schema {
        self.handle().schema()
    }

    /// The key from which users' credentials derive. It is valid only after `ClusterSecrets::require_data_key`
    /// succeeds.
    pub fn data_key(&self) -> ClusterSecret {
        self.secrets.data_key()
    }

    /// Proposes a change and waits for its outcome. A rejection becomes the client's error.
    pub(super) async fn propose(&self, proposal: Proposal) -> ApiResult<Outcome> {
        Ok(self.handle().propose(proposal).await??)
    }

    /// Proposes a command without an idempotency key. The command must be safe to repeat.
    pub(super) async fn command(&self, command: Command) -> ApiResult<()> {
        self.propose(Proposal::new(command)).await.map(drop)
    }

    /// This node's client URL, as recorded in the membership.
    pub fn url(&self) -> Option<String> {
        self.handle().url_of(self.node_id)
    }

    /// The client URLs of all members.
    pub fn member_urls(&self) -> Vec<String> {
        self.handle().status().members.into_iter().map(|member| member.url).collect()
    }

    /// The leader's client URL, if the leader is another node.
    pub fn remote_leader_url(&self) -> Option<String> {
        let leader = self.handle().leader().filter(|leader| *leader != self.handle().node_id())?;
        self.handle().url_of(leader)
    }

    /// The subset of `servers` that does not respond to this node.
    pub(crate) fn suspects(&self, servers: &[Server]) -> BTreeSet<ServerId> {
        servers.iter().map(|server| server.server_id).filter(|id| self.servers.is_suspect(*id)).collect()
    }

    /// `latency` is the time until the response headers.
    pub fn count_request(&self, labels: RequestLabels, status: u16, latency: Duration) {
        self.counters.requests.count(labels, status, latency);
    }

    /// The time by which lifecycle rules are evaluated. On a follower it is an estimate.
    pub(crate) fn lifecycle_time(&self) -> LifecycleTime {
        let now = self.handle().estimated_time().unwrap_or_else(|| self.handle().cluster_time());
        LifecycleTime {
            now,
            wall: ringmaster_domain::WallTime(self.clock.agreed_ms()),
            day: self.settings.lifecycle_day,
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.feeds.stopping.cancel();
    }
}
