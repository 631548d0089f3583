//! A node whose missing log entries were purged catches up by snapshot, despite crashes.
//!
//! The sender and the receiver are killed in turn, at random points of the transfer, the installation and the catch-up.
//! Every state must stay consistent: `ringmaster verify` finds no violations, and nodes at the same index are
//! identical.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::task::JoinHandle;

use crate::agreement::{expect_consistent, expect_same_state};
use crate::work::{Workload, from_environment};
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{Cluster, DEADLINE, Setup, files_below, until};

const CLIENTS: usize = 4;

/// `RINGMASTER_TEST_ENTRIES=300000 RINGMASTER_TEST_TRANSFER_KILLS=20` is the full size.
struct TestSize {
    entries: u64,
    kills: u64,
    snapshot_after: u64,
}

impl TestSize {
    fn from_env() -> Self {
        let entries = from_environment("RINGMASTER_TEST_ENTRIES").unwrap_or(3_000);
        let kills = from_environment("RINGMASTER_TEST_TRANSFER_KILLS").unwrap_or(4);
        // Several snapshots are taken while the node is down, and the log retains little of that period.
        Self { entries, kills, snapshot_after: entries / 6 }
    }
}

/// Panics if a counter stops changing for a long time. Unlike a total deadline, this tolerates slow machines.
struct StallDetector {
    what: &'static str,
    last: Option<u64>,
    since: Instant,
}

impl StallDetector {
    fn new(what: &'static str) -> Self {
        Self { what, last: None, since: Instant::now() }
    }

    #[track_caller]
    fn observe(&mut self, now: u64) {
        if self.last != Some(now) {
            (self.last, self.since) = (Some(now), Instant::now());
        }
        assert!(self.since.elapsed() < DEADLINE, "{}: nothing moves for {DEADLINE:?}, at {now}", self.what);
    }
}

/// Commits at least `count` more changes at the leader. They create directories with long incompressible names, the
/// cheapest way to grow the state.
async fn make_entries(cluster: &Cluster, count: u64) {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    const WRITERS: usize = 24;
    let leader = cluster.leader().await;
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<JoinHandle<()>> = (0..WRITERS)
        .map(|_| {
            let (http, token, stop) = (cluster.http.clone(), cluster.admin.token.clone(), Arc::clone(&stop));
            let url = format!("{}/mkdir", cluster.url(leader));
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let number = NEXT.fetch_add(1, Ordering::Relaxed);
                    let noise = hex::encode(ringmaster_harness::noise(number, 60));
                    let body = json!({"path": format!("/bulk-{}/{number}-{noise}", number % 64)});
                    drop(http.post(&url).bearer_auth(&token).json(&body).send().await);
                }
            })
        })
        .collect();
    let applied = async || cluster.metric(leader, "ringmaster_raft_commits_total").await;
    let (from, start) = (applied().await, Instant::now());
    let mut stall = StallDetector::new("changes that are made");
    loop {
        tokio::time::sleep(Duration::from_millis(100)).await;
        let committed = applied().await - from;
        if committed >= count {
            println!("{committed} changes in {:?}", start.elapsed());
            break;
        }
        stall.observe(committed);
    }
    stop.store(true, Ordering::Relaxed);
    for writer in writers {
        writer.await.expect("no panic");
    }
}

fn bytes_below(dir: &Path) -> u64 {
    files_below(dir).iter().filter_map(|file| file.metadata().ok()).map(|data| data.len()).sum()
}

fn incoming(data: &Path) -> PathBuf {
    data.join("snapshots/incoming/db")
}

fn names(dir: &Path) -> Vec<String> {
    let names = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.filter_map(|name| name.into_string().ok()).collect()
}

/// The size of a node's newest snapshot.
fn snapshot_bytes(data: &Path) -> u64 {
    let is_complete = |name: &String| name.starts_with(|first: char| first.is_ascii_digit());
    let newest = names(&data.join("snapshots")).into_iter().filter(is_complete).max();
    newest.map_or(0, |name| bytes_below(&data.join("snapshots").join(name).join("db")))
}

