//! What a repair costs those who read meanwhile, and how long a dead server's files take to be whole again.
//!
//! `cargo bench --bench repair` starts three directory nodes and five file servers as real processes, writes files, and
//! reads at random with a few clients: first in peace, then while everything that a killed file server held is being
//! copied at the default throttle. Both are measured in one run, in turns of the same length. At the end the dead server's disk
//! is copied to another place as it is, and a sample of plain files too, for comparison. It fails when the p99 of
//! the reads during the repair is more than twice that in peace. `FILES`, `BYTES` and `TURN_MS` in the environment change the
//! sizes, `BANDWIDTH` and `STREAMS` the throttle; `CLIENTS=0` has nobody read during the repair, and
//! nothing in the kernel's memory.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;

use std::fs::File;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ringmaster_harness::{Cluster, Setup, files_below, noise};
use rustix::fs::{Advice, fadvise};
use sizes::number;

const WRITERS: usize = 8;

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

async fn run() -> ExitCode {
    let (files, bytes) = (number("FILES", 3000), number("BYTES", 512 * 1024) as usize);
    let turn = Duration::from_millis(number("TURN_MS", 10_000));
    let mut setup = Setup::new(3, 5).without_grace_periods().without_file_cache();
    for (name, key) in
        [("BANDWIDTH", "RINGMASTER__REPLICATION__BANDWIDTH"), ("STREAMS", "RINGMASTER__REPLICATION__STREAMS")]
    {
        if let Ok(value) = std::env::var(name) {
            setup = setup.with(key, value);
        }
    }
    let mut cluster = Cluster::set_up(setup).await;
    let start = Instant::now();
    fill(&cluster, files, bytes).await;
    println!("{files} files of {bytes} bytes written in {:.1} s", start.elapsed().as_secs_f64());

    measure(&cluster, files, turn / 2).await; // Warms the caches.
    let mut peace = measure(&cluster, files, turn).await;

    if number("CLIENTS", 4) == 0 {
        cluster.servers.iter().for_each(|server| forget(&server.data));
    }
    let killed = Instant::now();
    cluster.servers[0].kill();
    let leader = cluster.leader().await;
    let row = loop {
        let ring = cluster.get(leader, "/ring").await.1;
        let url = cluster.servers[0].url.as_str();
        let row = ring["servers"].as_array().and_then(|rows| rows.iter().find(|row| row["url"] == url).cloned());
        match row {
            Some(row) if row["state"] == "down" => break row,
            _ => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    let detected = killed.elapsed();
    println!("declared down after {:.1} s with {} copies to replace", detected.as_secs_f64(), row["moving"]);
    let mut repair = Vec::new();
    let mut left = u64::MAX;
    let copied_before = cluster.metric(leader, "ringmaster_repair_bytes_total").await;
    while left > 0 {
        let turned = measure(&cluster, files, Duration::from_millis(500)).await;
        left = cluster.get(leader, "/replication").await.1["pending"].as_u64().expect("a number");
        // The last turn may have been over before the repair was.
        if left > 0 {
            repair.extend(turned);
        }
        assert!(killed.elapsed() < Duration::from_secs(900), "the repair does not end");
    }
    let whole = killed.elapsed();
    let copied = cluster.metric(leader, "ringmaster_repair_bytes_total").await - copied_before;
    let seconds = (whole - detected).as_secs_f64();
    println!(
        "whole again {:.1} s after the kill: {} MiB copied at {:.1} MiB/s, {:.0} copies a second",
        whole.as_secs_f64(),
        copied >> 20,
        copied as f64 / seconds / f64::from(1 << 20),
        copied as f64 / bytes as f64 / seconds,
    );
    let bare = copy_bare(&cluster.servers[0].data, &cluster.dir.path().join("bare"));
    println!("its whole disk is copied and synced in {:.1} s, as it is", bare.as_secs_f64());
    let rate = copy_one_by_one(&cluster.dir.path().join("plain"), bytes);
    println!("plain files of that size are copied and synced at {rate:.0} a second, {WRITERS} at once");
    peace.sort_unstable();
    repair.sort_unstable();
    println!("\n{:>8} {:>8} {:>10} {:>10}", "", "reads", "p50", "p99");
    for (name, times) in [("peace", &peace), ("repair", &repair)] {
        println!("{name:>8} {:>8} {:>7} µs {:>7} µs", times.len(), percentile(times, 50), percentile(times, 99));
    }
    let holds =
        number("CLIENTS", 4) == 0 || !repair.is_empty() && percentile(&repair, 99) <= 2 * percentile(&peace, 99);
    println!("{} p99 during the repair at most twice that in peace", if holds { "ok    " } else { "BROKEN" });
    if holds { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Has the kernel forget what it holds of the files below a directory.
fn forget(dir: &Path) {
    for file in files_below(dir).into_iter().filter_map(|path| File::open(path).ok()) {
        file.sync_all().expect("synced");
        fadvise(&file, 0, None, Advice::DontNeed).expect("advised");
    }
}

/// How many files of so many bytes the disk copies in a second, where each is a file of its own.
fn copy_one_by_one(dir: &Path, bytes: usize) -> f64 {
    let (each, content) = (((32 << 20) / bytes).clamp(1, 1_000), noise(2, bytes));
    let folders: Vec<_> = (0..WRITERS).map(|number| dir.join(number.to_string())).collect();
    for folder in &folders {
        std::fs::create_dir_all(folder).expect("made");
        (0..each).for_each(|number| std::fs::write(folder.join(number.to_string()), &content).expect("written"));
    }
    forget(dir);
    let begun = Instant::now();
    std::thread::scope(|scope| {
        for folder in &folders {
            scope.spawn(|| copy_bare(folder, &folder.with_extension("copy")));
        }
    });
    (WRITERS * each) as f64 / begun.elapsed().as_secs_f64()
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
    let next = Arc::new(std::sync::atomic::AtomicU64::new(0));
    let tasks: Vec<_> = (0..WRITERS)
        .map(|_| {
            let (http, url, token) = (cluster.http.clone(), cluster.url(0).to_owned(), cluster.admin.token.clone());
            let (next, body) = (next.clone(), body.clone());
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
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

/// Reads random files for so long; the microseconds that each read took, from the request to its last byte.
async fn measure(cluster: &Cluster, files: u64, turn: Duration) -> Vec<u64> {
    let tasks: Vec<_> = (0..number("CLIENTS", 4) as usize)
        .map(|client| {
            let url = cluster.url(client % 3).to_owned();
            let (http, token) = (cluster.http.clone(), cluster.admin.token.clone());
            tokio::spawn(async move {
                let mut state = client as u64 + 1;
                let (start, mut times) = (Instant::now(), Vec::new());
                while start.elapsed() < turn {
                    state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                    let call = format!("{url}/read?path=/f{}", (state >> 33) % files);
                    let began = Instant::now();
                    let answer = http.get(call).bearer_auth(&token).send().await.expect("an answer");
                    assert!(answer.status().is_success(), "{}", answer.status());
                    answer.bytes().await.expect("the bytes");
                    times.push(began.elapsed().as_micros() as u64);
                }
                times
            })
        })
        .collect();
    tokio::time::sleep(turn).await;
    let mut times = Vec::new();
    for task in tasks {
        times.extend(task.await.expect("a reader ends"));
    }
    times
}

fn percentile(sorted: &[u64], percent: usize) -> u64 {
    sorted.get((sorted.len() * percent / 100).min(sorted.len().saturating_sub(1))).copied().unwrap_or(0)
}
