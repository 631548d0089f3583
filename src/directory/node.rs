//! What every request to a directory node has in hand.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::sync::Semaphore;

use super::allocator::Allocator;
use super::answered::{Answered, Asked};
use super::blob_ids::BlobIds;
use super::clocks::Clocks;
use super::doubts::Doubts;
use super::error::ApiResult;
use super::gauges::{RefusalGauges, StepDowns, UpkeepGauges};
use super::latest_servers::LatestServers;
use super::logins::Touches;
use super::logins::by_issuer::ByIssuer;
use super::logins::guesses::Guesses;
use super::logins::passwords::Passwords;
use super::logins::signups::Signups;
use super::lookout::{Lookout, ServerWatch};
use super::progress::Progress;
use super::reads::Reads;
use super::secrets::Secrets;
use super::shedding::Shedding;
use super::transfer::kept::KeptBlobs;
use super::unfinished::Budget;
use crate::client::blobs::Blobs;
use crate::clock::SharedClock;
use crate::config::{DirectoryConfig, WriteRouting};
use crate::consensus::Handle;
use crate::domain::placement::LevelBy;
use crate::domain::plan::Patience;
use crate::domain::rows::Server;
use crate::domain::{Command, NodeId, Outcome, Proposal, ServerId};
use crate::protocol::secret::ClusterSecret;
use crate::telemetry::{Counter, Metrics};

/// Machines that may be asking to be let in at once: they are strangers until they have shown their tokens.
pub(crate) const MOST_JOINING: usize = 16;

/// The node, shared by all requests.
pub(crate) type App = Arc<Node>;

/// A directory node above consensus. What the doors may not touch is seen in `directory` alone: consensus, file servers, and
/// what the loops go by.
pub(crate) struct Node {
    pub(super) allocator: Arc<Allocator>,
    pub(crate) node_id: NodeId,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) clock: SharedClock,
    pub(crate) settings: Settings,
    pub(super) servers: Arc<ServerWatch>,
    pub(super) blobs: Arc<dyn Blobs>,
    /// The same servers, by calls that no user waits in or behind.
    pub(super) repair_blobs: Arc<dyn Blobs>,
    pub(super) blob_ids: BlobIds,
    pub(super) kept_blobs: Arc<KeptBlobs>,
    pub(super) lookout: Arc<Lookout>,
    /// Machines that ask to be let in.
    pub(crate) joining: Semaphore,
    pub(super) metrics: Metrics,
    pub(super) counters: Counters,
    pub(super) progress: Arc<Progress>,
    pub(super) latest_servers: LatestServers,
    pub(super) reads: Reads,
    pub(super) doubts: Doubts,
    pub(super) clocks: Clocks,
    pub(super) handle: OnceLock<Handle>,
    pub(super) passwords: Passwords,
    pub(super) guesses: Guesses,
    pub(super) signups: Signups,
    /// Who lets users in beside their passwords, if anybody does.
    pub(super) by_issuer: Option<ByIssuer>,
    pub(super) touches: Touches,
    pub(crate) unfinished: Budget,
    pub(crate) shedding: Shedding,
    /// Whole states that are streamed to somebody: each keeps an old state of the database alive.
    pub(super) index_streams: Arc<Semaphore>,
    pub(super) stopping: AtomicBool,
}

/// What of the configuration requests go by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Settings {
    pub(crate) write_routing: WriteRouting,
    pub(crate) max_file_bytes: u64,
    pub(crate) heartbeat: Duration,
    /// Between two complete inventories of a file server.
    pub(crate) inventory: Duration,
    /// How long a file server may be silent before all nodes are asked about it.
    pub(crate) dead_after: Duration,
    /// For how long one that is down is waited for.
    pub(crate) patience: Patience,
    /// What file servers are to have equal parts of.
    pub(crate) level_by: LevelBy,
    /// The percent of its capacity above which a file server is full.
    pub(crate) high_water: u64,
    pub(crate) replication: ReplicationSettings,
}

