//! A file server: a blob store behind HTTP, and its membership in a cluster.
//!
//! It knows nothing about users, files or names: a blob is an id and bytes. Every caller presents a cluster
//! certificate, and callers other than directory nodes also need a capability that a node has signed. Start with
//! [`start`], then `store`.

#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests use the real machine"))]

mod buffer;
mod calls;
mod check;
mod compaction;
mod crash_verification;
mod damage;
mod disk_watch;
mod disks;
mod enrollment;
mod generation;
mod hooks;
mod http;
mod identity;
mod intake;
mod inventory;
mod load;
mod log_position;
mod membership;
mod metrics;
mod report;
mod scrub;
mod settings;
#[doc(hidden)]
pub mod simulation;
mod startup_scan;
mod store;
mod throttle;
mod transfer;
mod view;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use futures_util::future::BoxFuture;
use hyper_util::service::TowerToHyperService;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio_util::sync::CancellationToken;

use self::calls::DirectoryPeerClient;
use self::crash_verification::CrashVerification;
use self::damage::report_damage;
pub use self::disks::{DiskList, DiskOpenHooks, MultiDiskServer, check_folders, start_disks};
use self::enrollment::{FileServerEnrollment, SiblingDisks};
use self::generation::GenerationGuard;
use self::identity::FileServerIdentity;
pub use self::identity::{stamp_of, uuid_of};
use self::inventory::InventoryTask;
use self::membership::FileServerMembership;
use self::metrics::FileServerMetrics;
use self::report::InventoryReportSender;
pub use self::scrub::ScrubOptions;
use self::scrub::Scrubber;
use self::settings::FileServerSettings;
pub use self::store::release_segment;
use self::store::{BlobStore, BlobStoreOptions, SyncFence};
use self::view::MembershipView;
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_listener::monitoring::{MetricsRenderer, MonitoringListener};
use ringmaster_listener::{ConnectionLimiter, ListenSocket, ListenerLimits, ListenerMetrics};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task;
use ringmaster_protocol::join::SignedJoinToken;
use ringmaster_types::{Epoch, ServerId, ServerUuid};

/// How long requests in flight may take to finish at shutdown.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_secs(10);

pub struct FileServerOptions {
    /// The bound listening socket.
    pub listener: TcpListener,
    pub data_dir: PathBuf,
    /// The URL at which directory nodes and other file servers reach this server.
    pub advertise: String,
    pub zone: String,
    /// The name of the server's machine. If it is empty, the host in the `advertise` URL is used.
    pub machine: String,
    /// The URLs of directory nodes. The server discovers further nodes through them.
    pub directory: Vec<String>,
    /// Required if the cluster does not know the server's key yet.
    pub join_token: Option<SignedJoinToken>,
    pub clock: SharedClock,
    /// Maximum bytes to store; `None` selects the size of the file system.
    pub capacity: Option<u64>,
    /// Blobs up to this size are packed into shared files; 0 disables packing. At most 1 MiB.
    pub pack_below: u64,
    pub scrub: ScrubOptions,
    /// Connection limits and timeouts.
    pub limits: ListenerLimits,
    pub monitoring: MonitoringListener,
}

/// A running file server. Dropping it stops it, without waiting for the end.
#[derive(Debug)]
pub struct FileServer {
    view: watch::Receiver<MembershipView>,
    stop: CancellationToken,
    outcome: watch::Receiver<Option<Result<(), Arc<anyhow::Error>>>>,
    monitored_at: SocketAddr,
    store: Weak<BlobStore>,
    uuid: ServerUuid,
    context: Weak<http::BlobApiContext>,
}

/// Starts a file server. It serves its existing copies at once, and registers in the background.
///
/// # Errors
/// If the data directory is in use, has another owner, or cannot be read or written, or if the options name no
/// directory node.
pub async fn start(options: FileServerOptions) -> anyhow::Result<FileServer> {
    let (settings, socket, monitoring) = options.split()?;
    launch(settings, socket, Some(monitoring), DiskProcessState::default()).await
}

