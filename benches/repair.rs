//! How fast a dead file server's copies are repaired on an idle cluster, beside one light reader and beside saturating
//! clients.
//!
//! For each file size, `cargo bench --bench repair` fills three directory nodes and five file servers and saves their
//! folders. Each scenario starts from those folders and kills the same server, so all repair the same copies. The speed
//! is measured from the first new copy until nine tenths are made. Requests are counted from before the kill.
//!
//! It fails if a request fails, if there is an election, or if last copies are repaired below a scenario's target. With
//! more than two copies repair yields to clients, and it fails instead if the p99 of the saturating clients more than
//! doubles.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `BINARY` | this build | the `ringmaster` program to measure |
//! | `BYTES` | 4 KiB, 200 KiB and 8 MiB | the size of the stored files; a read takes at most 1 MiB of one |
//! | `FILES` | what 30 seconds allow, up to 6 GiB | the number of stored files |
//! | `CLIENTS` | 24 | saturating readers; 0 measures only the idle cluster, with a cold page cache |
//! | `WRITERS`, `WRITE_BYTES` | a third of `CLIENTS`, 4096 | saturating writers, and the size of their files |
//! | `PAUSE_MS` | 0 | mean pause of each of them between requests |
//! | `TURN_MS` | 12000 | the longest measurement of a repair |
//! | `IOPS` | unlimited | operations a second of each file server's own disk, which three of them share with a directory node; the page cache starts cold; needs root |
//! | `COPIES`, `BANDWIDTH`, `SERVER_BANDWIDTH`, `STREAMS` | | the `replication` settings of these names |

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;
mod throttle;

use std::fs::{self, File};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use ringmaster_harness::{Cluster, Process, Setup, files_below, noise, until};
use rustix::fs::{Advice, fadvise};
use sizes::env_number;
use throttle::ThrottledDisks;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const MAX_READ_BYTES: u64 = 1 << 20;
const FILL_TIME: Duration = Duration::from_secs(30);
const MAX_FILL_BYTES: u64 = 6 << 30;
/// Delay between client starts, so that their connections are not all opened at once.
const STAGGER: Duration = Duration::from_millis(25);
const POLL: Duration = Duration::from_millis(100);

struct Scenario {
    name: &'static str,
    readers: u64,
    writers: u64,
    /// The mean pause of each client between requests.
    pause_ms: u64,
    /// The minimum speed of the repair of last copies, relative to the idle cluster.
    target: f64,
}

#[derive(Clone, Copy)]
struct StoredFiles {
    count: u64,
    size: u64,
    /// The bytes on the server that is killed.
    lost_bytes: u64,
}

struct Sample {
    began: Instant,
    took: Duration,
    is_write: bool,
    error: Option<reqwest::Error>,
}

type TimeWindow = std::ops::Range<Instant>;

struct Measurement {
    bytes_per_second: f64,
    samples: Vec<Sample>,
    normal: TimeWindow,
    repair: TimeWindow,
    had_election: bool,
}

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(async {
        let [mut interrupt, mut terminate] =
            [SignalKind::interrupt(), SignalKind::terminate()].map(|kind| signal(kind).expect("a signal handler"));
        // Dropping the run stops the cluster and removes its disks.
        tokio::select! {
            code = run() => code,
            _ = interrupt.recv() => ExitCode::FAILURE,
            _ = terminate.recv() => ExitCode::FAILURE,
        }
    })
}

