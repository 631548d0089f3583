//! Nodes whose disks are rolled back, in part or completely.

use std::path::Path;

use super::crashes::copy;
use super::*;

/// Copies the data directory of a stopped node.
async fn save_data_dir(cluster: &Cluster, id: u64) -> tempfile::TempDir {
    let (data, saved) = (cluster.data_dir(id), tempfile::tempdir().unwrap());
    until(|| crate::formation::NodeDataDir::acquire(&data).ok()).await;
    copy(&data, saved.path());
    saved
}

async fn restore_part(cluster: &Cluster, id: u64, saved: &Path, part: &str) {
    let data = cluster.data_dir(id);
    until(|| crate::formation::NodeDataDir::acquire(&data).ok()).await;
    copy(&saved.join(part), &data.join(part));
}

/// Saves a node's data directory, lets the node acknowledge more entries, and stops it. Returns the cluster, the node's
/// id and the saved directory.
async fn node_with_older_image(id_of: impl AsyncFn(&Cluster) -> u64) -> (Cluster, u64, tempfile::TempDir) {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let id = id_of(&cluster).await;
    until_status(cluster.node(id), |status| status.ready && status.lag == 0).await;
    cluster.kill(id);
    let saved = save_data_dir(&cluster, id).await;
    cluster.start(id).await;
    let other = id % 3 + 1;
    until_status(cluster.node(id), |status| status.ready).await;
    set(cluster.node(other), "b", "2").await.unwrap();
    assert_eq!(get(cluster.node(id), "b").await.as_deref(), Some("2"));
    wait_until_acknowledged(&cluster, id).await;
    cluster.kill(id);
    (cluster, id, saved)
}

/// Waits until a peer has recorded the node's acknowledgement of its whole log. An acknowledgement that is in flight
/// when the node stops does not count.
async fn wait_until_acknowledged(cluster: &Cluster, id: u64) {
    let last = cluster.node(id).status().last_log_index;
    let others = || cluster.running().filter(|node| node.status().node_id.0 != id);
    until(|| others().any(|node| node.acknowledged_by(NodeId(id)).is_some_and(|at| at.index >= last)).then_some(()))
        .await;
}

