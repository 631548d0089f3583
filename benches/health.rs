//! How quickly a cluster with many files reports its health.
//!
//! `cargo bench --bench health` writes a million small files to one directory node and three file servers, kills two of
//! the servers and runs `ringmaster status` repeatedly. It fails if a run takes more than a second or says "Healthy"
//! after the failure, or if the unreadable files are not counted exactly within a minute of their servers being
//! declared down. `FILES` and `WRITERS` in the environment change the sizes.

#![allow(clippy::print_stdout, reason = "a benchmark's output is its purpose")]

mod sizes;
mod small_files;

use std::process::Command;
use std::time::{Duration, Instant};

use ringmaster_harness::{Cluster, Setup};
use serde_json::Value;
use sizes::env_number;

const RESPONSE_LIMIT: Duration = Duration::from_secs(1);
const REPORT_LIMIT: Duration = Duration::from_secs(60);

#[tokio::main]
async fn main() {
    let files = env_number("FILES", 1_000_000);
    let mut cluster = Cluster::set_up(Setup::new(1, 3).with_long_election_timeout()).await;
    let start = Instant::now();
    small_files::fill(&cluster, files, env_number("WRITERS", 128)).await;
    println!("{files} files written in {:.1?}", start.elapsed());
    poll_status(&cluster, "healthy", |status| status["level"] == "healthy");

    cluster.servers[1].kill();
    cluster.servers[2].kill();
    cluster.wait_state(1, "down").await;
    cluster.wait_state(2, "down").await;
    let status = poll_status(&cluster, "unreadable files counted", |status| {
        assert_ne!(status["level"], "healthy");
        status["level"] == "unavailable" && status["data"]["measuring"] == false
    });
    println!("{}", status["data"]);
    let survivor = cluster.ring_row(0).await;
    let surviving: u64 = ["primaries", "backups"].iter().filter_map(|field| survivor[field].as_u64()).sum();
    assert_eq!(status["data"]["unreadable_files"], files - surviving);
    assert_eq!(status["data"]["endangered_files"], surviving);
}

/// Runs `ringmaster status` until it reports the `expected` state, and returns that report.
fn poll_status(cluster: &Cluster, name: &str, expected: impl Fn(&Value) -> bool) -> Value {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.args(["--json", "status"]).env("XDG_CONFIG_HOME", cluster.dir.path());
    command.env("RINGMASTER_URL", cluster.url(0)).env("RINGMASTER_TOKEN", &cluster.admin.token);
    let (start, mut slowest) = (Instant::now(), Duration::ZERO);
    loop {
        let run_start = Instant::now();
        let status = serde_json::from_slice(&command.output().expect("the program starts").stdout).expect("JSON");
        slowest = slowest.max(run_start.elapsed());
        assert!(start.elapsed() < REPORT_LIMIT, "not reported in time: {name}; {status}");
        if expected(&status) {
            println!("{name} after {:.1?}; the slowest `status` took {slowest:.0?}", start.elapsed());
            assert!(slowest < RESPONSE_LIMIT);
            return status;
        }
        std::thread::sleep(Duration::from_millis(250));
    }
}
