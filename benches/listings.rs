//! Checks that 64 concurrent full-page listings by one user delay neither the leader's planning query, which runs four
//! times a second, nor another user's `/stat`.
//!
//! `cargo bench --bench listings` fills a one-node cluster with individually shared directories, which are the most
//! expensive to list. It prints the latency of `plan` and `stat` with and without the listings, and fails if they are
//! blocked. `SHARED` and `SECONDS` in the environment change the size.

#![allow(clippy::print_stdout, reason = "a benchmark's output is its purpose")]

#[path = "index/alone.rs"]
mod alone;
mod sizes;

use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use alone::{propose, start};
use ringmaster::consensus::{Handle, QueryKind};
use ringmaster::domain::plan::{Observed, plan};
use ringmaster::domain::terms::{FileRef, PathRef};
use ringmaster::domain::{Command, FilePath, Outcome, Permission, UserId, command, query};
use sizes::env_number;

const LISTINGS: usize = 64;
const WRITERS: u64 = 64;
/// Maximum p99 of `plan` and `stat` under load. On two cores they compete with a listing for the CPU.
const LIMIT: Duration = Duration::from_millis(100);

fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    runtime.block_on(run(env_number("SHARED", 12_000), Duration::from_secs(env_number("SECONDS", 10))))
}

async fn run(shared: u64, time: Duration) -> ExitCode {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let handle = start(dir.path()).await;
    let (ada, bob) = (signup(&handle, "ada").await, signup(&handle, "bob").await);
    fill(&handle, ada, shared).await;
    let idle = measure(&handle, ada, time).await;
    let (stop, pages) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicU64::new(0)));
    let listings: Vec<_> = (0..LISTINGS)
        .map(|_| {
            let (handle, stop, pages) = (handle.clone(), stop.clone(), pages.clone());
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let page =
                        handle.read_as(QueryKind::Listing, move |store| query::all(store, bob, None, None, 1000));
                    drop(page.await.expect("a page").expect("bob may list"));
                    pages.fetch_add(1, Ordering::Relaxed);
                }
            })
        })
        .collect();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let before = pages.load(Ordering::Relaxed);
    let loaded = measure(&handle, ada, time).await;
    let listed = pages.load(Ordering::Relaxed) - before;
    stop.store(true, Ordering::Relaxed);
    for listing in listings {
        listing.await.expect("it ended");
    }
    println!("{listed} pages in {} s", time.as_secs());
    let mut passed = true;
    for (what, idle, loaded) in [("plan", idle.0, loaded.0), ("stat", idle.1, loaded.1)] {
        println!("{what}: alone {idle}; beside {LISTINGS} listings {loaded}");
        passed &= loaded.p99 < LIMIT;
    }
    handle.shutdown().await;
    if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

struct LatencySummary {
    median: Duration,
    p99: Duration,
    count: usize,
}

impl std::fmt::Display for LatencySummary {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ms = |duration: Duration| duration.as_secs_f64() * 1000.0;
        write!(f, "median {:.1} ms, p99 {:.1} ms ({} times)", ms(self.median), ms(self.p99), self.count)
    }
}

fn summarize(mut times: Vec<Duration>) -> LatencySummary {
    times.sort_unstable();
    LatencySummary { median: times[times.len() / 2], p99: times[times.len() * 99 / 100], count: times.len() }
}

/// Times `plan` and `stat` repeatedly, with pauses of 10 ms.
async fn measure(handle: &Handle, ada: UserId, time: Duration) -> (LatencySummary, LatencySummary) {
    let end = Instant::now() + time;
    let plans = async {
        let mut times = Vec::new();
        while Instant::now() < end {
            let begun = Instant::now();
            let planned = handle.read_local_as(QueryKind::Job, |store| {
                query::signal(store)?;
                plan(store, &Observed { room: 100, ..Observed::default() })
            });
            planned.await.expect("a plan");
            times.push(begun.elapsed());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        summarize(times)
    };
    let stats = async {
        let mut times = Vec::new();
        while Instant::now() < end {
            let begun = Instant::now();
            let file = FileRef::Path(PathRef { owner: None, path: FilePath::parse("/d0/0").expect("a path") });
            let stat = handle.read(move |store| query::stat(store, ada, &file)).await.expect("an answer");
            stat.expect("ada may see it");
            times.push(begun.elapsed());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        summarize(times)
    };
    futures_util::future::join(plans, stats).await
}

async fn signup(handle: &Handle, name: &str) -> UserId {
    match propose(
        handle,
        Command::Signup(command::Signup { username: name.to_owned(), password_hash: "none".to_owned() }),
    )
    .await
    {
        Outcome::User { user_id, .. } => user_id,
        other => panic!("{other:?}"),
    }
}

/// Creates directories ten levels deep and shares each separately.
async fn fill(handle: &Handle, ada: UserId, shared: u64) {
    let next = Arc::new(AtomicU64::new(0));
    let writers: Vec<_> = (0..WRITERS)
        .map(|_| {
            let (handle, next) = (handle.clone(), next.clone());
            tokio::spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= shared {
                        return;
                    }
                    let path = FilePath::parse(&format!("/d{}/{number}/a/b/c/d/e/f/g/h", number % 100));
                    let at = PathRef { owner: None, path: path.expect("a path") };
                    let file =
                        match propose(&handle, Command::Mkdir(command::Mkdir { user: ada, at, keeps_nothing: false }))
                            .await
                        {
                            Outcome::Stat(stat) => FileRef::Id(stat.file_id),
                            other => panic!("{other:?}"),
                        };
                    let (with, permission) = ("bob".to_owned(), Permission::Read);
                    propose(&handle, Command::Share(command::Share { user: ada, file, with, permission })).await;
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.expect("the writer finished");
    }
}
