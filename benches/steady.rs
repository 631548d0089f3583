//! Looks for stalls during minutes of concurrent load that include snapshots, compactions and a follower restart.
//!
//! `cargo bench --bench steady` starts three directory nodes and four file servers. 64 clients alternately create
//! directories and write small files at the leader. After a third of the run a follower restarts. It prints p50 and p99
//! for each of 20 intervals and overall. It fails if a request fails, the leader differs at the end, or the overall p99
//! exceeds three times the median. `SECONDS` and `CLIENTS` in the environment change the size.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "a benchmark's output is its purpose")]

mod sizes;
#[allow(dead_code, reason = "another benchmark has it, too")]
#[path = "index/times.rs"]
mod times;

use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ringmaster_harness::{Cluster, User, noise};
use serde_json::json;
use sizes::env_number;
use times::Latencies;

const INTERVALS: u32 = 20;
/// Maximum p99, as a multiple of the median.
const MAX_P99_RATIO: u64 = 3;

/// The latencies of `/mkdir` and `/write`.
type RequestLatencies = [Latencies; 2];

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

async fn run() -> ExitCode {
    let part = Duration::from_secs(env_number("SECONDS", 300)) / INTERVALS;
    let mut cluster = Cluster::start(3, 4).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let (latencies, failed) = (Arc::new(Mutex::new(RequestLatencies::default())), Arc::new(AtomicU64::new(0)));
    let clients: Vec<_> = (0..env_number("CLIENTS", 64))
        .map(|client| {
            let (http, url, user) = (cluster.http.clone(), cluster.url(leader).to_owned(), cluster.admin.clone());
            tokio::spawn(work(http, url, user, client, Arc::clone(&latencies), Arc::clone(&failed)))
        })
        .collect();
    // Warms the caches.
    tokio::time::sleep(Duration::from_secs(3)).await;
    *latencies.lock().expect("no client panics") = RequestLatencies::default();

    println!("{:>6} {:>9} {:>14} {:>14}  ms, the median and the 99th percentile", "s", "requests", "/mkdir", "/write");
    let mut all = RequestLatencies::default();
    for at in 1..=INTERVALS {
        if at == INTERVALS / 3 {
            cluster.servers.iter().chain(&cluster.nodes).for_each(|process| assert!(process.is_started()));
            let node = &mut cluster.nodes[follower];
            let pid = rustix::process::Pid::from_raw(node.pid().cast_signed()).expect("a process");
            rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("told");
            assert_eq!(node.wait_exit().await, Some(0));
            node.start();
            println!("{:>6} a follower is started again", (part * at).as_secs());
        }
        tokio::time::sleep(part).await;
        let interval_latencies = std::mem::take(&mut *latencies.lock().expect("no client panics"));
        print(&(part * at).as_secs().to_string(), &interval_latencies);
        all.iter_mut().zip(interval_latencies).for_each(|(all, part)| all.merge(part));
    }
    clients.iter().for_each(tokio::task::JoinHandle::abort);
    print("all", &all);
    let snapshots = cluster.metric(leader, "ringmaster_raft_snapshots_total").await;
    println!("{snapshots} snapshots of the leader's");
    let bounds = [
        ("no request failed", failed.load(Ordering::Relaxed) == 0),
        ("nobody else leads", cluster.leader().await == leader),
        (
            "p99 at most three times the median",
            all.iter().all(|all| all.percentile(99) <= MAX_P99_RATIO * all.percentile(50)),
        ),
    ];
    for (bound, holds) in bounds {
        println!("{} {bound}", if holds { "ok    " } else { "BROKEN" });
    }
    if bounds.iter().all(|(_, holds)| *holds) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print(when: &str, latencies: &RequestLatencies) {
    let requests: usize = latencies.iter().map(Latencies::count).sum();
    println!("{when:>6} {requests:>9} {:>14} {:>14}", latencies[0], latencies[1]);
}

async fn work(
    http: reqwest::Client,
    url: String,
    user: User,
    client: u64,
    latencies: Arc<Mutex<RequestLatencies>>,
    failed: Arc<AtomicU64>,
) {
    let bytes = noise(client, 4096);
    for at in 0_u64.. {
        let path = format!("/{client}-{at}");
        let requests = [
            http.post(format!("{url}/mkdir")).json(&json!({"path": path})),
            http.put(format!("{url}/write?path={path}/file")).body(bytes.clone()),
        ];
        for (request, which) in requests.into_iter().zip(0..) {
            let begun = Instant::now();
            let response = request.bearer_auth(&user.token).send().await;
            let is_good = response.as_ref().is_ok_and(|response| response.status().is_success());
            if !is_good {
                eprintln!("{response:?}");
                failed.fetch_add(1, Ordering::Relaxed);
            }
            latencies.lock().expect("no client panics")[which].add(begun.elapsed());
        }
    }
}
