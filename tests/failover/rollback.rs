//! A node whose data directory is rolled back is excluded, all nodes report it, and the suggested remedy works.

use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::members::{add, remove, run_cli, spare};
use ringmaster_harness::{Cluster, until};

fn copy(from: &Path, to: &Path) {
    drop(std::fs::remove_dir_all(to));
    let done = Command::new("cp").arg("-a").arg(from).arg(to).status().expect("cp runs");
    assert!(done.success(), "{from:?} to {to:?}");
}

async fn mkdir(cluster: &Cluster, node: usize, path: &str) {
    let (status, response) = cluster.post_with_retry(&cluster.admin, node, "/mkdir", &json!({ "path": path })).await;
    assert!(matches!(status, 200 | 201), "{status} {response}");
}

async fn wait_visible(cluster: &Cluster, node: usize, path: &str) {
    until("the node sees it", async || cluster.get(node, &format!("/stat?path={path}")).await.0 == 200).await;
}

/// Stops a node and restores its data directory to the state before one acknowledged `mkdir`.
async fn roll_back(cluster: &mut Cluster, at: usize) {
    let (data, saved) = (cluster.nodes[at].data.clone(), cluster.dir.path().join("kept"));
    cluster.nodes[at].kill();
    copy(&data, &saved);
    cluster.nodes[at].start();
    cluster.wait_ready().await;
    mkdir(cluster, (at + 1) % 3, "/later").await;
    wait_visible(cluster, at, "/later").await;
    // A rollback is detectable only after the node's last acknowledgement has arrived.
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    cluster.nodes[at].kill();
    copy(&saved, &data);
}

async fn expect_rollback_exit(cluster: &mut Cluster, at: usize) {
    for _ in 0..2 {
        cluster.nodes[at].start();
        let code = cluster.nodes[at].wait_exit().await;
        assert!(code.is_some_and(|code| code != 0), "{code:?}");
        let log = cluster.nodes[at].log_tail();
        let remedy = format!("cluster remove {}", at + 1);
        assert!(log.contains("was rolled back") && log.contains(&remedy), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_by_one_entry_stops_the_node_and_the_remedy_works() {
    let mut cluster = Cluster::start(3, 1).await;
    spare(&mut cluster, 4);
    let at = cluster.follower().await;
    roll_back(&mut cluster, at).await;
    expect_rollback_exit(&mut cluster, at).await;
    let others: Vec<usize> = (0..3).filter(|other| *other != at).collect();
    for other in &others {
        let nodes = cluster.get(*other, "/cluster").await.1["nodes"].clone();
        let trouble = nodes[at]["trouble"].as_str().unwrap_or_default();
        assert!(trouble.contains("was rolled back"), "{nodes}");
        assert_eq!(cluster.metric(*other, "ringmaster_raft_members_went_back").await, 1);
        let log = cluster.nodes[*other].log_text();
        assert!(log.contains(&format!("the disk of node {} was rolled back", at + 1)), "{log}");
    }
    let (_, status) = run_cli(&cluster, &["cluster", "status"]).await;
    assert!(status.contains(&format!("node {}: its disk was rolled back", at + 1)), "{status}");
    // The two remaining nodes have all data and keep serving.
    for other in &others {
        wait_visible(&cluster, *other, "/later").await;
    }
    mkdir(&cluster, others[0], "/without-it").await;

    let (code, output) = remove(&cluster, at + 1).await;
    assert_eq!(code, 0, "{output}");
    cluster.nodes[3].start();
    let (code, output) = add(&cluster, 4).await;
    assert_eq!(code, 0, "{output}");
    cluster.wait_ready().await;
    wait_visible(&cluster, 3, "/later").await;
    // The replacement votes: it forms a quorum with one old node.
    cluster.nodes[others[0]].kill();
    mkdir(&cluster, 3, "/with-the-new-one").await;
    for other in [others[1], 3] {
        assert_eq!(cluster.metric(other, "ringmaster_raft_members_went_back").await, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_rollback_is_detected_after_a_full_restart() {
    let mut cluster = Cluster::start(3, 1).await;
    let at = cluster.leader().await;
    roll_back(&mut cluster, at).await;
    // The other nodes persist the leader's log position within a second.
    tokio::time::sleep(std::time::Duration::from_millis(1_500)).await;
    for node in &mut cluster.nodes {
        node.kill();
    }
    for other in (0..3).filter(|other| *other != at) {
        cluster.nodes[other].start();
    }
    expect_rollback_exit(&mut cluster, at).await;
    for other in (0..3).filter(|other| *other != at) {
        wait_visible(&cluster, other, "/later").await;
    }
    mkdir(&cluster, (at + 1) % 3, "/after").await;
}
