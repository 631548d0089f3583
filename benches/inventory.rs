//! Measures the cost of inventories in an idle cluster and while files are replaced.
//!
//! `cargo bench --bench inventory` starts one directory node and four file servers with frequent inventories, and
//! writes 100,000 small files. It prints how many copies an inventory had to list individually because their checksum
//! differed: when idle, and at 1,000 updates per second whose old versions are deleted at once. It fails if any copy is
//! listed when idle. `FILES`, `RATE` and `SECONDS` in the environment change the size.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;

use std::process::ExitCode;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use ringmaster_harness::{Cluster, Setup};
use serde_json::json;
use sizes::env_number;
use tokio::time::{Instant, sleep, sleep_until};

const CLIENTS: usize = 64;
const INVENTORY_INTERVAL: Duration = Duration::from_secs(4);

#[tokio::main]
async fn main() -> ExitCode {
    let (files, rate, seconds) = (env_number("FILES", 100_000), env_number("RATE", 1_000), env_number("SECONDS", 30));
    let setup = Setup::new(1, 4).with("RINGMASTER__GARBAGE__INVENTORY", format!("{INVENTORY_INTERVAL:?}"));
    let cluster = Cluster::set_up(setup.with("RINGMASTER__GARBAGE__LINGER", "1s")).await;
    assert_eq!(cluster.post(&cluster.admin, 0, "/admin/policy", &json!({"versions_keep": 0})).await.0, 200);
    let put = async |call: &str, file: u64| {
        let (status, response) = cluster.put(&cluster.admin, 0, &format!("/{call}?path=/{file}"), "small", &[]).await;
        assert!((200..300).contains(&status), "{response}");
    };
    stream::iter(0..files).for_each_concurrent(CLIENTS, |file| put("write", file)).await;
    sleep(INVENTORY_INTERVAL).await;

    println!(
        "{:>10} {:>12} {:>12} {:>12}  of {} copies a server",
        "updates/s",
        "deleted/s",
        "inventories",
        "each listed",
        files / 2
    );
    let at_rest = measure(&cluster, 0, sleep(Duration::from_secs(seconds))).await;
    let begun = Instant::now();
    let updates = stream::iter(0..rate * seconds).for_each_concurrent(CLIENTS, async |at| {
        sleep_until(begun + Duration::from_micros(at * 1_000_000 / rate)).await;
        // A prime stride spreads the updates and avoids concurrent updates of one file.
        put("update", at * 7_919 % files).await;
    });
    measure(&cluster, rate * seconds, updates).await;
    if at_rest == 0.0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs `work`, prints a table row and returns the mean number of copies listed per inventory.
async fn measure(cluster: &Cluster, updates: u64, work: impl Future<Output = ()>) -> f64 {
    let (begun, before) = (Instant::now(), counts(cluster).await);
    work.await;
    let (seconds, after) = (begun.elapsed().as_secs_f64(), counts(cluster).await);
    let [deleted, inventories, listed] = [0, 1, 2].map(|at| after[at] - before[at]);
    let each = listed / inventories;
    println!("{:>10.0} {:>12.0} {inventories:>12} {each:>12.0}", updates as f64 / seconds, deleted / seconds);
    each
}

/// Copies deleted, inventories, and copies listed, of all servers together.
async fn counts(cluster: &Cluster) -> [f64; 3] {
    let mut metrics = String::new();
    for server in &cluster.servers {
        metrics += &cluster.metrics(server).await;
    }
    ["deleted", "inventories", "inventory_listed"].map(|name| {
        let name = format!("ringmaster_fileserver_{name}_total ");
        metrics.lines().filter_map(|line| line.strip_prefix(&name)?.parse::<f64>().ok()).sum()
    })
}
