//! Failure detection for file servers. A node considers a server suspect after missed heartbeats or a failed call, and
//! then probes it. Before the leader declares a server down, it asks all directory nodes whether they can reach it,
//! which is called a consultation.
//!
//! ```text
//! forever: wait for a tick, or a failed call
//!          probe the servers that are suspect here
//!          if this node leads: for each that has been silent for `detection.dead_after`, ask all directory nodes;
//!                              if a majority of them cannot reach it, propose that it is down
//! ```
//!
//! Every node runs the loop, because suspicion is local and a new leader relies on its own earlier observations. Probes
//! and consultations run as separate tasks, one at a time per server, so several failures are detected as fast as one.
//! The loop's state may be lost at any time. A proposal names the server's registration, so a late one cannot affect a
//! server that has registered again.

mod consult;
mod journal;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior};

use self::journal::ServerJournal;
use super::monitor::{HealthMonitor, ReachCall};
use crate::hooks::{DirectoryRarePath, tuned_delay};
use crate::node::SharedNode;
use crate::task_set::TaskSet;
use ringmaster_consensus::QueryKind;
use ringmaster_domain::query;
use ringmaster_domain::rows::Server;
use ringmaster_domain::{Command, Proposal, ServerId, command};
use ringmaster_telemetry::{Counter, Gauge, Histogram, Metrics};

/// How often the file servers are checked when no failed call wakes the loop.
const TICK: Duration = Duration::from_millis(100);
/// The minimum interval between probes of a suspect server that has not failed a probe yet.
const NEW_SUSPECT_PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// The interval between probes of a server that has failed a probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// The interval between polls of the directory nodes about one server.
const CONSULT_INTERVAL: Duration = Duration::from_secs(1);

struct DetectionMetrics {
    suspect: Gauge,
    down: Counter,
    seconds: Histogram,
}

impl DetectionMetrics {
    fn new(metrics: &Metrics) -> Self {
        let buckets = [1.0, 2.0, 4.0, 5.0, 6.0, 7.0, 8.0, 10.0, 15.0, 30.0, 60.0, 300.0];
        Self {
            suspect: metrics.gauge(
                "ringmaster_fileservers_suspect",
                "File servers that are marked up but do not respond to this node",
            ),
            down: metrics
                .counter("ringmaster_fileserver_down_total", "File servers that this node declared down as leader"),
            seconds: metrics.histogram(
                "ringmaster_detection_seconds",
                "Time from the last contact with a failed file server until it is recorded as down",
                buckets,
            ),
        }
    }
}

/// Runs until the node ends.
pub(crate) async fn run(node: SharedNode, health_monitor: Arc<HealthMonitor>) {
    let mut detector = FailureDetector::new(node, health_monitor);
    let mut ticks = tokio::time::interval(tuned_delay("detection tick", TICK, 200..=500));
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let servers = detector.node.servers.clone();
    let mut stopped = detector.node.handle().stopped();
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = servers.woken() => {}
            Some(finished) = detector.tasks.join_next() => {
                if let Ok(finished) = finished { detector.finished(&finished); }
                // The next step waits for the tick: with a thousand failed servers, a thousand probes finish each
                // second.
                continue;
            }
            changed = stopped.changed() => {
                if changed.is_err() || stopped.borrow().is_some() { return; }
            }
        }
        if detector.node.is_stopping() {
            return;
        }
        detector.step().await;
    }
}

struct FailureDetector {
    node: SharedNode,
    health_monitor: Arc<HealthMonitor>,
    counts: DetectionMetrics,
    journal: ServerJournal,
    probes: BTreeMap<ServerId, ServerCheckState>,
    consultations: BTreeMap<ServerId, ServerCheckState>,
    tasks: TaskSet<FinishedServerCheck>,
}

/// The state of the latest probe or consultation for one server.
#[derive(Clone, Copy, Debug)]
struct ServerCheckState {
    running: bool,
    /// The start time while the check runs, and its end time afterwards.
    at: Instant,
}

impl ServerCheckState {
    fn may_begin(check: Option<&Self>, interval: Duration) -> bool {
        check.is_none_or(|check| !check.running && check.at.elapsed() >= interval)
    }
}

enum FinishedServerCheck {
    Probe(ServerId),
    Consultation(ServerId, Option<DownDeclaration>),
}

/// A server was recorded as down. `after` is the time from the last contact with it until the `ServerDown` entry was
/// applied.
struct DownDeclaration {
    after: Duration,
}

impl FailureDetector {
    fn new(node: SharedNode, health_monitor: Arc<HealthMonitor>) -> Self {
        let (counts, journal) = (DetectionMetrics::new(&node.metrics), ServerJournal::new(&node.metrics));
        let (probes, consultations, tasks) = (BTreeMap::new(), BTreeMap::new(), TaskSet::new());
        Self { node, health_monitor, counts, journal, probes, consultations, tasks }
    }

