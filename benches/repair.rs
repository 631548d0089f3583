//! What a repair costs users, and how long a dead server's files take to be fully replicated again.
//!
//! `cargo bench --bench repair` starts three directory nodes and five file servers, writes files, and measures readers and writers
//! for one turn. It then kills a file server and measures for another turn, or until the repair ends. The users then stop, and the
//! repair finishes on an idle cluster. It fails if the p99 of reads or writes more than doubles, or if there is an election.
//!
//! | variable | default | meaning |
//! |---|---|---|
//! | `BINARY` | this build | the `ringmaster` program to measure |
//! | `FILES`, `BYTES` | 3000, 524288 | the stored files; a read takes at most 1 MiB of one |
//! | `CLIENTS` | 4 | readers; 0 also starts with a cold page cache and times plain copies for comparison |
//! | `WRITERS`, `WRITE_BYTES` | half of `CLIENTS`, 4096 | writers, and the size of their files |
//! | `PAUSE_MS` | 0 | mean pause of each user between requests |
//! | `TURN_MS` | 10000 | length of a turn |
//! | `IOPS` | unlimited | operations a second of each file server's own disk, which three of them share with a directory node; each turn starts with a cold page cache; needs root |
//! | `BANDWIDTH`, `SERVER_BANDWIDTH`, `STREAMS` | | the `replication` settings of these names |

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;
mod throttle;

use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use ringmaster_harness::{Cluster, Process, Setup, files_below, noise, until};
use rustix::fs::{Advice, fadvise};
use sizes::number;
use throttle::Disks;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinHandle;
use tokio::time::sleep;

/// Clients that write the stored files.
const FILLERS: usize = 8;
const MAX_READ_BYTES: u64 = 1 << 20;
/// A file server counts as idle 5 seconds after its last user.
const UNTIL_IDLE: Duration = Duration::from_secs(5);

/// The start and the duration of each request.
type Samples = Vec<(Instant, Duration)>;
type Turn = std::ops::Range<Instant>;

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
    let (files, bytes, iops) = (number("FILES", 3000), number("BYTES", 512 * 1024), number("IOPS", 0));
    let (readers, turn) = (number("CLIENTS", 4), Duration::from_millis(number("TURN_MS", 10_000)));
    let writers = number("WRITERS", readers / 2);
    // Declared before the cluster, so that it is dropped after it.
    let disks = (iops > 0).then(|| Disks::mount(5));
    let mut cluster = start(disks.as_ref()).await;
    let began = Instant::now();
    fill(&cluster, files, bytes as usize).await;
    println!("{files} files of {bytes} bytes written in {:.1} s", began.elapsed().as_secs_f64());
    // Pending writes and discards, also of an earlier run, would disturb the turns.
    rustix::fs::syncfs(File::open(cluster.dir.path()).expect("a directory")).expect("synced");
    if let Some(disks) = &disks {
        disks.limit(cluster.nodes.iter().chain(&cluster.servers).map(Process::pid), iops);
    }
    let cool = |cluster: &Cluster| {
        if iops > 0 || readers == 0 {
            cluster.servers.iter().for_each(|server| forget(&server.data));
        }
    };

    let stop = Arc::new(AtomicBool::new(false));
    let users = [("reads", readers, false), ("writes", writers, true)].map(|(name, count, writes)| {
        (name, (0..count).map(|client| user(&cluster, client, writes, files, bytes, &stop)).collect::<Vec<_>>())
    });
    sleep(turn / 5).await;
    cool(&cluster);
    let (began, first_term) = (Instant::now(), term(&cluster).await);
    sleep(turn).await;
    let normal = began..Instant::now();

    let killed = Instant::now();
    cluster.servers[0].kill();
    until("the file server is declared down", async || {
        let ring = cluster.get(0, "/ring").await.1;
        ring["servers"].as_array().is_some_and(|rows| rows.iter().any(|row| row["state"] == "down"))
    })
    .await;
    println!("declared down after {:.1} s", killed.elapsed().as_secs_f64());
    cool(&cluster);
    let mut repair = Instant::now()..Instant::now();
    if readers + writers > 0 {
        repair = follow(&cluster, "beside users", bytes, turn).await;
        stop.store(true, Ordering::Relaxed);
        follow(&cluster, "after the users stop", bytes, UNTIL_IDLE).await;
    }
    follow(&cluster, "on the idle cluster", bytes, Duration::from_secs(900)).await;
    assert!(!is_pending(&cluster).await, "the repair does not end");
    println!("fully replicated {:.1} s after the kill", killed.elapsed().as_secs_f64());
    if readers == 0 && iops == 0 {
        let bare = copy_bare(&cluster.servers[0].data, &cluster.dir.path().join("bare"));
        println!("the dead server's folder is copied and synced in {:.1} s", bare.as_secs_f64());
        let rate = copy_one_by_one(&cluster.dir.path().join("plain"), bytes as usize);
        println!("plain files of that size are copied and synced at {rate:.0} a second, {FILLERS} at once");
    }

    let mut holds = verdict(term(&cluster).await == first_term, "no election");
    for (name, tasks) in users.into_iter().filter(|(_, tasks)| !tasks.is_empty()) {
        let mut samples = Samples::new();
        for task in tasks {
            samples.extend(task.await.expect("a user ends"));
        }
        let usual = p99(name, "normally", &samples, &normal);
        let ratio = p99(name, "during repair", &samples, &repair) / usual;
        holds &=
            verdict(ratio <= 2.0, &format!("the p99 of {name} is {ratio:.2} times the normal one; the limit is 2"));
    }
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

