//! Measures how the on-disk index scales with the number of files and file servers.
//!
//! `cargo bench --bench index` fills two one-node clusters with `Write` commands through Raft (metadata only): one with
//! 10,000 files and 4 file servers, the other with a million files and 1,000 servers. For each it prints the commit
//! rate, and times dry runs of a write, a file server's failure, its return and one inventory range. It then starts the
//! real binary on both and measures startup time, memory, `/stat`, commits, and pages of `/list`, `/all` and S3. The
//! clusters alternate, so that background load affects them equally. Finally it permanently deletes the larger
//! cluster's files under concurrent reads. It fails if a design limit is exceeded. `ENTRIES`, `SERVERS` and `ROUNDS` in
//! the environment change the size; `DELETE=0` skips the deletion.

#![allow(clippy::print_stdout, reason = "a benchmark's output is its purpose")]

mod alone;
mod filled;
mod node;
#[path = "../sizes/mod.rs"]
mod sizes;
#[allow(dead_code, reason = "another benchmark has it, too")]
mod times;

use std::process::ExitCode;
use std::time::Duration;

use filled::FilledCluster;
use node::MeasuredNode;
use ringmaster::consensus::inspect;
use sizes::env_number;

const BASELINE_FILES: u64 = 10_000;
const BASELINE_SERVERS: u64 = 4;
const DRY_RUNS: u64 = 2_000;

const MEMORY_LIMIT: u64 = 500 << 20;
/// In files per second.
const MIN_DELETION_RATE: f64 = 5_000.0;
const READY_LIMIT: Duration = Duration::from_secs(5);
/// Rows that a server's failure may change: the server, the ring, the clock, the count of writable servers and the loss
/// signal.
const ROWS_LIMIT: usize = 5;
/// Absolute tolerance when very fast operations are compared with the small cluster.
const NOISE_MICROS: u64 = 50;

fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    let sizes = [(BASELINE_FILES, BASELINE_SERVERS), (env_number("ENTRIES", 1_000_000), env_number("SERVERS", 1_000))];
    runtime.block_on(run(sizes, env_number("ROUNDS", 10), env_number("DELETE", 1) > 0))
}

async fn run(sizes: [(u64, u64); 2], rounds: u64, deletes: bool) -> ExitCode {
    let (mut clusters, mut dirs) = (Vec::new(), Vec::new());
    for (files, servers) in sizes {
        let dir = tempfile::tempdir().expect("a temporary directory");
        clusters.push(FilledCluster::new(dir.path(), files, servers).await);
        dirs.push(dir);
    }
    for dry_run in 0..DRY_RUNS {
        for cluster in &mut clusters {
            cluster.dry_run(dry_run).await;
        }
    }
    println!("in ms, the median and the 99th percentile");
    println!(
        "{:>9} {:>7} {:>9} {:>11} {:>11} {:>5} {:>11} {:>11}",
        "files", "servers", "commits/s", "write", "death", "rows", "return", "inventory"
    );
    for (cluster, (_, servers)) in clusters.iter().zip(sizes) {
        println!(
            "{:>9} {servers:>7} {:>9.0} {:>11} {:>11} {:>5} {:>11} {:>11}",
            cluster.files,
            cluster.commit_rate,
            cluster.write,
            cluster.death,
            cluster.rows,
            cluster.rejoin,
            cluster.inventory
        );
        cluster.stop().await;
    }
    let (small, big) = (&clusters[0], &clusters[1]);
    let mut bounds = vec![
        (
            "the death of a server is five rows at most, however much it held",
            small.rows == big.rows && big.rows <= ROWS_LIMIT,
        ),
        ("a write takes at most twice as long", is_comparable(small.write.percentile(50), big.write.percentile(50))),
        ("a death takes at most twice as long", is_comparable(small.death.percentile(50), big.death.percentile(50))),
    ];
    drop(clusters);
    // Only the small cluster: `inspect` verifies every row, which takes 15 minutes for a million files.
    let rows = inspect(&dirs[0].path().join("data")).expect("it can be read").rows;
    println!("{:.2} rows a file", rows as f64 / BASELINE_FILES as f64);

    let mut nodes = Vec::new();
    for (dir, (files, _)) in dirs.into_iter().zip(sizes) {
        nodes.push(MeasuredNode::start(dir, files).await);
    }
    let mut is_idle = true;
    for node in &mut nodes {
        is_idle &= node.wait_until_idle().await;
        node.log_in().await;
        node.create_key().await;
        node.round().await; // Warms the caches of both alike.
        node.clear_measurements();
    }
    for _ in 0..rounds {
        for node in &mut nodes {
            node.round().await;
        }
    }
    println!(
        "\n{:>9} {:>8} {:>8} {:>10} {:>11} {:>11} {:>11} {:>11} {:>11} {:>11}",
        "files", "ready", "memory", "bytes/file", "/stat", "/mkdir", "/list", "/all", "S3 page", "S3 with /"
    );
    for node in &nodes {
        let [list, all, s3, delimited] = &node.pages;
        println!(
            "{:>9} {:>5} ms {:>4} MiB {:>10.0} {:>11} {:>11} {list:>11} {all:>11} {s3:>11} {delimited:>11}",
            node.entries,
            node.ready.as_millis(),
            node.memory() >> 20,
            node.disk_bytes() as f64 / node.entries as f64,
            node.stat,
            node.commit,
        );
    }
    let (small, big) = (&nodes[0], &nodes[1]);
    bounds.extend([
        ("memory under 500 MiB", big.memory() < MEMORY_LIMIT),
        ("restart to ready under 5 s", big.ready < READY_LIMIT),
        ("p99 of /stat at most twice the small one's", big.stat.percentile(99) <= 2 * small.stat.percentile(99)),
        ("at rest within two minutes after the start", is_idle),
    ]);
    if deletes {
        bounds.push(("more than 5,000 files deleted a second", big.delete_all().await > MIN_DELETION_RATE));
    }
    for (bound, holds) in &bounds {
        println!("{} {bound}", if *holds { "ok    " } else { "BROKEN" });
    }
    if bounds.iter().all(|(_, holds)| *holds) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Whether `big` is at most twice `small`, or within noise of it. Both are in microseconds.
const fn is_comparable(small: u64, big: u64) -> bool {
    big <= 2 * small || big <= small + NOISE_MICROS
}
