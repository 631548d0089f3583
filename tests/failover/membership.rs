//! Membership changes under client load.

use std::time::Duration;

use serde_json::json;

use crate::members::{add, expect_removed, remove, run_cli, spare};
use crate::work::{Workload, from_environment};
use ringmaster_harness::{Cluster, until};

/// From this number on, the length of outages is checked too.
const FULL_RUN_CLIENTS: u64 = 32;

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_become_five_and_three_again_under_load() {
    let mut cluster = Cluster::start(3, 2).await;
    for id in [4, 5] {
        spare(&mut cluster, id);
    }
    let work = Workload::start(&cluster, 6).await;
    work.wait_for_progress().await;
    for id in [4, 5] {
        work.mark();
        cluster.nodes[id - 1].start();
        let (code, output) = add(&cluster, id).await;
        assert_eq!(code, 0, "{output}");
        assert!(output.contains(&format!("node {id} has joined the cluster")), "{output}");
        // Adding the node again changes nothing.
        assert_eq!(add(&cluster, id).await.0, 0);
        work.wait_for_progress().await;
    }
    let (_, status) = run_cli(&cluster, &["cluster", "status"]).await;
    println!("{status}");
    assert_eq!(status.lines().filter(|line| line.contains(" follower ") || line.contains(" leader ")).count(), 5);
    // Removes the leader, and then another of the original nodes.
    let leader = cluster.leader().await + 1;
    let other = (1..=3).find(|id| *id != leader).expect("there are three");
    for id in [leader, other] {
        work.mark();
        let (code, output) = remove(&cluster, id).await;
        assert_eq!(code, 0, "{output}");
        expect_removed(&mut cluster, id).await;
        work.wait_for_progress().await;
    }
    let report = work.finish(&cluster).await;
    report.print("3 to 5 to 3");
    report.expect_clean();
    report.expect_no_failed_request();
    if from_environment("RINGMASTER_TEST_CLIENTS").is_some_and(|clients| clients >= FULL_RUN_CLIENTS) {
        assert!(report.percentile(50) < Duration::from_secs(2), "median outage {:?}", report.percentile(50));
    }
    let left = (0..5).find(|at| cluster.nodes[*at].is_started()).expect("three run");
    let nodes = cluster.get(left, "/cluster").await.1["nodes"].as_array().cloned().unwrap_or_default();
    assert_eq!(nodes.len(), 3, "{nodes:?}");
    // File servers track the membership, so they keep working after their configured nodes are removed.
    cluster.wait_for_servers(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_under_a_new_id_and_its_own_is_refused() {
    let mut cluster = Cluster::start(3, 1).await;
    spare(&mut cluster, 4);
    let work = Workload::start(&cluster, 4).await;
    work.wait_for_progress().await;
    let dead = cluster.leader().await;
    cluster.nodes[dead].kill();
    std::fs::remove_dir_all(&cluster.nodes[dead].data).expect("its disk is lost");
    work.wait_for_progress().await;
    // The node restarts with an empty disk, and reports what to do.
    cluster.nodes[dead].start();
    assert_ne!(cluster.nodes[dead].wait_exit().await, Some(0));
    let reported = cluster.nodes[dead].log_tail();
    assert!(reported.contains("must not restart with its old id") && reported.contains("cluster remove"), "{reported}");

    let (code, output) = remove(&cluster, dead + 1).await;
    assert_eq!(code, 0, "{output}");
    cluster.nodes[3].start();
    let (code, output) = add(&cluster, 4).await;
    assert_eq!(code, 0, "{output}");
    work.wait_for_progress().await;
    // Another node under the id of the dead one.
    let peer = cluster.nodes[3].ports[1].member_url();
    let at = (0..3).find(|at| *at != dead).expect("there are three");
    let used = json!({"node_id": dead + 1, "url": "http://127.0.0.1:1", "peer": peer});
    let (status, problem) = cluster.post(&cluster.admin, at, "/admin/members", &used).await;
    assert_eq!(status, 400, "{problem}");
    assert!(problem["detail"].as_str().is_some_and(|text| text.contains("was used before")), "{problem}");
    let report = work.finish(&cluster).await;
    report.print("a node that lost its disk");
    report.expect_clean();
    report.expect_no_failed_request();
    // The new node can lead.
    let (code, output) = run_cli(&cluster, &["cluster", "transfer", "4"]).await;
    assert_eq!((code, output.trim()), (0, "node 4 is the leader"));
    until("node 4 is ready", async || {
        let ready = cluster.http.get(format!("{}/readyz", cluster.url(3))).send().await;
        ready.is_ok_and(|response| response.status().is_success())
    })
    .await;
}