async fn start(disks: Option<&Disks>) -> Cluster {
    let mut setup = Setup::new(3, 5).without_grace_periods().without_file_cache();
    for (name, key) in [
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

async fn is_pending(cluster: &Cluster) -> bool {
    cluster.get(0, "/replication").await.1["pending"] != 0
}

/// Waits for the end of the repair, at most for `limit`, and prints its speed. Returns the time in which it certainly ran.
async fn follow(cluster: &Cluster, phase: &str, file_bytes: u64, limit: Duration) -> Turn {
    let copied = async || {
        let mut bytes = 0;
        for node in 0..cluster.nodes.len() {
            bytes += cluster.metric(node, "ringmaster_repair_bytes_total").await;
        }
        bytes
    };
    let (began, before) = (Instant::now(), copied().await);
    let mut running = began;
    while began.elapsed() < limit && is_pending(cluster).await {
        running = Instant::now();
        sleep(Duration::from_millis(250)).await;
    }
    let (seconds, bytes) = (began.elapsed().as_secs_f64(), (copied().await - before) as f64);
    if running > began {
        let (mib, copies) = (bytes / f64::from(1 << 20), bytes / file_bytes as f64);
        println!(
            "{phase}: {mib:.0} MiB in {seconds:.1} s, {:.1} MiB/s, {:.0} copies/s",
            mib / seconds,
            copies / seconds
        );
    }
    began..running
}

/// Prints the latencies of the requests that began in a turn. Returns their p99 in ms, or NaN if there are none.
fn p99(name: &str, phase: &str, samples: &Samples, turn: &Turn) -> f64 {
    let mut times: Vec<_> = samples.iter().filter(|(at, _)| turn.contains(at)).map(|(_, took)| *took).collect();
    times.sort_unstable();
    let [p50, p99] = [50, 99]
        .map(|percent| times.get(times.len() * percent / 100).map_or(f64::NAN, |took| took.as_secs_f64() * 1e3));
    println!("{name:>13} {phase:<13} {:>6} requests, p50 {p50:>6.1} ms, p99 {p99:>6.1} ms", times.len());
    p99
}

fn verdict(holds: bool, claim: &str) -> bool {
    println!("{} {claim}", if holds { "ok    " } else { "BROKEN" });
    holds
}

/// Drops the synced files below a directory from the page cache.
fn forget(dir: &Path) {
    for file in files_below(dir).into_iter().filter_map(|path| File::open(path).ok()) {
        fadvise(&file, 0, None, Advice::DontNeed).expect("advised");
    }
}

/// How many files of so many bytes the disk copies in a second, where each is a file of its own.
fn copy_one_by_one(dir: &Path, bytes: usize) -> f64 {
    let (each, content) = (((32 << 20) / bytes).clamp(1, 1_000), noise(2, bytes));
    let folders: Vec<_> = (0..FILLERS).map(|number| dir.join(number.to_string())).collect();
    for folder in &folders {
        std::fs::create_dir_all(folder).expect("made");
        (0..each).for_each(|number| std::fs::write(folder.join(number.to_string()), &content).expect("written"));
    }
    rustix::fs::syncfs(File::open(dir).expect("a directory")).expect("synced");
    forget(dir);
    let begun = Instant::now();
    std::thread::scope(|scope| {
        for folder in &folders {
            scope.spawn(|| copy_bare(folder, &folder.with_extension("copy")));
        }
    });
    (FILLERS * each) as f64 / begun.elapsed().as_secs_f64()
}

/// Copies all files of a directory, each synced.
fn copy_bare(from: &Path, to: &Path) -> Duration {
    let (begun, mut left) = (Instant::now(), vec![(from.to_owned(), to.to_owned())]);
    while let Some((from, to)) = left.pop() {
        std::fs::create_dir_all(&to).expect("made");
        for entry in std::fs::read_dir(from).expect("a directory").flatten() {
            let to = to.join(entry.file_name());
            if entry.path().is_dir() {
                left.push((entry.path(), to));
            } else {
                std::fs::copy(entry.path(), &to).expect("copied");
                File::open(to).and_then(|file| file.sync_all()).expect("synced");
            }
        }
    }
    begun.elapsed()
}

async fn fill(cluster: &Cluster, files: u64, bytes: usize) {
    let body = bytes::Bytes::from(noise(1, bytes));
    let next = Arc::new(AtomicU64::new(0));
    let tasks: Vec<_> = (0..FILLERS)
        .map(|_| {
            let (http, url, token) = (cluster.http.clone(), cluster.url(0).to_owned(), cluster.admin.token.clone());
            let (next, body) = (next.clone(), body.clone());
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= files {
                        return;
                    }
                    let call = format!("{url}/write?path=/f{number}");
                    let answer = http.put(call).bearer_auth(&token).body(body.clone()).send().await.expect("an answer");
                    assert!(answer.status().is_success(), "{}", answer.status());
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("a writer ends");
    }
}

/// Reads random files or writes new ones until `stop`, and times each request up to its last byte.
fn user(
    cluster: &Cluster,
    client: u64,
    writes: bool,
    files: u64,
    bytes: u64,
    stop: &Arc<AtomicBool>,
) -> JoinHandle<Samples> {
    let url = cluster.url(client as usize % cluster.nodes.len()).to_owned();
    let (http, token, stop) = (cluster.http.clone(), cluster.admin.token.clone(), Arc::clone(stop));
    let body = bytes::Bytes::from(noise(3, number("WRITE_BYTES", 4096) as usize));
    let (pause_us, mut state) = (number("PAUSE_MS", 0) * 1000, 2 * client + u64::from(writes));
    let mut below = move |limit: u64| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % limit
    };
    tokio::spawn(async move {
        let mut samples = Samples::new();
        while !stop.load(Ordering::Relaxed) {
            let request = if writes {
                http.put(format!("{url}/write?path=/w{client}-{}", samples.len())).body(body.clone())
            } else if bytes <= MAX_READ_BYTES {
                http.get(format!("{url}/read?path=/f{}", below(files)))
            } else {
                let first = below(bytes / MAX_READ_BYTES) * MAX_READ_BYTES;
                let range = format!("bytes={first}-{}", first + MAX_READ_BYTES - 1);
                http.get(format!("{url}/read?path=/f{}", below(files))).header("range", range)
            };
            let began = Instant::now();
            let response = request.bearer_auth(&token).send().await.expect("a response");
            assert!(response.status().is_success(), "{}", response.status());
            response.bytes().await.expect("a body");
            samples.push((began, began.elapsed()));
            if pause_us > 0 {
                sleep(Duration::from_micros(below(2 * pause_us))).await;
            }
        }
        samples
    })
}