async fn assert_stops_as_rolled_back(cluster: &mut Cluster, id: u64) {
    // The node stops at every start.
    for _ in 0..2 {
        cluster.start(id).await;
        let mut stopped = cluster.node(id).stopped();
        let message = until(|| stopped.borrow_and_update().clone()).await;
        assert!(message.contains("was rolled back") && message.contains(&format!("cluster remove {id}")), "{message}");
        cluster.kill(id);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_rolled_back_by_one_entry_stops_and_is_reported() {
    let (mut cluster, id, saved) = node_with_older_image(async |cluster| cluster.follower().await).await;
    restore_part(&cluster, id, saved.path(), "raft").await;
    restore_part(&cluster, id, saved.path(), "state").await;
    assert_stops_as_rolled_back(&mut cluster, id).await;
    for other in (1..=3).filter(|other| *other != id) {
        let node = cluster.node(other);
        let status = until_status(node, |status| status.members[id as usize - 1].trouble.is_some()).await;
        assert_eq!(status.members.iter().filter(|member| member.trouble.is_some()).count(), 1);
        assert_eq!(node.metrics().in_trouble, 1);
    }
    // The other nodes keep their data and continue.
    let leader = cluster.leader().await;
    set(cluster.node(leader), "c", "3").await.unwrap();
    assert_eq!(get(cluster.node(leader), "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_leader_stops() {
    let (mut cluster, id, saved) = node_with_older_image(async |cluster| cluster.leader().await).await;
    for part in ["raft", "state", "snapshots"] {
        restore_part(&cluster, id, saved.path(), part).await;
    }
    assert_stops_as_rolled_back(&mut cluster, id).await;
}

/// All nodes restart, so the others must have the acknowledgements on their disks.
#[tokio::test(flavor = "multi_thread")]
async fn detects_rollback_while_all_nodes_were_down() {
    let (mut cluster, id, saved) = node_with_older_image(async |cluster| cluster.follower().await).await;
    // Acknowledgements are persisted within a second.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    for other in 1..=3 {
        cluster.kill(other);
    }
    restore_part(&cluster, id, saved.path(), "raft").await;
    restore_part(&cluster, id, saved.path(), "state").await;
    for other in (1..=3).filter(|other| *other != id) {
        cluster.start(other).await;
    }
    assert_stops_as_rolled_back(&mut cluster, id).await;
    let leader = cluster.leader().await;
    assert_eq!(get(cluster.node(leader), "b").await.as_deref(), Some("2"));
}

/// The nodes that can detect the rollback start after the rolled-back one.
#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_node_that_starts_first_stops_when_peers_return() {
    let (mut cluster, id, saved) = node_with_older_image(async |cluster| cluster.follower().await).await;
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    for other in 1..=3 {
        cluster.kill(other);
    }
    restore_part(&cluster, id, saved.path(), "raft").await;
    restore_part(&cluster, id, saved.path(), "state").await;
    cluster.start(id).await;
    let mut stopped = cluster.node(id).stopped();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(*stopped.borrow_and_update(), None, "alone, it cannot know");
    for other in (1..=3).filter(|other| *other != id) {
        cluster.start(other).await;
    }
    let message = until(|| stopped.borrow_and_update().clone()).await;
    assert!(message.contains("was rolled back"), "{message}");
    cluster.kill(id);
    let leader = cluster.leader().await;
    assert_eq!(get(cluster.node(leader), "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn two_rolled_back_nodes_stop_and_elect_no_leader() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let leader = cluster.leader().await;
    let two: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    let mut saved = Vec::new();
    for id in &two {
        cluster.kill(*id);
        saved.push(save_data_dir(&cluster, *id).await);
        cluster.start(*id).await;
        until_status(cluster.node(*id), |status| status.ready).await;
    }
    set(cluster.node(leader), "b", "2").await.unwrap();
    for id in &two {
        assert_eq!(get(cluster.node(*id), "b").await.as_deref(), Some("2"));
        wait_until_acknowledged(&cluster, *id).await;
    }
    for (id, saved) in two.iter().zip(&saved) {
        cluster.kill(*id);
        restore_part(&cluster, *id, saved.path(), "raft").await;
        restore_part(&cluster, *id, saved.path(), "state").await;
    }
    for id in &two {
        cluster.start(*id).await;
    }
    for id in &two {
        let mut stopped = cluster.node(*id).stopped();
        let message = until(|| stopped.borrow_and_update().clone()).await;
        assert!(message.contains("was rolled back"), "{message}");
    }
}

/// The state is rebuilt from the log, which has all acknowledged entries.
#[tokio::test(flavor = "multi_thread")]
async fn rolled_back_state_catches_up_from_the_log() {
    let (mut cluster, id, saved) = node_with_older_image(async |cluster| cluster.follower().await).await;
    restore_part(&cluster, id, saved.path(), "state").await;
    std::fs::copy(saved.path().join("node.json"), cluster.data_dir(id).join("node.json")).unwrap();
    cluster.start(id).await;
    until_status(cluster.node(id), |status| status.ready).await;
    assert_eq!(get(cluster.node(id), "b").await.as_deref(), Some("2"));
}

#[tokio::test(flavor = "multi_thread")]
async fn clone_of_a_running_node_stops() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    let id = cluster.follower().await;
    cluster.kill(id);
    let saved = save_data_dir(&cluster, id).await;
    cluster.start(id).await;
    until_status(cluster.node(id), |status| status.ready).await;
    std::fs::remove_file(saved.path().join("LOCK")).unwrap();
    cluster.listeners[id as usize - 1] = Some(TcpListener::bind("127.0.0.1:0").unwrap());
    let mut options = cluster.options(id).await;
    options.data_dir = saved.path().to_owned();
    options.peer_url = format!("https://{}", options.peer_listener.local_addr().unwrap());
    let twin = cluster.try_start(options).await.unwrap();
    let mut stopped = twin.stopped();
    let message = until(|| stopped.borrow_and_update().clone()).await;
    assert!(message.contains("another process is running as node"), "{message}");
    assert_eq!(*cluster.node(id).stopped().borrow(), None);
}
