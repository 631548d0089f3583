//! A file server: a blob store behind HTTP, and its membership in a cluster.
//!
//! It knows nothing about users, files or names: a blob is an id and bytes. Every caller presents a cluster certificate, and
//! callers other than directory nodes also need a capability that a node has signed. Start with [`start`], then `store`.

#![cfg_attr(test, allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests use the real machine"))]

mod buffer;
mod calls;
mod check;
mod compaction;
mod crash_verification;
mod damage;
mod disk_watch;
mod disks;
mod generation;
mod hooks;
mod http;
mod identity;
mod intake;
mod inventory;
mod joining;
mod load;
mod log_position;
mod membership;
mod metrics;
mod pace;
mod report;
mod scrub;
mod settings;
#[doc(hidden)]
pub mod simulation;
mod stock;
mod store;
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

use self::calls::Calls;
use self::crash_verification::CrashVerification;
use self::damage::report_damage;
pub use self::disks::{Custodian, DiskList, Disks, check_folders, start_disks};
use self::generation::GenerationGuard;
use self::identity::Identity;
pub use self::identity::{stamp_of, uuid_of};
use self::inventory::Inventory;
use self::joining::{Joining, Siblings};
use self::membership::Membership;
use self::metrics::Metrics;
use self::report::Reporter;
use self::scrub::Scrubber;
pub use self::scrub::Scrubbing;
use self::settings::Settings;
pub use self::store::release_segment;
use self::store::{Fence, Room, Store};
use self::view::View;
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_listener::monitoring::{Monitoring, Page};
use ringmaster_listener::{Counts, Gate, Limits, Socket};
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::task;
use ringmaster_protocol::join::SignedToken;
use ringmaster_types::{Epoch, ServerId, ServerUuid};

/// How long requests in flight may take to finish at shutdown.
const GRACE: Duration = Duration::from_secs(10);

pub struct Options {
    /// The bound listening socket.
    pub listener: TcpListener,
    pub data_dir: PathBuf,
    /// The URL at which directory nodes and other file servers reach this server.
    pub advertise: String,
    pub zone: String,
    /// The name of the server's machine; empty for the host of `advertise`.
    pub machine: String,
    /// The URLs of directory nodes. The server discovers further nodes through them.
    pub directory: Vec<String>,
    /// Required if the cluster does not know the server's key yet.
    pub join_token: Option<SignedToken>,
    pub clock: SharedClock,
    /// Maximum bytes to store; `None` selects the size of the file system.
    pub capacity: Option<u64>,
    /// Blobs up to this size are packed into shared files; 0 disables packing. At most 1 MiB.
    pub pack_below: u64,
    pub scrub: Scrubbing,
    /// Connection limits and timeouts.
    pub limits: Limits,
    pub monitoring: Monitoring,
}

/// A running file server. Dropping it stops it, without waiting for the end.
#[derive(Debug)]
pub struct FileServer {
    view: watch::Receiver<View>,
    stop: CancellationToken,
    outcome: watch::Receiver<Option<Result<(), Arc<anyhow::Error>>>>,
    monitored_at: SocketAddr,
    store: Weak<Store>,
    uuid: ServerUuid,
    context: Weak<http::Context>,
}

/// Starts a file server. It serves its existing copies at once, and registers in the background.
///
/// # Errors
/// If the data directory is in use, has another owner, or cannot be read or written, or if the options name no
/// directory node.
pub async fn start(options: Options) -> anyhow::Result<FileServer> {
    let (settings, socket, monitoring) = options.split()?;
    launch(settings, socket, Some(monitoring), Process::default()).await
}

