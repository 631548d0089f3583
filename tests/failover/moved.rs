//! Directory nodes change their public and peer addresses, singly and all at once, through their configuration files
//! alone.

use std::fs;

use serde_json::json;

use crate::members::run_cli;
use ringmaster_harness::{Cluster, Port, noise, until};

/// Which of a node's addresses change.
#[derive(Clone, Copy)]
enum AddressChange {
    Url,
    Peer,
    Both,
}

/// Assigns new ports to a stopped node. Returns the old and new addresses for editing configuration files.
fn new_addresses(cluster: &mut Cluster, at: usize, moves: AddressChange) -> Vec<(String, String)> {
    let node = &mut cluster.nodes[at];
    let mut changes = Vec::new();
    if matches!(moves, AddressChange::Url | AddressChange::Both) {
        let port = Port::take();
        changes.push((node.ports[0].address(), port.address()));
        node.url = port.url();
        node.ports[0] = port;
    }
    if matches!(moves, AddressChange::Peer | AddressChange::Both) {
        let port = Port::take();
        changes.push((node.ports[1].address(), port.address()));
        node.ports[1] = port;
    }
    changes
}

fn edit(file: &std::path::Path, changes: &[(String, String)]) {
    let mut text = fs::read_to_string(file).expect("a configuration");
    for (old, new) in changes {
        assert!(text.contains(old), "{old} in\n{text}");
        text = text.replace(old, new);
    }
    fs::write(file, text).expect("the configuration is written");
}

/// Waits until every running node knows all current addresses and reaches all nodes.
async fn wait_for_addresses(cluster: &Cluster) {
    for at in (0..cluster.nodes.len()).filter(|at| cluster.nodes[*at].is_started()) {
        until(&format!("node {} knows all addresses", at + 1), async || {
            let nodes = cluster.get(at, "/cluster").await.1["nodes"].as_array().cloned().unwrap_or_default();
            let right = |(node, known): (&ringmaster_harness::Process, &serde_json::Value)| {
                known["url"] == node.url && known["peer"] == node.ports[1].member_url() && known["reachable"] == true
            };
            nodes.len() == cluster.nodes.len() && cluster.nodes.iter().zip(&nodes).all(right)
        })
        .await;
    }
}

/// Writes and reads through every node, with each of them as the leader.
async fn assert_serves(cluster: &Cluster, round: &str) {
    for leader in 0..cluster.nodes.len() {
        // A node that has just started may not have responded to the leader yet.
        until("leadership goes where it is told", async || {
            let (code, _) = run_cli(cluster, &["cluster", "transfer", &(leader + 1).to_string()]).await;
            code == 0
        })
        .await;
        assert_eq!(cluster.leader().await, leader);
        for at in 0..cluster.nodes.len() {
            let (path, bytes) = (format!("/{round}-{leader}-{at}"), noise(7, 200_000));
            let (status, reply) =
                cluster.put_with_retry(&cluster.admin, at, &format!("/write?path={path}"), &bytes).await;
            assert!(matches!(status, 201 | 409), "{status} {reply}");
            let other = (at + 1) % cluster.nodes.len();
            assert_eq!(cluster.read(&cluster.admin, other, &path).await.as_ref(), Ok(&bytes), "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn moved_node_announces_its_new_addresses() {
    let mut cluster = Cluster::start(3, 2).await;
    for (round, moves) in [("url", AddressChange::Url), ("peer", AddressChange::Peer), ("both", AddressChange::Both)] {
        // Moves the leader and a follower.
        for at in [cluster.leader().await, cluster.follower().await] {
            cluster.nodes[at].kill();
            let changes = new_addresses(&mut cluster, at, moves);
            edit(&cluster.nodes[at].config, &changes);
            cluster.nodes[at].start();
            cluster.wait_ready_after("it has moved").await;
            wait_for_addresses(&cluster).await;
        }
        cluster.wait_for_servers(2).await;
        assert_serves(&cluster, round).await;
    }
    // The new addresses survive a restart, although the other nodes' configuration files are unchanged.
    for node in &mut cluster.nodes {
        node.kill();
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    cluster.wait_ready_after("all were restarted").await;
    wait_for_addresses(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_all_move_reconnect_through_their_configuration() {
    let mut cluster = Cluster::start(3, 2).await;
    assert_serves(&cluster, "before").await;
    cluster.kill_all();
    let mut changes = Vec::new();
    let mut old = Vec::new();
    for at in 0..3 {
        let moved = new_addresses(&mut cluster, at, AddressChange::Both);
        old.push(fs::read_to_string(&cluster.nodes[at].config).expect("a configuration"));
        // Each node knows only its own new addresses so far.
        edit(&cluster.nodes[at].config, &moved);
        changes.extend(moved);
    }
    for node in &mut cluster.nodes {
        node.start();
    }
    // The nodes cannot connect, and log what to do.
    for at in 0..3 {
        until("a node says what it waits for", async || {
            let response = cluster.http.get(format!("{}/readyz", cluster.url(at))).send().await;
            let Ok(response) = response else { return false };
            response.text().await.is_ok_and(|text| text.contains("[[cluster.members]]"))
        })
        .await;
        until("its log says it, too", async || cluster.nodes[at].log_text().contains("is waiting for a quorum")).await;
    }
    cluster.kill_all();
    for (at, old) in old.iter().enumerate() {
        fs::write(&cluster.nodes[at].config, old).expect("the configuration is written");
        edit(&cluster.nodes[at].config, &changes);
    }
    for server in &cluster.servers {
        let text = fs::read_to_string(&server.config).expect("a configuration");
        let text = changes.iter().fold(text, |text, (old, new)| text.replace(old, new));
        fs::write(&server.config, text).expect("the configuration is written");
    }
    cluster.start_all();
    cluster.wait_ready_after("all have moved").await;
    wait_for_addresses(&cluster).await;
    cluster.wait_for_servers(2).await;
    assert_serves(&cluster, "after").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_a_foreign_address_with_a_hint() {
    let mut cluster = Cluster::start(3, 1).await;
    cluster.nodes[2].kill();
    cluster.leader().await;
    let free = Port::take();
    let url = |at: usize| cluster.nodes[at].url.clone();
    let peer = |at: usize| cluster.nodes[at].ports[1].member_url();
    let set = async |node: &str, url: &str, peer: &str| {
        run_cli(&cluster, &["cluster", "set-address", node, "--url", url, "--peer", peer]).await
    };
    let (code, reply) = set("2", &url(1), &peer(1)).await;
    assert_eq!((code, reply.trim()), (0, "the address of node 2 was updated"));
    for (node, url, peer, words) in [
        ("2", url(1), free.url(), "advertises the client address"),
        ("3", free.url(), free.url(), "must be running at its new address first"),
        ("2", url(0), peer(1), "node 1 already uses that address"),
        ("2", free.url(), peer(1), "advertises the client address"),
        ("9", free.url(), free.url(), "there is no node 9"),
    ] {
        let (code, reply) = set(node, &url, &peer).await;
        assert!(code != 0 && reply.contains(words), "{code} {reply}");
    }
    let (status, response) = cluster
        .post(&cluster.admin, 0, "/admin/members/address", &json!({"node_id": 2, "url": "nonsense", "peer": peer(1)}))
        .await;
    assert_eq!(status, 400, "{response}");
}
