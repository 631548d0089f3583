//! Concurrent writers share syncs of the Raft log.

use std::sync::Arc;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::strace::Trace;
use ringmaster_harness::{Cluster, Setup};

const WRITERS: usize = 64;
const ROUNDS: usize = 10;

#[tokio::test(flavor = "multi_thread")]
async fn sixty_four_writers_share_syncs() {
    // With slow syncs the size of a batch depends on the number of writers, and not on how busy the machine is.
    let setup = Setup::new(3, 2).with("RINGMASTER__RAFT__SYNC_DELAY", "50ms").with_long_election_timeout();
    let cluster = Arc::new(Cluster::set_up(setup).await);
    for writer in 0..WRITERS {
        let (status, response) =
            cluster.put(&cluster.admin, writer % 3, &format!("/write?path=/locks/{writer}"), "x", &[]).await;
        assert_eq!(status, 201, "{response}");
    }
    let leader = cluster.leader().await;
    let before = (
        cluster.metric(leader, "ringmaster_raft_log_syncs_total").await,
        cluster.metric(leader, "ringmaster_raft_commits_total").await,
    );
    let mut writers = Vec::new();
    for writer in 0..WRITERS {
        let cluster = cluster.clone();
        writers.push(tokio::spawn(async move {
            for round in 0..ROUNDS {
                let admin = &cluster.admin;
                let (status, held) =
                    cluster.post(admin, leader, "/lock", &json!({"path": format!("/locks/{writer}")})).await;
                assert_eq!(status, 200, "{held}");
                assert_eq!(
                    cluster.post(admin, leader, "/unlock", &json!({"lock_token": held["lock_token"]})).await.0,
                    204
                );
                let made = json!({"path": format!("/made-{writer}-{round}")});
                assert_eq!(cluster.post(admin, leader, "/mkdir", &made).await.0, 201);
            }
        }));
    }
    for writer in writers {
        writer.await.expect("the writer finished");
    }
    assert_eq!(cluster.leader().await, leader, "the counters are one leader's");
    let syncs = cluster.metric(leader, "ringmaster_raft_log_syncs_total").await - before.0;
    let commits = cluster.metric(leader, "ringmaster_raft_commits_total").await - before.1;
    println!(
        "{WRITERS} writers: {commits} commits, {syncs} syncs, {:.1} commits a sync",
        commits as f64 / syncs as f64
    );
    assert!(commits >= (WRITERS * ROUNDS * 3) as u64);
    assert!(syncs * 8 <= commits, "{syncs} syncs for {commits} commits");
}

/// Every `fdatasync` call of the nodes is slowed to a quarter of a second. A write that is acknowledged sooner was not
/// synced, and one that waits for the leader's sync and then for a follower's takes half a second. The fastest of
/// several writes is checked against both bounds, because a busy machine only makes writes slower.
#[tokio::test(flavor = "multi_thread")]
async fn one_writer_waits_for_two_syncs_in_parallel() {
    const SYNC: Duration = Duration::from_millis(250);
    const WRITES: u32 = 8;
    if !Trace::is_available() {
        return;
    }
    // A vote takes two such syncs, so elections must wait longer than that.
    let setup =
        Setup::new(3, 2).with("RINGMASTER__RAFT__ELECTION_MIN", "2s").with("RINGMASTER__RAFT__ELECTION_MAX", "4s");
    let mut cluster = Cluster::prepare(&setup);
    for node in &mut cluster.nodes {
        Trace::with_delay(node, "fdatasync", SYNC);
    }
    cluster.open().await;
    let leader = cluster.leader().await;
    let before = cluster.metric(leader, "ringmaster_raft_log_syncs_total").await;
    let mut fastest = Duration::MAX;
    for write in 0..WRITES {
        let start = Instant::now();
        let (status, response) =
            cluster.post(&cluster.admin, leader, "/mkdir", &json!({"path": format!("/{write}")})).await;
        assert_eq!(status, 201, "{response}");
        fastest = fastest.min(start.elapsed());
    }
    let syncs = cluster.metric(leader, "ringmaster_raft_log_syncs_total").await - before;
    println!("one writer: fastest {fastest:?}, {syncs} syncs for {WRITES} commits");
    assert!(fastest >= SYNC, "a write was acknowledged before its sync");
    assert!(fastest < SYNC * 2, "the syncs of leader and follower wait for one another: {fastest:?}");
    assert!(syncs <= u64::from(WRITES) + 2, "{syncs} syncs for {WRITES} commits");
}
