//! Checks end to end that the cost of a file server's failure does not depend on how many files it holds.
//!
//! `cargo bench --bench death` starts two clusters of three directory nodes and two file servers. It writes 200,000
//! small files to one and 200 to the other, so each file server holds all files of its cluster. It then repeatedly
//! kills (`kill -9`) and restarts a file server in each. It prints the number of Raft entries per failure and the time
//! until the leader reports `down`. There is no third server, so no repairs add to the count. It fails if a failure
//! costs more than one entry. `FILES`, `ROUNDS` and `WRITERS` in the environment change the sizes.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;
mod small_files;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use ringmaster_harness::{Cluster, Setup};
use serde_json::Value;
use sizes::env_number;
use small_files::fill;

const FEW: u64 = 200;
const HEARTBEAT: Duration = Duration::from_millis(200);
const DEAD_AFTER: Duration = Duration::from_secs(1);

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

struct MeasuredCluster {
    files: u64,
    cluster: Cluster,
    deaths: Vec<FailureCost>,
}

struct FailureCost {
    entries: u64,
    /// From `kill -9` until the leader's `/ring` says `down`.
    detected_after: Duration,
    /// The number of files that lost a copy, as the leader first reports it.
    affected_files: u64,
}

async fn run() -> ExitCode {
    let (many, rounds, writers) = (env_number("FILES", 200_000), env_number("ROUNDS", 3), env_number("WRITERS", 64));
    let mut subjects = Vec::new();
    for files in [FEW, many] {
        let setup = Setup::new(3, 2)
            .without_grace_periods()
            .with("RINGMASTER__DETECTION__HEARTBEAT", format!("{}ms", HEARTBEAT.as_millis()))
            .with("RINGMASTER__DETECTION__DEAD_AFTER", format!("{}ms", DEAD_AFTER.as_millis()));
        let cluster = Cluster::set_up(setup).await;
        let start = Instant::now();
        fill(&cluster, files, writers).await;
        println!("{files} files written in {:.1} s", start.elapsed().as_secs_f64());
        subjects.push(MeasuredCluster { files, cluster, deaths: Vec::new() });
    }
    for _ in 0..rounds {
        for subject in &mut subjects {
            subject.kill_and_restart().await;
        }
    }
    println!("\n{:>8} {:>12} {:>20} {:>26}", "files", "files named", "entries per death", "declared down after");
    let mut passed = true;
    for subject in &subjects {
        let of = |pick: fn(&FailureCost) -> String| subject.deaths.iter().map(pick).collect::<Vec<_>>().join(" ");
        println!(
            "{:>8} {:>12} {:>20} {:>26}",
            subject.files,
            subject.deaths[0].affected_files,
            of(|death| death.entries.to_string()),
            of(|death| format!("{:.2}s", death.detected_after.as_secs_f64())),
        );
        passed &= subject.deaths.iter().all(|death| death.entries == 1 && death.affected_files == subject.files);
    }
    println!("{} one entry for each death", if passed { "ok    " } else { "BROKEN" });
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

impl MeasuredCluster {
    /// Kills the first file server, waits until it is declared down, and restarts it with its data.
    async fn kill_and_restart(&mut self) {
        let cluster = &mut self.cluster;
        let leader = cluster.leader().await;
        wait_for_idle_log(cluster, leader).await;
        let before = cluster.metric(leader, "ringmaster_raft_applied_index").await;
        let start = Instant::now();
        cluster.servers[0].kill();
        let (detected_after, affected_files) = loop {
            let row = row(cluster, leader).await;
            if row["state"] == "down" {
                break (start.elapsed(), row["moving"].as_u64().unwrap_or_default());
            }
            assert!(start.elapsed() < Duration::from_secs(60), "it is not declared down");
            tokio::time::sleep(Duration::from_millis(5)).await;
        };
        let entries = cluster.metric(leader, "ringmaster_raft_applied_index").await - before;
        self.deaths.push(FailureCost { entries, detected_after, affected_files });
        cluster.servers[0].start();
        let restarted = Instant::now();
        while row(cluster, leader).await["state"] != "up" || pending(cluster, leader).await > 0 {
            assert!(restarted.elapsed() < Duration::from_secs(900), "it is not taken back");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        println!("{} files taken back in {:.1} s", self.files, restarted.elapsed().as_secs_f64());
    }
}

async fn row(cluster: &Cluster, leader: usize) -> Value {
    let ring = cluster.get(leader, "/ring").await.1;
    let url = cluster.servers[0].url.as_str();
    ring["servers"].as_array().and_then(|rows| rows.iter().find(|row| row["url"] == url).cloned()).unwrap_or_default()
}

async fn pending(cluster: &Cluster, leader: usize) -> u64 {
    cluster.get(leader, "/replication").await.1["pending"].as_u64().unwrap_or(u64::MAX)
}

/// Waits until no entry has been applied for ten heartbeats.
async fn wait_for_idle_log(cluster: &Cluster, leader: usize) {
    let (mut last, mut since) = (0, Instant::now());
    while since.elapsed() < 10 * HEARTBEAT {
        let now = cluster.metric(leader, "ringmaster_raft_applied_index").await;
        if now != last {
            (last, since) = (now, Instant::now());
        }
        tokio::time::sleep(HEARTBEAT / 4).await;
    }
}