async fn run() -> ExitCode {
    let (readers, pause_ms) = (env_number("CLIENTS", 24), env_number("PAUSE_MS", 0));
    let scenarios = [
        Scenario { name: "idle", readers: 0, writers: 0, pause_ms: 0, target: 1.0 },
        Scenario { name: "one light reader", readers: 1, writers: 0, pause_ms: 500, target: 0.8 },
        Scenario {
            name: "saturating clients",
            readers,
            writers: env_number("WRITERS", readers / 3),
            pause_ms,
            target: 0.3,
        },
    ];
    let scenarios = if readers == 0 { &scenarios[..1] } else { &scenarios[..] };
    let sizes = match env_number("BYTES", 0) {
        0 => vec![4 << 10, 200 << 10, 8 << 20],
        size => vec![size],
    };
    let names: Vec<_> = scenarios.iter().map(|scenario| scenario.name).collect();
    let mut table = vec![format!("| file size | {} | failed requests |", names.join(" | "))];
    let mut passed = true;
    for size in sizes {
        // Declared before the cluster, so that it is dropped after it.
        let disks = (env_number("IOPS", 0) > 0).then(|| ThrottledDisks::mount(5));
        let mut cluster = start(disks.as_ref()).await;
        let files = fill(&cluster, size).await;
        cluster.kill_all();
        for process in cluster.nodes.iter().chain(&cluster.servers) {
            copy_folder(&process.data, &process.data.with_extension("saved"), false);
        }
        let (mut idle, mut cells, mut failed) = (None, Vec::new(), 0);
        for scenario in scenarios {
            restore(&mut cluster).await;
            if let Some(disks) = &disks {
                disks.limit(cluster.nodes.iter().chain(&cluster.servers).map(Process::pid), env_number("IOPS", 0));
            }
            let measured = measure(&mut cluster, scenario, files, disks.is_some() || readers == 0).await;
            cluster.kill_all();
            let speed = measured.bytes_per_second;
            let (copies, mib, ratio) =
                (speed / size as f64, speed / f64::from(1 << 20), speed / *idle.get_or_insert(speed));
            let cell = format!("{copies:.0} copies/s, {mib:.1} MiB/s ({ratio:.2})");
            println!("{}: {cell} over {:.1?}", scenario.name, measured.repair.end - measured.repair.start);
            passed &= check_targets(scenario, &measured, ratio);
            failed += measured.samples.iter().filter(|sample| sample.error.is_some()).count();
            cells.push(cell);
        }
        table.push(format!("| {} KiB | {} | {failed} |", size as f64 / 1024.0, cells.join(" | ")));
    }
    println!("\n{}", table.join("\n"));
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Prints the clients' latencies and every missed target. `ratio` is the speed relative to the idle cluster.
fn check_targets(scenario: &Scenario, measured: &Measurement, ratio: f64) -> bool {
    let mut missed = Vec::new();
    let yields = env_number("COPIES", 2) > 2;
    for (name, is_write, clients) in [("reads", false, scenario.readers), ("writes", true, scenario.writers)] {
        let samples: Vec<_> = measured.samples.iter().filter(|sample| sample.is_write == is_write).collect();
        if clients > 0 {
            let usual = p99(name, "normally", &samples, &measured.normal);
            let slowdown = p99(name, "during repair", &samples, &measured.repair) / usual;
            // One light reader makes too few requests for a percentile.
            if yields && scenario.readers + scenario.writers > 1 && (slowdown.is_nan() || slowdown > 2.0) {
                missed.push(format!("the p99 of {name} is {slowdown:.2} times the normal one; the limit is 2"));
            }
        }
        let error = samples.iter().find_map(|sample| sample.error.as_ref());
        missed.extend(error.map(|error| format!("{name} failed, first with: {error}")));
    }
    if !ratio.is_finite() || (!yields && ratio < scenario.target) {
        missed.push(format!("repair has {ratio:.2} of its idle speed; the target is {}", scenario.target));
    }
    missed.extend(measured.had_election.then(|| "there was an election".to_owned()));
    missed.iter().for_each(|target| println!("BROKEN {target}"));
    missed.is_empty()
}

async fn measure(cluster: &mut Cluster, scenario: &Scenario, files: StoredFiles, is_cold: bool) -> Measurement {
    let cool = |cluster: &Cluster| {
        cluster.servers.iter().filter(|_| is_cold).for_each(|server| evict_page_cache(&server.data))
    };
    let (turn, stop) = (Duration::from_millis(env_number("TURN_MS", 12_000)), Arc::new(AtomicBool::new(false)));
    let (leader, first_term) = (cluster.leader().await, term(cluster).await);
    cool(cluster);
    let clients = 0..scenario.readers + scenario.writers;
    let clients: Vec<_> = clients.map(|client| spawn_client(cluster, scenario, client, files, &stop)).collect();
    sleep(turn / 12).await;
    let began = Instant::now();
    sleep(if env_number("COPIES", 2) > 2 { turn } else { turn / 6 }).await;
    let normal = began..Instant::now();

    cluster.servers[0].kill();
    until("the file server is declared down", async || {
        let ring = cluster.get(leader, "/ring").await.1;
        ring["servers"].as_array().is_some_and(|rows| rows.iter().any(|row| row["state"] == "down"))
    })
    .await;
    cool(cluster);
    let (before, down) = (copied(cluster).await, Instant::now());
    let (mut repair, mut total) = (down..down, before);
    while down.elapsed() < turn && total < files.lost_bytes / 10 * 9 {
        if total == before {
            repair.start = repair.end;
        }
        sleep(POLL).await;
        (total, repair.end) = (copied(cluster).await, Instant::now());
    }
    stop.store(true, Ordering::Relaxed);
    let samples = join_all(clients).await.into_iter().flat_map(|samples| samples.expect("a client ends")).collect();
    let bytes_per_second = (total - before) as f64 / (repair.end - repair.start).as_secs_f64();
    Measurement { bytes_per_second, samples, normal, repair, had_election: term(cluster).await != first_term }
}

/// The bytes that repair has copied under any leader.
async fn copied(cluster: &Cluster) -> u64 {
    let of_node = |node| cluster.metric(node, "ringmaster_repair_bytes_total");
    join_all((0..cluster.nodes.len()).map(of_node)).await.into_iter().sum()
}

/// Starts the stopped cluster from its saved folders.
async fn restore(cluster: &mut Cluster) {
    for process in cluster.nodes.iter().chain(&cluster.servers) {
        fs::remove_dir_all(&process.data).expect("removed");
        copy_folder(&process.data.with_extension("saved"), &process.data, false);
    }
    // Pending writes and discards would disturb the measurement.
    for server in &cluster.servers {
        rustix::fs::syncfs(File::open(&server.data).expect("a directory")).expect("synced");
    }
    cluster.start_all();
    cluster.wait_ready().await;
    for server in &cluster.servers {
        until("a file server has registered", async || server_metric(cluster, server, "epoch").await > Some(0)).await;
    }
    cluster.wait_for_servers(cluster.servers.len()).await;
}

/// The files below `blobs` never change, so they are linked instead.
fn copy_folder(from: &Path, to: &Path, links: bool) {
    fs::create_dir(to).expect("created");
    fs::set_permissions(to, fs::metadata(from).expect("a directory").permissions()).expect("set");
    for entry in fs::read_dir(from).expect("a directory").map(|entry| entry.expect("listed")) {
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy_folder(&from, &to, links || entry.file_name() == "blobs");
        } else if links {
            fs::hard_link(from, to).expect("linked");
        } else {
            fs::copy(from, to).expect("copied");
        }
    }
}