impl Options {
    fn split(self) -> std::io::Result<(Settings, Socket, Monitoring)> {
        let Options {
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
        let settings = Settings {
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
struct Process {
    fence: Fence,
    siblings: Arc<Siblings>,
    /// Whether any unclean stop counts as a crash. A disk whose sync has failed often refuses the fence's marker too.
    verifies_unclean_stop: bool,
}

#[inline(never)]
fn launch(
    settings: Settings,
    socket: Socket,
    monitoring: Option<Monitoring>,
    process: Process,
) -> BoxFuture<'static, anyhow::Result<FileServer>> {
    Box::pin(async move {
        let Process { fence, siblings, verifies_unclean_stop } = process;
        let Settings {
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
        let metrics = Arc::new(Metrics::default());
        let positions = Arc::new(log_position::PositionFile::new(&data_dir, metrics.damaged_positions.clone()));
        let opening = {
            let (clock, data_dir, fence) = (clock.clone(), data_dir.clone(), fence.clone());
            let metrics = Arc::clone(&metrics);
            move || -> anyhow::Result<(Identity, Joining, Arc<Store>, Scrubber)> {
                let mut identity = Identity::open(&data_dir, &clock)?;
                Store::room_to_start(&data_dir)?;
                fence.hand_over(|| identity.distrust())?;
                if verifies_unclean_stop && identity.was_interrupted() {
                    identity.distrust()?;
                }
                let joining =
                    Joining::open(&data_dir, identity.uuid(), identity.bound().is_some(), join_token, &clock)?;
                identity.migrate(|dir| Ok(Store::migrate_layout(dir)?))?;
                let store = Store::open_behind(fence, &data_dir, Room { capacity, pack_below }, clock.clone())
                    .with_context(|| format!("cannot open the blob store in {}", data_dir.display()))?;
                let scrubber = Scrubber::open(&data_dir, Arc::clone(&store), metrics, clock, scrub);
                Ok((identity, joining, store, scrubber))
            }
        };
        let (identity, joining, store, scrubber) = task::spawn_blocking(opening).await??;
        let uuid = identity.uuid();
        let joining = Arc::new(joining);
        let identity = Arc::new(Mutex::new(identity));
        let generation = GenerationGuard::new(&identity, Arc::clone(&store));
        let calls = Calls::new(joining.credentials.clone()).on_machine(machine).on_disk(&data_dir);
        let calls = calls.guarded_by(Arc::clone(&generation));
        let identity = (identity, joining.readmission(uuid));
        let known = (calls.clone(), clock.clone());
        let member = (advertise.clone(), zone);
        let (membership, view) =
            Membership::new(identity, Arc::clone(&store), Arc::clone(&metrics), known, member, &directory)?;
        let cluster_id = {
            let view = view.clone();
            move || view.borrow().bound.map(|(cluster_id, _)| cluster_id)
        };
        let inventory = Inventory::new(
            Arc::clone(&store),
            Arc::clone(&metrics),
            clock.clone(),
            Reporter::new("the inventory", calls.clone(), view.clone()),
            CrashVerification::new(Arc::clone(&store), membership.identity()),
        );
        let damage = report_damage(
            Arc::clone(&store),
            Arc::clone(&metrics),
            clock.clone(),
            Reporter::new("a damage report", calls.clone(), view.clone()),
        );
        let watching = disk_watch::run(Arc::clone(&store));
        let clearing = compaction::run(Arc::clone(&store));
        let reporting = async move {
            tokio::join!(inventory.run(), damage, watching, clearing);
        };
        let connections = Counts::default();
        let context = Arc::new(http::Context {
            store: Arc::clone(&store),
            view: view.clone(),
            peers: HttpBlobs::new(joining.credentials.clone(), None, cluster_id, clock.clone()),
            prober: membership.prober(),
            joining: joining.clone(),
            generation,
            clock,
            scrub: scrubber.demand(),
            positions,
            checks: Semaphore::new(http::MAX_CHECKS),
            advertise,
            pause: limits.pause,
            registry: metrics.registry(&store, &connections),
            metrics,
        });
        let gate = Gate::new("blobs", limits, connections.clone());
        let stop = CancellationToken::new();
        let monitored_at = match monitoring {
            Some(monitoring) => monitor(monitoring, &context, connections, stop.clone())?,
            None => SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)),
        };
        let (report, outcome) = watch::channel(None);
        siblings.add(&joining);
        let certified = Arc::clone(&joining).run(uuid, calls, view.clone(), siblings);
        let background = Background {
            joining,
            fence,
            certified: Box::pin(certified),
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
    monitoring: Monitoring,
    context: &Arc<http::Context>,
    connections: Counts,
    stop: CancellationToken,
) -> std::io::Result<SocketAddr> {
    let address = monitoring.address()?;
    let (context, view) = (Arc::clone(context), context.view.clone());
    let page: Page = Box::new(move || {
        let context = Arc::clone(&context);
        Box::pin(async move { http::metrics_page(&context).await })
    });
    let monitoring = monitoring.with_readiness(move || view.borrow().not_ready());
    task::spawn(monitoring.serve(connections, page, stop));
    Ok(address)
}

/// The background work that runs alongside request handling.
struct Background {
    joining: Arc<Joining>,
    fence: Fence,
    /// Completes only if the directory refuses this server.
    certified: BoxFuture<'static, anyhow::Result<()>>,
    membership: Membership,
    scrubber: Scrubber,
    /// Runs until dropped.
    reporting: BoxFuture<'static, ()>,
}

/// Runs the server's tasks until one fails or all are stopped. The data directory stays locked until the last request
/// is done.
async fn supervise(
    (socket, gate): (Socket, Gate),
    context: Arc<http::Context>,
    background: Background,
    store: Arc<Store>,
    stop: CancellationToken,
    report: watch::Sender<Option<Result<(), Arc<anyhow::Error>>>>,
) {
    let _stop_when_dropped = stop.clone().drop_guard();
    let Background { joining, fence, certified, membership, scrubber, reporting } = background;
    let identity = membership.identity();
    let counting = stock::take(Arc::clone(&store), context.view.clone(), stop.clone());
    let service = TowerToHyperService::new(http::router(context));
    let tls = joining.tls();
    let closed = CancellationToken::new();
    let serving = async {
        match tls {
            Ok(tls) => ringmaster_listener::serve_on(socket, gate, Some(tls), service, stop.clone(), GRACE).await,
            Err(error) => tracing::error!(error = format!("{error:#}"), "this file server cannot serve requests"),
        }
        stop.cancelled().await;
        closed.cancel();
    };
    let joining = async {
        let member = async {
            tokio::select! {
                () = joining.joined() => membership.run(stop.clone(), closed.clone()).await,
                () = stop.cancelled() => Ok(()),
            }
        };
        let joined = tokio::select! {
            joined = member => joined,
            refused = certified => refused,
            // Do not announce a clean stop, which would postpone the repairs.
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
        if fence.is_closed() { Ok(()) } else { membership::held(&identity).end_in_order() }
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
