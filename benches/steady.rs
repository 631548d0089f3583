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
use sizes::number;
use times::Times;

const PARTS: u32 = 20;
/// Maximum p99, as a multiple of the median.
const LONGEST: u64 = 3;

/// The latencies of `/mkdir` and `/write`.
type Both = [Times; 2];

fn main() -> ExitCode {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime").block_on(run())
}

async fn run() -> ExitCode {
    let part = Duration::from_secs(number("SECONDS", 300)) / PARTS;
    let mut cluster = Cluster::start(3, 4).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let (taken, failed) = (Arc::new(Mutex::new(Both::default())), Arc::new(AtomicU64::new(0)));
    let clients: Vec<_> = (0..number("CLIENTS", 64))
        .map(|client| {
            let (http, url, user) = (cluster.http.clone(), cluster.url(leader).to_owned(), cluster.admin.clone());
            tokio::spawn(work(http, url, user, client, Arc::clone(&taken), Arc::clone(&failed)))
        })
        .collect();
    // Warms the caches.
    tokio::time::sleep(Duration::from_secs(3)).await;
    *taken.lock().expect("no client panics") = Both::default();

    println!("{:>6} {:>9} {:>14} {:>14}  ms, the median and the 99th percentile", "s", "requests", "/mkdir", "/write");
    let mut all = Both::default();
    for at in 1..=PARTS {
        if at == PARTS / 3 {
            cluster.servers.iter().chain(&cluster.nodes).for_each(|process| assert!(process.is_started()));
            let node = &mut cluster.nodes[follower];
            let pid = rustix::process::Pid::from_raw(node.pid().cast_signed()).expect("a process");
            rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("told");
            assert_eq!(node.wait_exit().await, Some(0));
            node.start();
            println!("{:>6} a follower is started again", (part * at).as_secs());
        }
        tokio::time::sleep(part).await;
        let part_taken = std::mem::take(&mut *taken.lock().expect("no client panics"));
        print(&(part * at).as_secs().to_string(), &part_taken);
        all.iter_mut().zip(part_taken).for_each(|(all, part)| all.join(part));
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
            all.iter().all(|all| all.percentile(99) <= LONGEST * all.percentile(50)),
        ),
    ];
    for (bound, holds) in bounds {
        println!("{} {bound}", if holds { "ok    " } else { "BROKEN" });
    }
    if bounds.iter().all(|(_, holds)| *holds) { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn print(when: &str, both: &Both) {
    let requests: usize = both.iter().map(Times::count).sum();
    println!("{when:>6} {requests:>9} {:>14} {:>14}", both[0], both[1]);
}

async fn work(
    http: reqwest::Client,
    url: String,
    user: User,
    client: u64,
    taken: Arc<Mutex<Both>>,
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
            let answer = request.bearer_auth(&user.token).send().await;
            let is_good = answer.as_ref().is_ok_and(|answer| answer.status().is_success());
            if !is_good {
                eprintln!("{answer:?}");
                failed.fetch_add(1, Ordering::Relaxed);
            }
            taken.lock().expect("no client panics")[which].add(begun.elapsed());
        }
    }
}
