//! Registers a file server with its cluster, and keeps it registered.
//!
//! One task owns the state. It waits for an event (a tick, a measurement, a response to a heartbeat or registration, or
//! the registration timer), updates the state, and starts any work that is due. Heartbeats and registrations run
//! concurrently, so that a slow node cannot make this server look dead to the others.

mod heartbeats;
mod shutdown;

use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use reqwest::StatusCode;
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use super::calls::{DirectoryCallError, DirectoryPeerClient};
pub(super) use super::identity::lock_identity;
use super::identity::{AdmitError, FileServerIdentity, PendingRegistration, UnverifiedWrites};
use super::metrics::FileServerMetrics;
use super::store::{BlobStore, BlobStoreUsage};
use super::transfer::blocking;
use super::view::MembershipView;
use crate::hooks::tuned_delay;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::api::ServerStateName;
use ringmaster_protocol::join::{AUTOMATIC_TOKEN_BITS, JoinRequest};
use ringmaster_protocol::registration::{HeartbeatResponse, RegisterRequest, RegisterResponse};
use ringmaster_types::{ClusterId, Epoch, Generation, ServerId};

/// A sanity limit: a directory has 3 to 7 nodes.
const MAX_NODES: usize = 32;
/// If a node has not responded to a registration by then, the next node is tried in parallel. A normal response takes
/// one round trip to this server and one commit.
const HEDGE_DELAY: Duration = Duration::from_secs(1);
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
const MAX_BACKOFF: Duration = Duration::from_secs(5);
/// Minimum time between an admission and the next registration, because a lagging node may not know a newly admitted
/// server. The gap doubles whenever an admission changes nothing, since a node may stay partitioned for long.
const FIRST_GAP: Duration = Duration::from_secs(1);
/// The intervals that the directory requests are clamped to these ranges.
const HEARTBEAT_MS: std::ops::RangeInclusive<u64> = 50..=60_000;
const INVENTORY_MS: std::ops::RangeInclusive<u64> = 50..=7 * 24 * 3600 * 1000;

fn max_gap() -> Duration {
    tuned_delay("longest registration gap", 60_000, 2_000..=8_000)
}

enum MembershipEvent {
    Measured(Option<DiskMeasurement>),
    /// `last` is set if the heartbeat announced this server's shutdown.
    Heartbeat {
        url: String,
        last: bool,
        response: Result<HeartbeatResponse, DirectoryCallError>,
    },
    Prepared(anyhow::Result<PendingRegistration>),
    Registered {
        attempt: RegistrationAttempt,
        response: Result<RegisterResponse, DirectoryCallError>,
    },
    Persisted {
        attempt: RegistrationAttempt,
        response: Box<RegisterResponse>,
        persisted: Result<(), AdmitError>,
    },
}

struct DiskMeasurement {
    usage: BlobStoreUsage,
    /// How often a damaged copy was detected.
    damaged: u64,
    /// Crash verification is pending.
    needs_verification: bool,
}

/// One registration request to one node.
struct RegistrationAttempt {
    url: String,
    started: Instant,
    registration: PendingRegistration,
    generation: Generation,
    /// The server accepts a new id.
    rejoins: bool,
}

/// A directory node.
struct HeartbeatTarget {
    url: String,
    /// Whether the last heartbeat succeeded; `None` before the first.
    reachable: Option<bool>,
    waiting: bool,
    /// A heartbeat announcing the shutdown was delivered to the node, or failed.
    notified_of_stop: bool,
}