impl FileServerOptions {
    fn split(self) -> std::io::Result<(FileServerSettings, ListenSocket, MonitoringListener)> {
        let FileServerOptions {
            listener,
            data_dir,
            advertise,
            zone,
            machine,
            directory,
            join_token,
            clock,
            capacity,
            pack_below,
            scrub,
            limits,
            monitoring,
        } = self;
        let settings = FileServerSettings {
            port: listener.local_addr()?.port(),
            data_dir,
            advertise,
            zone,
            machine,
            directory,
            join_token,
            clock,
            capacity,
            pack_below,
            scrub,
            limits,
        };
        Ok((settings, listener.into(), monitoring))
    }
}

/// State that outlives one run of a file server in a process with several disks.
#[derive(Default)]
struct DiskProcessState {
    fence: SyncFence,
    siblings: Arc<SiblingDisks>,
    /// Whether any unclean stop is treated as a machine crash, after which recent writes are verified. Normally `fence`
    /// records a failed sync in a marker file, but a disk whose sync has failed often cannot write that file either.
    verifies_unclean_stop: bool,
}

#[inline(never)]
fn launch(
    settings: FileServerSettings,
    socket: ListenSocket,
    monitoring: Option<MonitoringListener>,
    process: DiskProcessState,
) -> BoxFuture<'static, anyhow::Result<FileServer>> {
    Box::pin(async move {
        let DiskProcessState { fence, siblings, verifies_unclean_stop } = process;
        let FileServerSettings {
            port,
            data_dir,
            advertise,
            zone,
            machine,
            directory,
            join_token,
            clock,
            capacity,
            pack_below,
            scrub,
            limits,
        } = settings;
        if directory.is_empty() {
            bail!("no directory node is configured: set `cluster.directory` to the URL of at least one");
        }
        let fence = fence.renewed(&data_dir);
        let advertise = advertise.trim_end_matches('/').to_owned();
        let metrics = Arc::new(FileServerMetrics::default());
        let positions = Arc::new(log_position::PositionFile::new(&data_dir, metrics.damaged_positions.clone()));
        let opening = {
            let (clock, data_dir, fence) = (clock.clone(), data_dir.clone(), fence.clone());
            let metrics = Arc::clone(&metrics);
            move || -> anyhow::Result<(FileServerIdentity, FileServerEnrollment, Arc<BlobStore>, Scrubber)> {
                let mut identity = FileServerIdentity::open(&data_dir, &clock)?;
                BlobStore::ensure_startup_space(&data_dir)?;
                fence.take_previous_failure(|| identity.mark_crashed())?;
                if verifies_unclean_stop && identity.was_interrupted() {
                    identity.mark_crashed()?;
                }
                let enrollment = FileServerEnrollment::open(
                    &data_dir,
                    identity.uuid(),
                    identity.bound().is_some(),
                    join_token,
                    &clock,
                )?;
                identity.migrate(|dir| Ok(BlobStore::migrate_layout(dir)?))?;
                let store = BlobStore::open_with_fence(
                    fence,
                    &data_dir,
                    BlobStoreOptions { capacity, pack_below },
                    clock.clone(),
                )
                .with_context(|| format!("cannot open the blob store in {}", data_dir.display()))?;
                let scrubber = Scrubber::open(&data_dir, Arc::clone(&store), metrics, clock, scrub);
                Ok((identity, enrollment, store, scrubber))
            }
        };
        let (identity, enrollment, store, scrubber) = task::spawn_blocking(opening).await??;
        let uuid = identity.uuid();
        let enrollment = Arc::new(enrollment);
        let identity = Arc::new(Mutex::new(identity));
        let generation = GenerationGuard::new(&identity, Arc::clone(&store));
        let calls = DirectoryPeerClient::new(enrollment.credentials.clone()).on_machine(machine).on_disk(&data_dir);
        let calls = calls.guarded_by(Arc::clone(&generation));
        let identity = (identity, enrollment.readmission(uuid));
        let known = (calls.clone(), clock.clone());
        let member = (advertise.clone(), zone);
        let (membership, view) =
            FileServerMembership::new(identity, Arc::clone(&store), Arc::clone(&metrics), known, member, &directory)?;
        let cluster_id = {
            let view = view.clone();
            move || view.borrow().bound.map(|(cluster_id, _)| cluster_id)
        };
        let inventory = InventoryTask::new(
            Arc::clone(&store),
            Arc::clone(&metrics),
            clock.clone(),
            InventoryReportSender::new("the inventory", calls.clone(), view.clone()),
            CrashVerification::new(Arc::clone(&store), membership.identity()),
        );
        let damage = report_damage(
            Arc::clone(&store),
            Arc::clone(&metrics),
            clock.clone(),
            InventoryReportSender::new("a damage report", calls.clone(), view.clone()),
        );
        let watching = disk_watch::run(Arc::clone(&store));
        let compacting = compaction::run(Arc::clone(&store));
        let reporting = async move {
            tokio::join!(inventory.run(), damage, watching, compacting);
        };
        let connections = ListenerMetrics::default();
        let context = Arc::new(http::BlobApiContext {
            store: Arc::clone(&store),
            view: view.clone(),
            peers: HttpBlobs::new(enrollment.credentials.clone(), None, cluster_id, clock.clone()),
            prober: membership.prober(),
            enrollment: enrollment.clone(),
            generation,
            clock,
            scrub: scrubber.trigger(),
            positions,
            checks: Semaphore::new(http::MAX_CHECKS),
            advertise,
            stall_timeout: limits.pause,
            registry: metrics.registry(&store, &connections),
            metrics,
        });
        let gate = ConnectionLimiter::new("blobs", limits, connections.clone());
        let stop = CancellationToken::new();
        let monitored_at = match monitoring {
            Some(monitoring) => monitor(monitoring, &context, connections, stop.clone())?,
            None => SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)),
        };
        let (report, outcome) = watch::channel(None);
        siblings.add(&enrollment);
        let certificate_renewal = Arc::clone(&enrollment).run(uuid, calls, view.clone(), siblings);
        let background = FileServerTasks {
            enrollment,
            fence,
            certificate_renewal: Box::pin(certificate_renewal),
            membership,
            scrubber,
            reporting: Box::pin(reporting),
        };
        task::spawn(supervise(
            (socket, gate),
            Arc::clone(&context),
            background,
            Arc::clone(&store),
            stop.clone(),
            report,
        ));
        Ok(FileServer {
            view,
            stop,
            outcome,
            monitored_at,
            store: Arc::downgrade(&store),
            uuid,
            context: Arc::downgrade(&context),
        })
    })
}