async fn server_metric(cluster: &Cluster, server: &Process, name: &str) -> Option<u64> {
    let prefix = format!("ringmaster_fileserver_{name} ");
    cluster.try_metrics(server).await?.lines().find_map(|line| line.strip_prefix(&prefix)?.parse().ok())
}

async fn start(disks: Option<&ThrottledDisks>) -> Cluster {
    let mut setup = Setup::new(3, 5).without_grace_periods().without_file_cache();
    for (name, key) in [
        ("COPIES", "RINGMASTER__REPLICATION__COPIES"),
        ("BANDWIDTH", "RINGMASTER__REPLICATION__BANDWIDTH"),
        ("SERVER_BANDWIDTH", "RINGMASTER__REPLICATION__SERVER_BANDWIDTH"),
        ("STREAMS", "RINGMASTER__REPLICATION__STREAMS"),
    ] {
        if let Ok(value) = std::env::var(name) {
            setup = setup.with(key, value);
        }
    }
    let mut cluster = Cluster::prepare(&setup);
    if let Some(binary) = std::env::var_os("BINARY") {
        cluster.nodes.iter_mut().chain(&mut cluster.servers).for_each(|process| process.binary = binary.clone().into());
    }
    let mounts = || disks.into_iter().flat_map(|disks| &disks.mounts);
    let nodes = cluster.nodes.iter_mut().zip(mounts()).map(|pair| (pair, "RINGMASTER__NODE__DATA_DIR"));
    // In reverse, so that every node shares its disk with a file server that survives.
    let servers = cluster.servers.iter_mut().rev().zip(mounts()).map(|pair| (pair, "RINGMASTER__SERVER__DATA_DIR"));
    for ((process, mount), key) in nodes.chain(servers) {
        process.data = mount.join(&process.name);
        process.set_environment(key, process.data.display().to_string());
    }
    cluster.open().await;
    cluster
}

async fn term(cluster: &Cluster) -> u64 {
    cluster.get(cluster.leader().await, "/cluster").await.1["term"].as_u64().expect("a term")
}