pub(super) struct FileServerMembership {
    identity: Arc<Mutex<FileServerIdentity>>,
    store: Arc<BlobStore>,
    metrics: Arc<FileServerMetrics>,
    calls: DirectoryPeerClient,
    clock: SharedClock,
    register_request: RegisterRequest,
    /// The generation that admitted this server last.
    admitted_in: Generation,
    /// Asks the cluster to accept this server's key again, if an admin has made a token for that.
    readmission: Option<JoinRequest>,
    configured: Vec<String>,
    view: watch::Sender<MembershipView>,
    nodes: Vec<HeartbeatTarget>,
    /// The peer URL of the node that has probed this server last.
    prober: watch::Sender<String>,
    /// The values for all registration requests until the next admission. Created when the first is due.
    registration: Option<PendingRegistration>,
    preparing: bool,
    /// Registrations in flight, at most one per node.
    registering: usize,
    /// When the next registration is due, if any.
    register_at: Option<Instant>,
    /// A wrapping counter that selects the node for the next registration.
    next_node: usize,
    /// Failed registrations since the last admission.
    failures: usize,
    last_failure: Option<String>,
    admitted_at: Option<Instant>,
    gap: Duration,
    /// When the disk measurement in flight started.
    measuring: Option<Instant>,
    measurable: bool,
    heartbeat: Duration,
    /// Heartbeats announce a shutdown.
    is_stopping: bool,
    /// The revision of the last server list received.
    servers_revision: u64,
    pending: FuturesUnordered<BoxFuture<'static, MembershipEvent>>,
}

impl FileServerMembership {
    pub(super) fn new(
        (identity, readmission): (Arc<Mutex<FileServerIdentity>>, Option<JoinRequest>),
        store: Arc<BlobStore>,
        metrics: Arc<FileServerMetrics>,
        (calls, clock): (DirectoryPeerClient, SharedClock),
        (url, zone): (String, String),
        directory: &[String],
    ) -> anyhow::Result<(Self, watch::Receiver<MembershipView>)> {
        let capacity = store.usage()?.capacity;
        let (uuid, bound, admitted_in) = {
            let identity = lock_identity(&identity);
            (identity.uuid(), identity.bound(), identity.admitted_in())
        };
        let (view, receiver) = watch::channel(MembershipView::new(bound));
        let register_request = RegisterRequest {
            uuid,
            url,
            zone,
            capacity,
            server_id: None,
            cluster_id: None,
            last: None,
            next: None,
            doubts: false,
        };
        let configured: Vec<String> = directory.iter().map(|url| url.trim_end_matches('/').to_owned()).collect();
        let mut this = Self {
            identity,
            admitted_in,
            readmission,
            store,
            metrics,
            calls,
            clock,
            register_request,
            configured,
            view,
            nodes: Vec::new(),
            prober: watch::Sender::default(),
            registration: None,
            preparing: false,
            registering: 0,
            register_at: Some(Instant::now()),
            next_node: 0,
            failures: 0,
            last_failure: None,
            admitted_at: None,
            gap: FIRST_GAP,
            measuring: None,
            measurable: true,
            heartbeat: Duration::from_secs(1),
            is_stopping: false,
            servers_revision: 0,
            pending: FuturesUnordered::new(),
        };
        this.learn_nodes(&[]);
        Ok((this, receiver))
    }

    /// Each clone of the result keeps the data directory locked.
    pub(super) fn identity(&self) -> Arc<Mutex<FileServerIdentity>> {
        Arc::clone(&self.identity)
    }

    pub(super) fn prober(&self) -> watch::Sender<String> {
        self.prober.clone()
    }

    /// Runs until `stop`, then announces the shutdown until the port is `closed`, so that the server does not look dead
    /// while requests are in flight.
    ///
    /// # Errors
    /// If the data directory does not belong to the cluster, which a retry cannot fix.
    pub(super) async fn run(mut self, stop: CancellationToken, closed: CancellationToken) -> anyhow::Result<()> {
        let mut ticks = tokio::time::interval(self.heartbeat);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut period = self.heartbeat;
        let mut refusal = self.store.watch_refusal();
        let mut prober = self.prober.subscribe();
        loop {
            let due = self.register_at.filter(|_| self.registering < self.nodes.len() && !self.preparing);
            tokio::select! {
                () = stop.cancelled() => break,
                _ = ticks.tick() => self.measure(),
                // Send a heartbeat as soon as the disk starts or stops refusing writes, because the uploads that failed
                // here wait until the directory has learned the reason.
                Ok(()) = refusal.changed() => self.measure(),
                Ok(()) = prober.changed() => self.on_probed(),
                () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => self.start_registration(),
                Some(event) = self.pending.next(), if !self.pending.is_empty() => self.apply(event)?,
            }
            if period != self.heartbeat {
                period = self.heartbeat;
                ticks = tokio::time::interval(period);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            }
        }
        self.leave(&closed).await;
        Ok(())
    }

