//! A concurrent client workload, its recorded history and the check of that history. A *place* is a directory with a
//! few files on which one group of clients races.

mod client;
mod dav_s3;
mod inspect;
mod report;

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use ringmaster::client::{Directory, Limits};
use rusty_s3::Credentials;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::history::{Moment, NAMES, Outcome, Record, check};
use ringmaster_harness::{Cluster, until};

use self::client::WorkloadClient;
use self::dav_s3::DavS3Client;
use self::report::Outage;
pub(crate) use self::report::WorkloadReport;

/// The number of patient clients that share one place.
const CLIENTS_PER_GROUP: usize = 4;
/// One impatient client runs for this many patient ones. It gives up early, which produces unknown outcomes.
const PATIENT_PER_IMPATIENT: usize = 4;
/// A group moves to a fresh place after this many requests or unknown outcomes, because each makes a place slower to
/// check.
const MAX_REQUESTS_PER_PLACE: u32 = 400;
const MAX_UNKNOWN_PER_PLACE: u32 = 5;
/// The smallest extent that the policy allows.
const EXTENT: usize = 4 << 20;
/// The size of each group's range of place numbers.
const MAX_PLACES: u32 = 1_000_000;

/// Clients that write, read, update, lock, unlock, list, move and delete through all nodes, and record each operation.
///
/// Most are *patient*: they use the CLI's timeouts, their outages are measured, and none of their requests may fail.
/// *Impatient* clients pick random nodes and give up early, which produces unknown outcomes, requests through followers
/// and idempotent retries. Further clients use WebDAV and S3.
pub(crate) struct Workload {
    shared: Arc<WorkloadState>,
    clients: Vec<JoinHandle<()>>,
}

struct WorkloadState {
    record: Record,
    seed: u64,
    /// The parent directory of all places.
    root: String,
    stop: AtomicBool,
    groups: Vec<ClientGroup>,
    patient: Vec<ClientProgress>,
    /// The times of the events from which outages are measured.
    marks: Mutex<Vec<Moment>>,
    failed: Mutex<Vec<String>>,
    /// Violations found without the history checker.
    violations: Mutex<Vec<String>>,
    /// The longest pause of a client between two requests.
    max_pause_us: u64,
}

#[derive(Default)]
struct ClientGroup {
    place: AtomicU32,
    requests: AtomicU32,
    unknown: AtomicU32,
}

/// The successful requests of one patient client.
#[derive(Default)]
struct ClientProgress {
    successes: AtomicU64,
    success_times: Mutex<Vec<Moment>>,
}

impl Workload {
    /// Starts clients that race on a few shared files. `RINGMASTER_TEST_CLIENTS` overrides their number. Uses
    /// `RINGMASTER_TEST_SEED` or a fresh seed, and prints it.
    pub(crate) async fn start(cluster: &Cluster, clients: usize) -> Self {
        static RUNS: AtomicU64 = AtomicU64::new(1);
        let clients = from_environment("RINGMASTER_TEST_CLIENTS").map_or(clients, |given| given as usize);
        let fresh = u64::from(std::process::id()) << 8 | RUNS.fetch_add(1, Ordering::Relaxed);
        let seed = from_environment("RINGMASTER_TEST_SEED").unwrap_or(fresh);
        println!("RINGMASTER_TEST_SEED={seed}");
        let policy = json!({"extent_bytes": EXTENT});
        let running = (0..cluster.nodes.len()).find(|node| cluster.nodes[*node].is_started()).expect("a node");
        let (status, response) = cluster.post_with_retry(&cluster.admin, running, "/admin/policy", &policy).await;
        assert_eq!(status, 200, "{response}");
        let key = json!({"name": "guests", "permission": "write"});
        let (status, key) = cluster.post_with_retry(&cluster.admin, running, "/keys", &key).await;
        assert_eq!(status, 201, "{key}");
        let field = |of: &str| key[of].as_str().expect("text").to_owned();
        let key = Credentials::new(field("access_key"), field("secret_key"));
        let impatient = clients.div_ceil(PATIENT_PER_IMPATIENT);
        let groups = clients.div_ceil(CLIENTS_PER_GROUP);
        // The name is unique even if the seed is reused.
        let name = format!("work-{seed}-{fresh:x}");
        let shared = Arc::new(WorkloadState {
            record: Record::begin(cluster.dir.path(), &name),
            seed,
            root: format!("/{name}"),
            stop: AtomicBool::new(false),
            groups: (0..groups).map(|_| ClientGroup::default()).collect(),
            patient: (0..clients).map(|_| ClientProgress::default()).collect(),
            marks: Mutex::default(),
            failed: Mutex::default(),
            violations: Mutex::default(),
            max_pause_us: 2_000 * (clients + impatient) as u64,
        });
        // S3 clients use the root as a bucket, so it must exist.
        let (status, created) =
            cluster.post_with_retry(&cluster.admin, running, "/mkdir", &json!({"path": shared.root})).await;
        assert_eq!(status, 201, "{created}");
        let nodes = cluster.nodes.iter().filter(|node| node.is_started());
        let urls: Vec<url::Url> = nodes.map(|node| node.url.parse().expect("a url")).collect();
        let token = || Some(cluster.admin.token.clone());
        let patient = (0..clients).map(|number| {
            let directory = Directory::new(urls.clone(), token()).expect("a client");
            WorkloadClient::new(number, &shared, vec![directory]).run()
        });
        let impatient = (0..impatient).map(|number| {
            let directory = Directory::with_limits(urls.clone(), token(), short_timeouts()).expect("a client");
            let each = urls.iter().map(|url| directory.at(url.clone()).expect("a url")).collect();
            WorkloadClient::new(clients + number, &shared, each).run()
        });
        let all = shared.patient.len() + impatient.len();
        let guests = (0..groups).map(|group| DavS3Client::new(all + group, group, &shared, cluster, &key).run());
        let mut running: Vec<JoinHandle<()>> = patient.map(tokio::spawn).collect();
        running.extend(impatient.map(tokio::spawn));
        running.extend(guests.map(tokio::spawn));
        Self { shared, clients: running }
    }