/// Prints the latencies of the requests that began in a turn. Returns their p99 in ms, or NaN if there are none.
fn p99(name: &str, phase: &str, samples: &[&Sample], turn: &TimeWindow) -> f64 {
    let mut times: Vec<_> =
        samples.iter().filter(|sample| turn.contains(&sample.began)).map(|sample| sample.took).collect();
    times.sort_unstable();
    let [p50, p99] = [50, 99]
        .map(|percent| times.get(times.len() * percent / 100).map_or(f64::NAN, |took| took.as_secs_f64() * 1e3));
    let rate = times.len() as f64 / (turn.end - turn.start).as_secs_f64();
    println!("{name:>13} {phase:<13} {rate:>6.0} a second, p50 {p50:>6.1} ms, p99 {p99:>6.1} ms");
    p99
}

/// Drops the synced files below a directory from the page cache.
fn evict_page_cache(dir: &Path) {
    for file in files_below(dir).into_iter().filter_map(|path| File::open(path).ok()) {
        fadvise(&file, 0, None, Advice::DontNeed).expect("advised");
    }
}

async fn fill(cluster: &Cluster, size: u64) -> StoredFiles {
    let (body, next) = (noise(1, size as usize), AtomicU64::new(0));
    let (max_files, limit) = match env_number("FILES", 0) {
        0 => (MAX_FILL_BYTES.div_ceil(size), FILL_TIME),
        count => (count, Duration::MAX),
    };
    let (leader, began) = (cluster.leader().await, Instant::now());
    let writer = async |position: u32| {
        sleep(STAGGER * position).await;
        while began.elapsed() < limit {
            let file = next.fetch_add(1, Ordering::Relaxed);
            if file >= max_files {
                return;
            }
            let (status, response) =
                cluster.put_with_retry(&cluster.admin, leader, &format!("/write?path=/f{file}"), &body).await;
            assert!((200..300).contains(&status), "cannot store a file: {response}");
        }
    };
    join_all((0..if size > MAX_READ_BYTES { 8 } else { 48 }).map(writer)).await;
    let count = next.load(Ordering::Relaxed).min(max_files);
    println!("\n{count} files of {size} bytes written in {:.1?}", began.elapsed());
    let lost_bytes = server_metric(cluster, &cluster.servers[0], "stored_bytes_total").await.expect("a metric");
    StoredFiles { count, size, lost_bytes }
}

/// Reads the response up to its last byte. There is no retry.
async fn send(request: reqwest::RequestBuilder) -> reqwest::Result<()> {
    request.send().await?.error_for_status()?.bytes().await.map(drop)
}

/// Reads random files or writes new ones until `stop`.
fn spawn_client(
    cluster: &Cluster,
    scenario: &Scenario,
    client: u64,
    files: StoredFiles,
    stop: &Arc<AtomicBool>,
) -> JoinHandle<Vec<Sample>> {
    let is_write = client >= scenario.readers;
    let url = cluster.url(client as usize % cluster.nodes.len()).to_owned();
    let (http, token, stop) = (cluster.http.clone(), cluster.admin.token.clone(), Arc::clone(stop));
    let body = bytes::Bytes::from(noise(3, env_number("WRITE_BYTES", 4096) as usize));
    let (pause_us, mut state) = (scenario.pause_ms * 1000, client);
    let mut below = move |limit: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % limit
    };
    tokio::spawn(async move {
        sleep(STAGGER * client as u32).await;
        let mut samples = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let request = if is_write {
                http.put(format!("{url}/write?path=/w{client}-{}", samples.len())).body(body.clone())
            } else if files.size <= MAX_READ_BYTES {
                http.get(format!("{url}/read?path=/f{}", below(files.count)))
            } else {
                let first = below(files.size / MAX_READ_BYTES) * MAX_READ_BYTES;
                let range = format!("bytes={first}-{}", first + MAX_READ_BYTES - 1);
                http.get(format!("{url}/read?path=/f{}", below(files.count))).header("range", range)
            };
            let began = Instant::now();
            let error = send(request.bearer_auth(&token)).await.err();
            samples.push(Sample { began, took: began.elapsed(), is_write, error });
            if pause_us > 0 {
                sleep(Duration::from_micros(below(2 * pause_us))).await;
            }
        }
        samples
    })
}