    fn apply(&mut self, event: MembershipEvent) -> anyhow::Result<()> {
        match event {
            MembershipEvent::Measured(measured) => self.measured(measured),
            MembershipEvent::Heartbeat { url, response, .. } => self.on_heartbeat_result(&url, response),
            MembershipEvent::Registered { attempt, response } => self.on_register_response(attempt, response)?,
            MembershipEvent::Prepared(prepared) => {
                self.preparing = false;
                match prepared {
                    Ok(registration) => self.register(registration),
                    Err(error) => self.schedule_retry(
                        "the local disk",
                        &format!("cannot record the registration attempt: {error:#}"),
                    ),
                }
            }
            MembershipEvent::Persisted { attempt, response, persisted } => {
                self.registering -= 1;
                match persisted {
                    Err(AdmitError::Foreign(error)) => return Err(error),
                    _ if self.is_superseded(&attempt) => {}
                    Err(AdmitError::Disk(error)) => {
                        self.schedule_retry(
                            &attempt.url,
                            &format!("registered, but cannot record the registration: {error:#}"),
                        );
                    }
                    Ok(()) => self.on_admitted(&attempt, *response),
                }
            }
        }
        Ok(())
    }

    fn apply_heartbeat_response(&mut self, url: &str, response: HeartbeatResponse) {
        self.update_agreed_time(response.now_ms);
        let epoch = self.own().map(|(_, _, epoch)| epoch);
        let is_unregistered =
            !response.known || Some(response.epoch) != epoch || response.state == ServerStateName::Down;
        // A node may briefly lag behind the one that admitted this server, so wait for its next response.
        let lags = (!response.known || Some(response.epoch) < epoch)
            && self.admitted_at.is_some_and(|at| at.elapsed() < self.gap);
        if is_unregistered && !lags && self.register_at.is_none() {
            let (state, theirs) = (response.state, response.epoch);
            tracing::info!(node = url, known = response.known, ?state, epoch = %theirs, "registering again");
            let now = Instant::now();
            self.register_at = Some(self.admitted_at.map_or(now, |at| now.max(at + self.gap)));
        }
        if !is_unregistered {
            self.set_confirmed(true);
        }
        if !response.authorities.is_empty() {
            let leader_cas = Some((url.to_owned(), response.authorities));
            self.view
                .send_if_modified(|view| std::mem::replace(&mut view.leader_cas, leader_cas.clone()) != leader_cas);
        }
        if response.known {
            self.learn_nodes(&response.directory);
            if let Some(servers) = response.servers {
                self.servers_revision = response.servers_revision;
                self.view.send_modify(|view| view.learn_servers(servers));
            }
        }
    }

    fn set_confirmed(&self, confirmed: bool) {
        self.view.send_if_modified(|view| std::mem::replace(&mut view.confirmed, confirmed) != confirmed);
    }

    /// Persists the random id of this registration (its incarnation) if needed, then registers with the next node.
    fn start_registration(&mut self) {
        if let Some(registration) = self.registration {
            return self.register(registration);
        }
        self.preparing = true;
        let (identity, clock, store) = (Arc::clone(&self.identity), self.clock.clone(), Arc::clone(&self.store));
        self.pending.push(Box::pin(async move {
            let prepared =
                blocking(move || store.retry_with_reserve(|| lock_identity(&identity).begin_registration(&clock)))
                    .await;
            MembershipEvent::Prepared(prepared.unwrap_or_else(|error| Err(error.into())))
        }));
    }

