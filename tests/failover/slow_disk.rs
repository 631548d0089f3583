//! A leader with slow syncs hands over to a node with a faster disk, if there is one.

use std::fs::File;
use std::io::Write as _;
use std::time::{Duration, Instant};

use crate::work::Workload;
use ringmaster_harness::{Cluster, Process, Setup, until, within};

const CLIENTS: usize = 4;
/// The largest allowed sync delay. A successor's syncs may take a quarter of it, which even a busy disk achieves.
const SYNC_DELAY_MS: u64 = 1_000;
/// A leader that could not hand over tries again after a minute.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(200);

/// Adds `delay` to every sync of a node's log, from its next start.
fn slow_down(node: &Process, delay: &str) {
    let mut file = File::options().append(true).open(&node.config).expect("its configuration");
    // Appends a `[raft]` table.
    writeln!(file, "\n[raft]\nsync_delay = \"{delay}\"").expect("its configuration is written");
}

/// How often the first node has handed over because of its disk.
fn handover_count(cluster: &Cluster) -> usize {
    cluster.nodes[0].log_text().matches("so another node is now the leader").count()
}

/// Makes the first node leader if necessary, and waits until it has handed over more than `before` times.
async fn wait_for_handover(cluster: &Cluster, before: usize) {
    within(HANDOVER_TIMEOUT, "the node with the slow disk hands over, and says why", async || {
        if handover_count(cluster) == before && cluster.leader().await != 0 {
            // The node has not led yet, or lost an election before it had measured enough syncs.
            drop(cluster.client().transfer(Some(1)).await);
        }
        handover_count(cluster) > before && cluster.leader().await != 0
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_slow_disk_hands_over_permanently() {
    // Electing the slow node takes two of its syncs.
    let setup =
        Setup::new(3, 2).with("RINGMASTER__RAFT__ELECTION_MIN", "3s").with("RINGMASTER__RAFT__ELECTION_MAX", "5s");
    let mut cluster = Cluster::prepare(&setup);
    slow_down(&cluster.nodes[0], &format!("{SYNC_DELAY_MS}ms"));
    cluster.open().await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    let start = Instant::now();
    wait_for_handover(&cluster, 0).await;
    println!("it came to lead and has handed over after {:?}", start.elapsed());
    let admin = cluster.client();
    until("everybody hears how slow its disk is", async || {
        let status = admin.cluster().await;
        status.is_ok_and(|status| {
            status.nodes.iter().any(|node| node.node_id == 1 && node.sync_ms.is_some_and(|ms| ms >= SYNC_DELAY_MS))
        })
    })
    .await;
    // Only an election may make the slow node leader again, and it then hands over again.
    let settled = Instant::now();
    while settled.elapsed() < Duration::from_secs(8) {
        work.wait_for_progress().await;
        let before = handover_count(&cluster);
        if cluster.leader().await == 0 {
            println!("it leads again");
            wait_for_handover(&cluster, before).await;
        }
    }
    let report = work.finish(&cluster).await;
    report.print("a leader whose disk crawls");
    report.expect_clean();
    report.expect_no_failed_request();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_handover_when_all_disks_are_slow() {
    // A vote waits for two syncs, one after the other, and elections have to give them time.
    let setup = Setup::new(3, 2)
        .with("RINGMASTER__RAFT__SYNC_DELAY", "250ms")
        .with("RINGMASTER__RAFT__ELECTION_MIN", "1500ms")
        .with("RINGMASTER__RAFT__ELECTION_MAX", "2500ms");
    let cluster = Cluster::set_up(setup).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    let leader = cluster.leader().await;
    let term = cluster.metric(leader, "ringmaster_raft_term").await;
    // Any leader will do: an election does not count as a handover.
    within(HANDOVER_TIMEOUT, "a leader has seen that all crawl", async || {
        cluster.nodes.iter().any(|node| node.log_text().contains("no other node is clearly faster"))
    })
    .await;
    for _ in 0..3 {
        work.wait_for_progress().await;
    }
    let handover_count = cluster.nodes.iter().any(|node| node.log_text().contains("so another node is now the leader"));
    assert!(!handover_count, "leadership went round");
    println!("term {term}, later {}", cluster.metric(leader, "ringmaster_raft_term").await);
    let report = work.finish(&cluster).await;
    report.print("every disk crawls");
    report.expect_clean();
}
