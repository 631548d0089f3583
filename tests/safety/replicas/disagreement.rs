//! Replicas that differ are detected, safe mode begins, and the node in the minority is rebuilt.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use rocksdb::{DB, IteratorMode, Options};

use super::{AcknowledgedFiles, generation, make_leader, with_quick_garbage};
use ringmaster_harness::{Cluster, Setup, noise, until, within};

const DISAGREEMENTS: &str = "ringmaster_replica_disagreements_total";
pub(super) const REBUILT: &str = "was rebuilt from a snapshot of node";

/// The state database of a stopped node.
pub(super) fn open_state(data: &Path) -> DB {
    let dir = generation(data);
    DB::open_cf(&Options::default(), &dir, DB::list_cf(&Options::default(), &dir).unwrap()).unwrap()
}

/// Deletes one file's record directly from a node's database, and restarts the node.
pub(super) async fn lose_a_row(cluster: &mut Cluster, node: usize) {
    cluster.nodes[node].kill();
    let db = open_state(&cluster.nodes[node].data);
    let contents = db.cf_handle("contents").unwrap();
    let (key, _) = db.iterator_cf(contents, IteratorMode::Start).next().expect("a file").unwrap();
    db.delete_cf(contents, key).unwrap();
    drop(db);
    cluster.nodes[node].start();
    cluster.wait_ready().await;
}

/// Stops a node and returns whether its state is in safe mode.
fn is_in_safe_mode(cluster: &mut Cluster, node: usize) -> bool {
    cluster.nodes[node].kill();
    let db = open_state(&cluster.nodes[node].data);
    db.get_cf(db.cf_handle("meta").unwrap(), b"safe_mode").unwrap().is_some()
}