    async fn step(&mut self) {
        let servers = match self.node.handle().read_local_as(QueryKind::Job, |store| query::servers(store)).await {
            Ok(servers) => servers,
            Err(error) => {
                tracing::warn!(%error, "cannot read the file server records: no file server is monitored");
                return;
            }
        };
        self.node.latest_servers.update(&servers);
        // `servers` is sorted by id.
        let known = |id: &ServerId| servers.binary_search_by_key(id, |server| server.server_id).is_ok();
        self.node.servers.retain(|id| known(&id));
        self.probes.retain(|id, check| check.running || known(id));
        self.consultations.retain(|id, check| check.running || known(id));

        let refusals = self.node.servers.write_errors();
        self.journal.record_changes(&servers, &refusals, |server| self.node.servers.is_suspect(server.server_id));
        let status = self.node.handle().status();
        let is_leader = status.leader == Some(status.node_id);
        let mut suspects = 0;
        for server in servers.iter().filter(|server| server.is_serving()) {
            let liveness = self.node.servers.update_liveness(server);
            if !liveness.suspect {
                continue;
            }
            suspects += 1;
            self.probe(server, if liveness.confirmed { PROBE_INTERVAL } else { NEW_SUSPECT_PROBE_INTERVAL });
            if is_leader && liveness.last_contact.elapsed() >= self.node.settings.dead_after {
                self.consult(server, liveness.last_contact);
            }
        }
        self.counts.suspect.set(suspects);
    }

    fn probe(&mut self, server: &Server, interval: Duration) {
        let (server_id, epoch) = (server.server_id, server.epoch);
        if !ServerCheckState::may_begin(self.probes.get(&server_id), interval) {
            return;
        }
        self.probes.insert(server_id, ServerCheckState { running: true, at: Instant::now() });
        let (node, health_monitor) = (self.node.clone(), self.health_monitor.clone());
        self.tasks.spawn(async move {
            health_monitor.probe(node.handle(), ReachCall { server_id, epoch }).await;
            FinishedServerCheck::Probe(server_id)
        });
    }

    fn consult(&mut self, server: &Server, last_contact: Instant) {
        let server_id = server.server_id;
        if !ServerCheckState::may_begin(self.consultations.get(&server_id), CONSULT_INTERVAL) {
            return;
        }
        self.consultations.insert(server_id, ServerCheckState { running: true, at: Instant::now() });
        let (node, health_monitor) = (self.node.clone(), self.health_monitor.clone());
        let down = command::ServerDown { server_id, epoch: server.epoch, incarnation: server.incarnation };
        self.tasks.spawn(async move {
            let declared = consult(&node, &health_monitor, down, last_contact).await;
            FinishedServerCheck::Consultation(server_id, declared)
        });
    }

    fn finished(&mut self, finished: &FinishedServerCheck) {
        let idle = ServerCheckState { running: false, at: Instant::now() };
        match finished {
            FinishedServerCheck::Probe(server_id) => {
                self.probes.insert(*server_id, idle);
            }
            FinishedServerCheck::Consultation(server_id, declared) => {
                self.consultations.insert(*server_id, idle);
                if let Some(declared) = declared {
                    DirectoryRarePath::ServerDeclaredDown.reached();
                    self.counts.down.inc();
                    self.counts.seconds.observe(declared.after.as_secs_f64());
                }
            }
        }
    }
}

/// Polls the nodes about one server, and declares it down if a quorum cannot reach it.
async fn consult(
    node: &SharedNode,
    health_monitor: &HealthMonitor,
    down: command::ServerDown,
    last_contact: Instant,
) -> Option<DownDeclaration> {
    let (server_id, epoch) = (down.server_id, down.epoch);
    let poll = consult::consult(node.handle(), health_monitor, server_id, epoch).await;
    let silent_ms = u64::try_from(last_contact.elapsed().as_millis()).unwrap_or(u64::MAX);
    if !poll.is_down() {
        tracing::info!(
            %server_id,
            %epoch,
            silent_ms,
            %poll,
            "polled the directory nodes about an unresponsive file server: it stays up"
        );
        return None;
    }
    let proposal = Proposal::new(Command::ServerDown(down));
    match node.handle().propose(proposal).await {
        Ok(Ok(_)) => {
            let after = last_contact.elapsed();
            tracing::warn!(
                %server_id,
                %epoch,
                silent_ms,
                %poll,
                "declared a file server down: a quorum of directory nodes cannot reach it"
            );
            Some(DownDeclaration { after })
        }
        // The server is already down, or has registered again.
        Ok(Err(rejection)) => {
            tracing::info!(%server_id, %epoch, reason = rejection.detail, "the file server was not declared down");
            None
        }
        Err(error) => {
            tracing::warn!(%server_id, %epoch, %error, "cannot record that a file server is down; retrying");
            None
        }
    }
}
