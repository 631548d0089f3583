//! Partitions between a file server and either the leader or the followers.

use std::time::Duration;

use serde_json::Value;

use crate::detection::fast_detection;
use ringmaster_harness::namespaces::NamespaceNetwork;
use ringmaster_harness::{Cluster, noise, until};

/// The state of the first file server in a node's `/ring`.
async fn state(cluster: &Cluster, node: usize) -> Value {
    let ring = cluster.get(node, "/ring").await.1;
    let url = cluster.servers[0].url.as_str();
    let rows = ring["servers"].as_array().cloned().unwrap_or_default();
    rows.into_iter().find(|row| row["url"] == url).map_or(Value::Null, |row| row["state"].clone())
}

/// Kills leaders until the first node leads.
async fn elect_first_node(cluster: &mut Cluster) {
    for _ in 0..20 {
        let leader = cluster.leader().await;
        if leader == 0 {
            return;
        }
        cluster.nodes[leader].kill();
        until("another node leads", async || {
            let others = cluster.get(0, "/cluster").await.1["leader_id"].as_u64();
            others.is_some_and(|id| id != leader as u64 + 1)
        })
        .await;
        cluster.nodes[leader].start();
        cluster.wait_ready().await;
    }
    panic!("the first node did not come to lead");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_the_leader_alone_cannot_reach_is_not_declared_down() {
    let Some(islands) = NamespaceNetwork::create(2) else { return };
    islands.partition(&[0], &[1]);
    // A busy machine may delay all heartbeats by a second.
    let mut cluster = Cluster::prepare(&fast_detection(3, 3).with("RINGMASTER__DETECTION__DEAD_AFTER", "3s"));
    islands.assign(&mut cluster, &[("directory-1", 0), ("fileserver-1", 1)]);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    elect_first_node(&mut cluster).await;
    until("the leader suspects it", async || state(&cluster, 0).await == "suspect").await;
    until("the others were asked", async || cluster.nodes[0].log_text().contains("file server: it stays")).await;
    // Several times `detection.dead_after`.
    let end = std::time::Instant::now() + Duration::from_secs(12);
    while std::time::Instant::now() < end {
        for node in 0..3 {
            assert_ne!(state(&cluster, node).await, "down");
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    // When the server really dies, all nodes agree.
    cluster.servers[0].kill();
    for node in 0..3 {
        until("it is down", async || state(&cluster, node).await == "down").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn server_reachable_only_by_the_leader_keeps_serving() {
    let Some(islands) = NamespaceNetwork::create(2) else { return };
    islands.partition(&[0], &[1]);
    let mut cluster = Cluster::prepare(&fast_detection(3, 3));
    islands.assign(&mut cluster, &[("directory-2", 0), ("directory-3", 0), ("fileserver-1", 1)]);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    elect_first_node(&mut cluster).await;
    until("the leader hears of it", async || state(&cluster, 0).await == "up").await;
    for node in [1, 2] {
        until("the followers do not", async || state(&cluster, node).await == "suspect").await;
    }
    // Writes through all nodes in both routing modes must get correct responses and two copies.
    for number in 0..30_u64 {
        let node = number as usize % 3;
        let bytes = noise(number, 50_000);
        let routing = if number % 2 == 0 { "forward" } else { "redirect" };
        let headers = [("Ringmaster-Routing", routing)];
        let (status, response) =
            cluster.put(&cluster.admin, node, &format!("/write?path=/f{number}"), bytes.clone(), &headers).await;
        assert_eq!(status, 201, "{response}");
        let reader = (node + 1) % 3;
        assert_eq!(cluster.read(&cluster.admin, reader, &format!("/f{number}")).await, Ok(bytes), "file {number}");
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    assert_eq!(state(&cluster, 0).await, "up", "one node that reaches it speaks for it");
    let copied = cluster.metric(0, "ringmaster_repair_bytes_total").await;
    assert_eq!(copied, 0, "nothing was copied for its sake");
}