/// Serves the metrics and the readiness until `stop`, and returns their address.
fn monitor(
    monitoring: MonitoringListener,
    context: &Arc<http::BlobApiContext>,
    connections: ListenerMetrics,
    stop: CancellationToken,
) -> std::io::Result<SocketAddr> {
    let address = monitoring.address()?;
    let (context, view) = (Arc::clone(context), context.view.clone());
    let page: MetricsRenderer = Box::new(move || {
        let context = Arc::clone(&context);
        Box::pin(async move { http::metrics_page(&context).await })
    });
    let monitoring = monitoring.with_readiness(move || view.borrow().not_ready());
    task::spawn(monitoring.serve(connections, page, stop));
    Ok(address)
}

/// The background work that runs alongside request handling.
struct FileServerTasks {
    enrollment: Arc<FileServerEnrollment>,
    fence: SyncFence,
    /// Completes only if the directory refuses this server.
    certificate_renewal: BoxFuture<'static, anyhow::Result<()>>,
    membership: FileServerMembership,
    scrubber: Scrubber,
    /// Runs until dropped.
    reporting: BoxFuture<'static, ()>,
}

/// Runs the server's tasks until one fails or all are stopped. The data directory stays locked until the last request
/// is done.
async fn supervise(
    (socket, gate): (ListenSocket, ConnectionLimiter),
    context: Arc<http::BlobApiContext>,
    background: FileServerTasks,
    store: Arc<BlobStore>,
    stop: CancellationToken,
    report: watch::Sender<Option<Result<(), Arc<anyhow::Error>>>>,
) {
    let _stop_when_dropped = stop.clone().drop_guard();
    let FileServerTasks { enrollment, fence, certificate_renewal, membership, scrubber, reporting } = background;
    let identity = membership.identity();
    let counting = startup_scan::run(Arc::clone(&store), context.view.clone(), stop.clone());
    let service = TowerToHyperService::new(http::router(context));
    let tls = enrollment.tls();
    let closed = CancellationToken::new();
    let serving = async {
        match tls {
            Ok(tls) => {
                ringmaster_listener::serve_on(socket, gate, Some(tls), service, stop.clone(), SHUTDOWN_GRACE_PERIOD)
                    .await
            }
            Err(error) => tracing::error!(error = format!("{error:#}"), "this file server cannot serve requests"),
        }
        stop.cancelled().await;
        closed.cancel();
    };
    let joining = async {
        let member = async {
            tokio::select! {
                () = enrollment.joined() => membership.run(stop.clone(), closed.clone()).await,
                () = stop.cancelled() => Ok(()),
            }
        };
        let joined = tokio::select! {
            joined = member => joined,
            refused = certificate_renewal => refused,
            // A disk sync has failed. Stop without announcing a clean shutdown, because the directory would then
            // postpone the repair of this server's copies.
            failure = fence.closed() => Err(failure),
        };
        stop.cancel();
        joined
    };
    let reporting = async {
        tokio::select! {
            () = reporting => {}
            () = stop.cancelled() => {}
        }
    };
    let scrubbing = scrubber.run(stop.clone());
    let ((), (), (), (), joined) = tokio::join!(counting, serving, reporting, scrubbing, joining);
    // Close the store explicitly: other references may remain, and it holds its own lock.
    let closing = move || {
        store.close();
        if fence.is_closed() { Ok(()) } else { membership::lock_identity(&identity).record_clean_shutdown() }
    };
    let error = match task::spawn_blocking(closing).await {
        Ok(Ok(())) => None,
        Ok(Err(error)) => Some(error),
        Err(error) => Some(error.into()),
    };
    if let Some(error) = error {
        tracing::error!(error = format!("{error:#}"), "the data directory was not closed cleanly");
    }
    // All receivers may be gone.
    let _ = report.send(Some(joined.map_err(Arc::new)));
}