/// Polls every millisecond, so that short phases of a transfer are not missed. Returns `false` on timeout.
async fn poll_until(timeout: Duration, mut condition: impl AsyncFnMut() -> bool) -> bool {
    let start = Instant::now();
    while !condition().await {
        if start.elapsed() > timeout {
            return false;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    true
}

struct CatchUpTest {
    cluster: Cluster,
    size: TestSize,
    lagging: usize,
}

impl CatchUpTest {
    async fn leader(&self) -> usize {
        self.cluster.leader().await
    }

    async fn applied(&self, node: usize) -> u64 {
        self.cluster.metric(node, "ringmaster_raft_applied_index").await
    }

    /// Kills the lagging node, and writes until both others have purged the entries that it lacks.
    async fn make_lag(&mut self, entries: u64) {
        let had = self.applied(self.lagging).await;
        self.cluster.nodes[self.lagging].kill();
        make_entries(&self.cluster, entries).await;
        let others: Vec<usize> = (0..3).filter(|node| *node != self.lagging).collect();
        // The leader takes no snapshot while the previous one is in use.
        let start = Instant::now();
        while start.elapsed() < DEADLINE {
            let mut gone = true;
            for node in &others {
                gone &= self.cluster.metric(*node, "ringmaster_raft_purged_index").await > had;
            }
            if gone {
                return;
            }
            make_entries(&self.cluster, self.size.snapshot_after / 2 + 1).await;
        }
        panic!("the log is not purged");
    }

    /// Waits until `share` percent of a snapshot has arrived, or for its installation if `share` exceeds 100. Returns
    /// `false` if that moment was missed.
    async fn wait_for(&self, share: u64, leader: usize) -> bool {
        let (from, to) = (self.cluster.nodes[leader].data.clone(), self.cluster.nodes[self.lagging].data.clone());
        let before = names(&to.join("state"));
        let installs = || {
            !incoming(&to).exists() && names(&to.join("snapshots")).iter().any(|name| name.starts_with("new-"))
                || names(&to.join("state")).iter().any(|name| !before.contains(name) && name != "current.new")
        };
        let target = self.applied(leader).await;
        let mut stall = StallDetector::new("a snapshot on its way");
        for poll in 1_u64.. {
            let (arrived, installing) = (bytes_below(&incoming(&to)), installs());
            if installing || share <= 100 && arrived > 0 && arrived * 100 >= snapshot_bytes(&from).max(1) * share {
                return share > 100 || !installing;
            }
            if poll.is_multiple_of(200) {
                if !self.is_behind(target).await {
                    return false;
                }
                stall.observe(bytes_below(&to));
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        false
    }

    /// The received and total bytes of an interrupted transfer, or `None` if there is none.
    fn partial_transfer(&self, leader: usize) -> Option<(u64, u64)> {
        let (from, to) = (&self.cluster.nodes[leader].data, &self.cluster.nodes[self.lagging].data);
        let (received, all) = (bytes_below(&incoming(to)), snapshot_bytes(from));
        (0 < received && received < all).then_some((received, all))
    }

    async fn wait_caught_up(&self) {
        let target = self.applied(self.leader().await).await;
        let data = &self.cluster.nodes[self.lagging].data;
        let mut stall = StallDetector::new("a node that catches up");
        while self.is_behind(target).await {
            let log = self.cluster.nodes[self.lagging].log_text().len() as u64;
            stall.observe(bytes_below(data).wrapping_add(log));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn is_behind(&self, target: u64) -> bool {
        let url = format!("{}/readyz", self.cluster.url(self.lagging));
        let ready = self.cluster.http.get(url).send().await.is_ok_and(|response| response.status().is_success());
        !ready || self.applied(self.lagging).await < target
    }

    /// Asserts that obsolete snapshots, states and log entries are deleted.
    async fn expect_no_leftovers(&self) {
        let nodes = &self.cluster.nodes;
        until("old snapshots are gone", async || {
            let (snapshots, state) = ("snapshots", "state");
            nodes
                .iter()
                .all(|node| names(&node.data.join(snapshots)).len() == 1 && names(&node.data.join(state)).len() == 2)
        })
        .await;
        for node in nodes {
            let (log, state) = (bytes_below(&node.data.join("raft")), bytes_below(&node.data.join("state")));
            let snapshots = bytes_below(&node.data.join("snapshots"));
            println!("{}: log {log} bytes, state {state}, snapshot {snapshots}", node.name);
            // Closed write-ahead logs of twice the memtable size, plus the entries since the last snapshot.
            let max_bytes = (96 << 20) + self.size.snapshot_after * 1_000;
            assert!(log < max_bytes, "{} keeps {log} bytes", node.name);
        }
    }

    /// Verifies the stopped receiver's state and restarts it. Returns the snapshot bytes received since then, and those
    /// saved by resuming.
    async fn restart_receiver(&mut self) -> (u64, u64) {
        let lagging = self.lagging;
        expect_consistent(&self.cluster.nodes[lagging].data);
        self.cluster.nodes[lagging].start();
        // The restart resets the counters.
        let metric = async |name: &str| self.cluster.metric(lagging, name).await;
        until("it answers", async || {
            let url = format!("{}/healthz", self.cluster.url(lagging));
            self.cluster.http.get(url).send().await.is_ok()
        })
        .await;
        poll_until(Duration::from_secs(5), async || metric("ringmaster_raft_snapshot_received_bytes_total").await > 0)
            .await;
        let resumed_bytes = metric("ringmaster_raft_snapshot_resumed_bytes_total").await;
        (metric("ringmaster_raft_snapshot_received_bytes_total").await, resumed_bytes)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lagging_node_catches_up_by_snapshot_despite_kills() {
    let (size, mut dice) = (TestSize::from_env(), TestRng::for_this_run("the moments of the kills"));
    let setup = Setup::new(3, 2)
        .with("RINGMASTER__RAFT__SNAPSHOT_AFTER", size.snapshot_after)
        .with("RINGMASTER__RAFT__KEEP_LOG", 0)
        // Small pieces give many chances to interrupt a transfer.
        .with("RINGMASTER__RAFT__SNAPSHOT_PIECE", 4096.max(size.entries / 10));
    let cluster = Cluster::set_up(setup).await;
    let lagging = cluster.follower().await;
    let mut trial = CatchUpTest { cluster, size, lagging };
    let work = Workload::start(&trial.cluster, CLIENTS).await;
    work.wait_for_progress().await;
    let entries = trial.size.entries;
    trial.make_lag(entries).await;
    trial.cluster.nodes[lagging].start();
    let (mut kills, mut late, mut resumed, mut received) = (0, 0, 0, 0);
    while kills < trial.size.kills {
        assert!(late <= 10 + 2 * trial.size.kills, "{late} times it was too late for a kill, and {kills} were in time");
        let share = 1 + dice.below(115);
        let leader = trial.leader().await;
        if !trial.wait_for(share, leader).await || trial.leader().await != leader {
            // The node has caught up, so make it lag again.
            println!("it came through");
            late += 1;
            trial.wait_caught_up().await;
            let entries = trial.size.snapshot_after * 2;
            trial.make_lag(entries).await;
            trial.cluster.nodes[lagging].start();
            continue;
        }
        let receiver = kills % 2 == 0;
        work.mark();
        trial.cluster.nodes[if receiver { lagging } else { leader }].kill();
        let partial_transfer = trial.partial_transfer(leader);
        // A kill that was meant for the transfer but came too late does not count.
        let counts = share > 100 || partial_transfer.is_some();
        if counts {
            kills += 1
        } else {
            late += 1
        }
        let (who, number) = (if receiver { "receiver" } else { "sender" }, if counts { kills } else { 0 });
        println!("kill {number}: the {who}, {share} % wanted; there, of all: {partial_transfer:?}");
        if receiver {
            let (came, again) = trial.restart_receiver().await;
            println!("  {again} bytes did not come again");
            (received, resumed) = (received + came, resumed + again);
        } else {
            let next = trial.leader().await;
            assert_ne!(next, leader);
            trial.cluster.nodes[leader].start();
        }
        work.wait_for_progress().await;
    }
    trial.wait_caught_up().await;
    trial.cluster.wait_ready().await;
    work.wait_for_progress().await;
    println!("{kills} kills; {resumed} bytes did not come twice; {received} had come at once after a restart");
    let report = work.finish(&trial.cluster).await;
    report.print("killed senders and receivers of snapshots");
    report.expect_clean();
    report.expect_no_failed_request();
    trial.expect_no_leftovers().await;
    expect_same_state(&mut trial.cluster).await;
}