    fn register(&mut self, registration: PendingRegistration) {
        self.registration = Some(registration);
        let Some(node) = self.nodes.get(self.next_node % self.nodes.len().max(1)) else { return };
        self.next_node = self.next_node.wrapping_add(1);
        self.registering += 1;
        let now = Instant::now();
        self.register_at = Some(now + HEDGE_DELAY);
        let generation = self.calls.stamp().generation;
        // A recovered index may date from before this server joined. The server then registers without its id and
        // accepts a new one, so that it is not mistaken for a removed server. A join token that an admin created for
        // this server has the same effect after a rollback or a removal, but only until the first admission of this
        // process.
        let token = self.readmission.as_ref().and_then(|request| request.token.as_ref()?.read().ok());
        let is_invited = token.is_some_and(|token| token.id.0 & AUTOMATIC_TOKEN_BITS != AUTOMATIC_TOKEN_BITS);
        let rejoins = generation != self.admitted_in || (is_invited && self.admitted_at.is_none());
        let attempt = RegistrationAttempt { url: node.url.clone(), started: now, registration, generation, rejoins };
        let readmission = self.readmission.clone().filter(|_| rejoins);
        let calls = self.calls.clone();
        let bound = self.view.borrow().bound;
        let register_request = RegisterRequest {
            server_id: bound.filter(|_| !rejoins).map(|(_, server_id)| server_id),
            cluster_id: bound.map(|(cluster_id, _)| cluster_id),
            last: registration.last,
            next: Some(registration.next),
            doubts: registration.needs_verification,
            ..self.register_request.clone()
        };
        self.pending.push(Box::pin(async move {
            let response = calls.register(&attempt.url, generation, readmission.as_ref(), &register_request).await;
            MembershipEvent::Registered { attempt, response }
        }));
    }

    /// Whether the server was admitted after this attempt started, which makes its response stale.
    fn is_superseded(&self, attempt: &RegistrationAttempt) -> bool {
        self.admitted_at.is_some_and(|at| at >= attempt.started)
    }

    /// # Errors
    /// When the directory says that it will never admit this data directory.
    fn on_register_response(
        &mut self,
        attempt: RegistrationAttempt,
        response: Result<RegisterResponse, DirectoryCallError>,
    ) -> anyhow::Result<()> {
        match response {
            _ if self.is_superseded(&attempt) => self.registering -= 1,
            Ok(response) => {
                self.update_agreed_time(response.now_ms);
                let unverified =
                    UnverifiedWrites { first_ms: self.clock.agreed_ms(), pack: self.store.first_recent_segment() };
                let (identity, store) = (Arc::clone(&self.identity), Arc::clone(&self.store));
                self.pending.push(Box::pin(async move {
                    let cluster = (response.cluster_id, attempt.generation);
                    let (id, next) = ((response.server_id, attempt.rejoins), attempt.registration.next);
                    let persist = move || {
                        store.retry_with_reserve(|| lock_identity(&identity).admit(cluster, id, next, unverified))
                    };
                    let persisted = blocking(persist).await;
                    let persisted = persisted.unwrap_or_else(|error| Err(AdmitError::Disk(error.into())));
                    MembershipEvent::Persisted { attempt, response: Box::new(response), persisted }
                }));
            }
            Err(DirectoryCallError::Refused { status: StatusCode::BAD_REQUEST, detail }) => anyhow::bail!(detail),
            Err(error) => {
                self.registering -= 1;
                self.schedule_retry(&attempt.url, &error.to_string());
            }
        }
        Ok(())
    }