/// The exit code and output of `ringmaster cluster check`.
async fn check(cluster: &Cluster, node: usize) -> (Option<i32>, String) {
    let mut command = Command::new(ringmaster_harness::this_release());
    command.args(["--url", cluster.url(node), "cluster", "check"]).env("RINGMASTER_TOKEN", &cluster.admin.token);
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

pub(super) async fn expect_agreement(cluster: &Cluster) {
    until("a full check finds no difference", async || {
        let (code, output) = check(cluster, 0).await;
        code == Some(0) && output.contains("all nodes agree")
    })
    .await;
}

async fn with_files(setup: Setup) -> (Cluster, AcknowledgedFiles) {
    let (cluster, mut files) = (Cluster::set_up(setup).await, AcknowledgedFiles::default());
    for _ in 0..5 {
        files.add(&cluster, 0).await;
    }
    for node in 0..cluster.nodes.len() {
        files.expect_at(&cluster, node, "before the fault").await;
    }
    (cluster, files)
}

#[tokio::test(flavor = "multi_thread")]
async fn sound_replicas_never_disagree() {
    let (mut cluster, mut files) = with_files(Setup::new(3, 2)).await;
    // The node that was away applies in one batch what the others applied entry by entry, a full check included.
    cluster.nodes[2].kill();
    files.add(&cluster, 0).await;
    let (code, output) = check(&cluster, 0).await;
    assert!(code != Some(0) && output.contains("unreachable"), "{output}");
    files.add(&cluster, 0).await;
    cluster.nodes[2].start();
    until("the third node has a result too", async || {
        let (_, check) = cluster.get(0, "/admin/check").await;
        check["done"] == true && check["nodes"][2]["digest"].is_string()
    })
    .await;
    expect_agreement(&cluster).await;
    for node in 0..3 {
        assert_eq!(cluster.metric(node, DISAGREEMENTS).await, 0, "{}", cluster.nodes[node].log_tail());
    }
    assert!(!is_in_safe_mode(&mut cluster, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_apply_drops_a_row_is_detected_within_seconds_and_rebuilt() {
    // The faulty node must still lead when it is outvoted, and no file may depend on repair for its second copy.
    let setup = Setup::new(3, 2).with_long_election_timeout().with("RINGMASTER__REPLICATION__MIN_COPIES", 2);
    let (mut cluster, mut files) = with_files(with_quick_garbage(setup)).await;
    cluster.nodes[1].kill();
    cluster.nodes[1].set_environment("RINGMASTER__TEST__PLANT", "apply_drops_row".to_owned());
    cluster.nodes[1].start();
    cluster.wait_ready().await;
    make_leader(&cluster, 1).await;
    files.add(&cluster, 1).await;
    let began = Instant::now();
    within(Duration::from_secs(10), "the disagreement is detected", async || {
        cluster.metric(0, DISAGREEMENTS).await > 0
    })
    .await;
    println!("detected after {:?}", began.elapsed());
    // Writes continue, so the rebuild has entries to apply after the snapshot.
    until("the node is rebuilt", async || {
        files.add(&cluster, 0).await;
        cluster.nodes[1].log_text().contains(REBUILT)
    })
    .await;
    until("it has given up leadership", async || cluster.nodes[1].log_text().contains("state_damaged")).await;
    let kept = cluster.nodes[1].data.join("state/damaged-1/1/CURRENT");
    until("the damaged state is moved aside", async || kept.exists()).await;
    expect_agreement(&cluster).await;
    files.expect_at(&cluster, 1, "after the rebuild").await;
    files.expect_two_copies(&cluster);
    for sound in [0, 2] {
        assert!(!cluster.nodes[sound].log_text().contains(REBUILT));
    }
    assert!(is_in_safe_mode(&mut cluster, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_check_finds_a_row_that_vanished_from_the_disk() {
    let (mut cluster, files) = with_files(Setup::new(3, 2)).await;
    lose_a_row(&mut cluster, 2).await;
    let (code, output) = check(&cluster, 0).await;
    assert!(code == Some(1) && output.contains("do not have the same state"), "{output}");
    until("the node is rebuilt", async || cluster.nodes[2].log_text().contains(REBUILT)).await;
    files.expect_at(&cluster, 2, "after the rebuild").await;
    expect_agreement(&cluster).await;
    assert!(is_in_safe_mode(&mut cluster, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_quorum_purges_its_log_again_although_the_node_that_disagreed_stays_off() {
    let setup = Setup::new(3, 2).with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20).with("RINGMASTER__RAFT__KEEP_LOG", 0);
    let (mut cluster, mut files) = with_files(setup).await;
    lose_a_row(&mut cluster, 2).await;
    cluster.post_with_retry(&cluster.admin, 0, "/admin/check", &serde_json::json!({})).await;
    until("the disagreement is detected", async || cluster.metric(0, DISAGREEMENTS).await > 0).await;
    cluster.nodes[2].kill();
    let disagreed_at = cluster.metric(0, "ringmaster_raft_applied_index").await;
    until("the log is purged", async || {
        // The other node may report the disagreement later, which turns safe mode on again.
        cluster.post(&cluster.admin, 0, "/admin/safe-mode", &serde_json::json!({"on": false})).await;
        files.add(&cluster, 0).await;
        cluster.metric(0, "ringmaster_raft_purged_index").await > disagreed_at
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_nodes_that_disagree_keep_their_states_until_the_operator_decides() {
    let (mut cluster, files) = with_files(Setup::new(2, 2)).await;
    lose_a_row(&mut cluster, 1).await;
    let (code, output) = check(&cluster, 0).await;
    assert!(code == Some(1) && output.contains("move its folders `state` and `snapshots` aside"), "{output}");
    for node in 0..2 {
        until("the node shows the disagreement", async || {
            cluster.get(node, "/cluster").await.1["nodes"][1 - node]["trouble"].to_string().contains("disagrees")
        })
        .await;
        assert_eq!(cluster.metric(node, "ringmaster_replicas_disagree").await, 1);
        assert_eq!(cluster.metric(node, "ringmaster_state_damaged").await, 0);
    }
    cluster.nodes[1].kill();
    for folder in ["state", "snapshots"] {
        std::fs::rename(cluster.nodes[1].data.join(folder), cluster.dir.path().join(folder)).unwrap();
    }
    cluster.nodes[1].start();
    files.expect_at(&cluster, 1, "after the operator's decision").await;
    expect_agreement(&cluster).await;
    until("the disagreement is over", async || cluster.metric(0, "ringmaster_replicas_disagree").await == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_state_is_disputed_releases_no_file_server() {
    let (mut cluster, _) = with_files(Setup::new(2, 3)).await;
    let first = serde_json::json!({"server_id": 1});
    let is_drained = async |cluster: &Cluster| cluster.get(1, "/ring").await.1["servers"][0]["drained"] == true;
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/drain", &first).await.0, 200);
    until("the server is drained", async || is_drained(&cluster).await).await;
    lose_a_row(&mut cluster, 1).await;
    check(&cluster, 0).await;
    until("the node knows of the disagreement", async || cluster.metric(1, "ringmaster_replicas_disagree").await == 1)
        .await;
    assert!(!is_drained(&cluster).await);
    assert_eq!(cluster.post(&cluster.admin, 1, "/admin/remove", &first).await.0, 409);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_with_an_undetected_loss_cannot_remove_a_file_server_in_use() {
    let (mut cluster, _) = with_files(Setup::new(3, 2)).await;
    // The file server's heartbeats would reveal the loss.
    cluster.servers[0].kill();
    cluster.nodes[1].kill();
    let db = open_state(&cluster.nodes[1].data);
    db.delete_cf(db.cf_handle("servers").unwrap(), 1_u64.to_be_bytes()).unwrap();
    drop(db);
    cluster.nodes[1].start();
    cluster.wait_ready().await;
    make_leader(&cluster, 1).await;
    let (status, body) = cluster.post(&cluster.admin, 1, "/admin/remove", &serde_json::json!({"server_id": 1})).await;
    assert_ne!(status, 204, "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_read_stops_at_a_lost_extent_row() {
    const EXTENT: usize = 4 << 20;
    let mut cluster = Cluster::set_up(Setup::new(1, 2)).await;
    let policy = serde_json::json!({"extent_bytes": EXTENT});
    assert_eq!(cluster.post_with_retry(&cluster.admin, 0, "/admin/policy", &policy).await.0, 200);
    let bytes = noise(1, 3 * EXTENT);
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/large", &bytes).await.0, 201);
    cluster.nodes[0].kill();
    let db = open_state(&cluster.nodes[0].data);
    let extents = db.cf_handle("extents").unwrap();
    let (second, _) = db.iterator_cf(extents, IteratorMode::Start).nth(1).expect("three extents").unwrap();
    db.delete_cf(extents, second).unwrap();
    drop(db);
    cluster.nodes[0].start();
    cluster.wait_ready().await;

    let request = cluster.http.get(format!("{}/read?path=/large", cluster.url(0))).bearer_auth(&cluster.admin.token);
    let (mut response, mut received) = (request.send().await.unwrap(), Vec::new());
    assert_eq!(response.status(), 200);
    while let Ok(Some(chunk)) = response.chunk().await {
        received.extend_from_slice(&chunk);
    }
    assert!(received.len() <= EXTENT && bytes.starts_with(&received), "{} bytes were served", received.len());
}