impl FileServer {
    /// `None` until this data directory is first admitted.
    pub fn server_id(&self) -> Option<ServerId> {
        self.view.borrow().bound.map(|(_, server_id)| server_id)
    }

    /// The address of the metrics endpoint.
    pub const fn monitored_at(&self) -> SocketAddr {
        self.monitored_at
    }

    /// `None` until this process is admitted.
    pub fn epoch(&self) -> Option<Epoch> {
        self.view.borrow().epoch
    }

    /// Waits until the directory admits this server.
    ///
    /// # Errors
    /// If the server stops first.
    pub async fn admitted(&self) -> anyhow::Result<(ServerId, Epoch)> {
        let mut view = self.view.clone();
        let seen = view.wait_for(|view| view.bound.is_some() && view.epoch.is_some()).await;
        let own = seen.ok().and_then(|view| Some((view.bound?.1, view.epoch?)));
        match own {
            Some(own) => Ok(own),
            None => {
                self.stopped().await?;
                bail!("the file server was stopped before it had registered")
            }
        }
    }

    /// Waits until the server stops, after [`Self::shutdown`] or a failure.
    ///
    /// # Errors
    /// The failure that stopped the server.
    pub async fn stopped(&self) -> anyhow::Result<()> {
        let mut outcome = self.outcome.clone();
        let ended = outcome.wait_for(Option::is_some).await.map_err(|_| anyhow!("the file server was aborted"))?;
        match ended.as_ref() {
            Some(Err(error)) => Err(anyhow!("{error:#}")),
            _ => Ok(()),
        }
    }

    /// Takes no new requests, lets the running ones finish for a few seconds, and frees the data directory.
    ///
    /// # Errors
    /// As [`Self::stopped`].
    pub async fn shutdown(&self) -> anyhow::Result<()> {
        self.stop.cancel();
        self.stopped().await
    }
}

impl Drop for FileServer {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