    /// Waits until every patient client has had three more successes.
    pub(crate) async fn wait_for_progress(&self) {
        let count = |patient: &ClientProgress| patient.successes.load(Ordering::Relaxed);
        let wanted: Vec<u64> = self.shared.patient.iter().map(|patient| count(patient) + 3).collect();
        until("every client gets on", async || {
            self.shared.patient.iter().zip(&wanted).all(|(patient, wanted)| count(patient) >= *wanted)
        })
        .await;
    }

    /// Records an event. Outages are measured from each event to the next.
    pub(crate) fn mark(&self) {
        self.shared.marks.lock().push(self.shared.record.now());
    }

    /// Reads the current files concurrently through one node, with the CLI's timeouts, and adds the responses to the
    /// history.
    pub(crate) fn read_through(&self, cluster: &Cluster, node: usize) -> JoinHandle<()> {
        inspect::read_through(&self.shared, cluster, node)
    }

    /// Stops the clients, reads every file through every running node, and checks the history. Violations are reported
    /// and cause no panic.
    pub(crate) async fn finish(self, cluster: &Cluster) -> WorkloadReport {
        self.shared.stop.store(true, Ordering::Relaxed);
        let stopped_at = self.shared.record.now();
        for client in self.clients {
            client.await.expect("no panic in a client");
        }
        inspect::inspect(&self.shared, cluster).await;
        let shared = &self.shared;
        let ops = shared.record.ops();
        let (mut violations, checked) = {
            let began = std::time::Instant::now();
            let ops = ops.clone();
            let found = tokio::task::spawn_blocking(move || check(&ops)).await.expect("the check ends");
            (found, began.elapsed())
        };
        println!("{} requests checked in {} ms", ops.len(), checked.as_millis());
        violations.extend(std::mem::take(&mut *shared.violations.lock()));
        let saved_history = (!violations.is_empty()).then(|| shared.record.keep());
        if let Some(saved_history) = &saved_history {
            let mut text = format!("seed {}: the history is kept in {}", shared.seed, saved_history.display());
            let _ = write!(text, " (places are {}/GROUP-NUMBER)", shared.root);
            violations.push(text);
        }
        let acknowledged = |outcome: &Outcome| outcome.is_success();
        WorkloadReport {
            violations,
            saved_history,
            failed: std::mem::take(&mut *shared.failed.lock()),
            outages: shared.outages(stopped_at),
            acknowledged: ops.iter().filter(|op| op.act.changes() && acknowledged(&op.outcome)).count(),
            unknown: ops.iter().filter(|op| op.act.changes() && op.outcome == Outcome::Unknown).count(),
            seed: shared.seed,
        }
    }
}

/// The deadlines of an impatient client.
fn short_timeouts() -> Limits {
    let milliseconds = Duration::from_millis;
    Limits {
        retry_for: milliseconds(900),
        connect: milliseconds(300),
        answer: milliseconds(700),
        stall: milliseconds(700),
        min_backoff: milliseconds(50),
        max_backoff: milliseconds(200),
    }
}

impl WorkloadState {
    /// Counts one request and returns the group's current place, advancing it if a limit is reached.
    fn place(&self, group: usize) -> u32 {
        let state = &self.groups[group];
        let requests = state.requests.fetch_add(1, Ordering::Relaxed);
        if requests >= MAX_REQUESTS_PER_PLACE || state.unknown.load(Ordering::Relaxed) >= MAX_UNKNOWN_PER_PLACE {
            state.requests.store(0, Ordering::Relaxed);
            state.unknown.store(0, Ordering::Relaxed);
            state.place.fetch_add(1, Ordering::Relaxed);
        }
        group as u32 * MAX_PLACES + state.place.load(Ordering::Relaxed)
    }

    fn directory(&self, place: u32) -> String {
        format!("{}/{}-{}", self.root, place / MAX_PLACES, place % MAX_PLACES)
    }

    fn path(&self, place: u32, slot: usize) -> String {
        format!("{}/{}", self.directory(place), NAMES[slot])
    }

    /// The outage of each patient client at each mark, sorted.
    fn outages(&self, end: Moment) -> Vec<Outage> {
        let marks = self.marks.lock().clone();
        let mut outages = Vec::new();
        for patient in &self.patient {
            let mut success_times = patient.success_times.lock().clone();
            success_times.push(end.max(success_times.last().copied().unwrap_or(0)));
            let nexts = marks.iter().skip(1).chain([&Moment::MAX]);
            outages.extend(
                marks.iter().zip(nexts).filter_map(|(mark, next)| report::outage(&success_times, *mark, *next)),
            );
        }
        outages.sort_unstable();
        outages
    }
}

pub(crate) fn from_environment(name: &str) -> Option<u64> {
    let given = std::env::var(name).ok()?;
    Some(given.parse().unwrap_or_else(|_| panic!("{name} is a number, not {given:?}")))
}