    /// Logs the failure unless it repeats the last one, and schedules a retry. Refusals are retried too: a duplicate
    /// identity or too many restarts may be temporary.
    fn schedule_retry(&mut self, asked: &str, failure: &str) {
        self.failures += 1;
        self.set_confirmed(false);
        if self.last_failure.as_deref() != Some(failure) {
            tracing::warn!(asked, failure, "registration failed; retrying");
            self.last_failure = Some(failure.to_owned());
        }
        self.register_at = Some(Instant::now() + self.backoff());
    }

    /// Adopts the cluster's agreed time from a response, because the expiry of capabilities is checked against it. The
    /// value is behind by the response's transit time.
    fn update_agreed_time(&self, now_ms: Option<u64>) {
        if let Some(now_ms) = now_ms {
            self.clock.agreed_is(now_ms, "the directory nodes");
        }
    }

    fn on_admitted(&mut self, attempt: &RegistrationAttempt, response: RegisterResponse) {
        self.admitted_in = attempt.generation;
        self.calls.bind(response.cluster_id);
        self.failures = 0;
        self.register_at = None;
        self.registration = None;
        self.last_failure = None;
        self.admitted_at = Some(Instant::now());
        self.heartbeat = Duration::from_millis(response.heartbeat_ms.clamp(*HEARTBEAT_MS.start(), *HEARTBEAT_MS.end()));
        let inventory = Duration::from_millis(response.inventory_ms.clamp(*INVENTORY_MS.start(), *INVENTORY_MS.end()));
        self.metrics.registrations.inc();
        self.learn_nodes(&response.directory);
        // Try the responding node first next time.
        self.next_node = self.nodes.iter().position(|node| node.url == attempt.url).unwrap_or(0);
        let RegisterResponse { cluster_id, server_id, epoch, servers, servers_revision, .. } = response;
        self.servers_revision = servers_revision;
        if self.own() == Some((cluster_id, server_id, epoch)) {
            self.gap = (self.gap * 2).min(max_gap());
        } else {
            self.gap = FIRST_GAP;
            tracing::info!(%cluster_id, %server_id, %epoch, "registered with the cluster");
        }
        self.view.send_modify(|view| {
            view.bound = Some((cluster_id, server_id));
            view.epoch = Some(epoch);
            view.inventory = inventory;
            view.learn_servers(servers);
        });
        self.measure();
    }

    /// No delay until every node has been tried; then an exponential delay per round.
    fn backoff(&self) -> Duration {
        let nodes = self.nodes.len().max(1);
        if !self.failures.is_multiple_of(nodes) {
            return Duration::ZERO;
        }
        let rounds = u32::try_from(self.failures / nodes).unwrap_or(u32::MAX).saturating_sub(1).min(10);
        (FIRST_BACKOFF * 2_u32.pow(rounds)).min(MAX_BACKOFF)
    }

    fn own(&self) -> Option<(ClusterId, ServerId, Epoch)> {
        let view = self.view.borrow();
        let (cluster_id, server_id) = view.bound?;
        Some((cluster_id, server_id, view.epoch?))
    }

    /// Sets the node list to the configured nodes plus those that the directory reported.
    fn learn_nodes(&mut self, reported: &[String]) {
        let mut nodes: Vec<HeartbeatTarget> = Vec::new();
        for url in
            self.configured.iter().map(String::as_str).chain(reported.iter().map(|url| url.trim_end_matches('/')))
        {
            if nodes.len() == MAX_NODES || nodes.iter().any(|node| node.url == url) {
                continue;
            }
            let known = self.nodes.iter().position(|node| node.url == url).map(|at| self.nodes.swap_remove(at));
            nodes.push(known.unwrap_or_else(|| HeartbeatTarget {
                url: url.to_owned(),
                reachable: None,
                waiting: false,
                notified_of_stop: false,
            }));
        }
        let urls: Vec<String> = nodes.iter().map(|node| node.url.clone()).collect();
        self.nodes = nodes;
        self.view.send_if_modified(|view| {
            let is_new = *view.nodes != urls;
            if is_new {
                view.nodes = Arc::new(urls);
            }
            is_new
        });
    }
}