impl Settings {
    pub(super) fn of(config: &DirectoryConfig) -> Self {
        Self {
            write_routing: config.http.write_routing,
            max_file_bytes: config.limits.max_file_bytes,
            heartbeat: config.detection.heartbeat,
            inventory: config.garbage.inventory,
            dead_after: config.detection.dead_after,
            patience: config.detection.patience(),
            level_by: config.placement.by,
            high_water: config.placement.high_water,
            replication: ReplicationSettings {
                interval: config.replication.interval,
                streams: config.replication.streams,
                server_bytes_per_second: config.replication.server_bandwidth.unwrap_or(BESIDE_USERS),
                limits_idle_servers: config.replication.server_bandwidth.is_some(),
                bytes_per_second: config.replication.bandwidth,
            },
        }
    }
}

/// Bytes per second that the job takes of a file server that users use, unless the operator says how many. Eyeballed: a fifth of a
/// disk that turns.
const BESIDE_USERS: u64 = 24 << 20;

/// What the replication job goes by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicationSettings {
    pub(crate) interval: Duration,
    /// Copyings of large extents that one file server takes part in at once.
    pub(crate) streams: u32,
    /// Of one file server.
    pub(crate) server_bytes_per_second: u64,
    /// Whether that also holds where no user uses it.
    pub(crate) limits_idle_servers: bool,
    /// Of all together.
    pub(crate) bytes_per_second: u64,
}

/// What requests count.
pub(crate) struct Counters {
    pub(crate) answered: Answered,
    /// Bytes of files that came from users, and went to them.
    pub(crate) received: Counter,
    pub(crate) sent: Counter,
    pub(crate) fallovers: Counter,
    pub(crate) orphans: Counter,
    pub(crate) damaged_copies: Counter,
    pub(crate) upkeep: UpkeepGauges,
    pub(crate) refusals: RefusalGauges,
    pub(crate) step_downs: StepDowns,
}

impl Counters {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            answered: Answered::new(metrics),
            received: metrics.counter("ringmaster_received_bytes_total", "Bytes of files that came from users"),
            sent: metrics.counter("ringmaster_sent_bytes_total", "Bytes of files that users have asked for"),
            fallovers: metrics.counter("ringmaster_read_fallovers_total", "Reads that went on from another copy"),
            orphans: metrics.counter(
                "ringmaster_inventory_orphans_total",
                "Copies that no record names, found at file servers and listed as garbage by this node",
            ),
            damaged_copies: metrics
                .counter("ringmaster_damaged_copies_total", "Copies that this node has reported as damaged or missing"),
            upkeep: UpkeepGauges::new(metrics),
            refusals: RefusalGauges::new(metrics),
            step_downs: StepDowns::new(metrics),
        }
    }
}

impl Node {
    /// Consensus. It is set before the first request is accepted.
    pub(super) fn handle(&self) -> &Handle {
        self.handle.get().expect("consensus is started before requests are accepted")
    }

    /// The key from which follows what users have. See [`Secrets::is_open`].
    pub(crate) fn data_key(&self) -> ClusterSecret {
        self.secrets.data_key()
    }

    /// Has the cluster apply a proposal; a rejection becomes the error that the client sees.
    pub(super) async fn propose(&self, proposal: Proposal) -> ApiResult<Outcome> {
        Ok(self.handle().propose(proposal).await??)
    }

    /// The same for a change that takes effect once by itself, or whose repetition does no harm.
    pub(super) async fn command(&self, command: Command) -> ApiResult<()> {
        self.propose(Proposal { operation: None, key: None, session: None, command }).await.map(drop)
    }

    /// Where users reach this node, as the cluster knows it.
    pub(crate) fn url(&self) -> Option<String> {
        self.handle().url_of(self.node_id)
    }

    /// The urls of all members, as users reach them.
    pub(crate) fn urls_of_members(&self) -> Vec<String> {
        self.handle().status().members.into_iter().map(|member| member.url).collect()
    }

    /// Where users reach the leader, if that is another node.
    pub(crate) fn leader_elsewhere(&self) -> Option<String> {
        let leader = self.handle().leader().filter(|leader| *leader != self.handle().node_id())?;
        self.handle().url_of(leader)
    }

    /// Which of the servers this node does not hear of.
    pub(crate) fn suspects(&self, servers: &[Server]) -> BTreeSet<ServerId> {
        servers.iter().map(|server| server.server_id).filter(|id| self.servers.is_suspect(*id)).collect()
    }

    /// `took` is the time to the head of the answer.
    pub(crate) fn count(&self, asked: Asked, status: u16, took: Duration) {
        self.counters.answered.count(asked, status, took);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
    }
}
