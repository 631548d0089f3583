//! Restarts from data directories as a crash leaves them at each step of building or installing a snapshot.

use std::path::Path;

use super::*;
use crate::files;

fn tuning() -> ConsensusTuning {
    ConsensusTuning {
        snapshot_after: 200,
        keep_log: LogRetention::NOTHING,
        snapshot_chunk_bytes: 1000,
        ..ConsensusTuning::default()
    }
}

pub(super) fn copy(from: &Path, to: &Path) {
    files::remove_dir(to).unwrap();
    std::fs::create_dir_all(to).unwrap();
    for name in files::list_names(from).unwrap() {
        let (from, to) = (from.join(&name), to.join(&name));
        if from.is_dir() {
            copy(&from, &to);
        } else {
            std::fs::copy(&from, &to).unwrap();
        }
    }
}

/// A stopped cluster, the id of a node that lacks entries which the leader has purged, and the id of the leader.
async fn cluster_with_lagging_node() -> (Cluster, u64, u64) {
    let mut cluster = Cluster::started(3, tuning()).await;
    set(cluster.node(1), "before", "1").await.unwrap();
    let (lagging, leader) = (cluster.follower().await, cluster.leader().await);
    cluster.kill(lagging);
    for round in 0..700 {
        set(cluster.node(leader), &format!("k{}", round % 300), &round.to_string()).await.unwrap();
    }
    until(|| (cluster.node(leader).metrics().purged_index >= 300).then_some(())).await;
    for id in 1..=3 {
        cluster.kill(id);
        // A killed node releases its files a moment later.
        let data = cluster.data_dir(id);
        until(|| crate::formation::NodeDataDir::acquire(&data).ok()).await;
    }
    (cluster, lagging, leader)
}

async fn assert_recovers(mut cluster: Cluster, lagging: u64) {
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.leader().await;
    assert_eq!(get(cluster.node(lagging), "k299").await.as_deref(), Some("599"));
    assert_eq!(get(cluster.node(lagging), "k99").await.as_deref(), Some("699"));
    assert_eq!(get(cluster.node(lagging), "before").await.as_deref(), Some("1"));
    set(cluster.node(lagging), "after", "1").await.unwrap();
    for id in 1..=3 {
        let data = cluster.data_dir(id);
        let names = |name: &str| files::list_names(&data.join(name)).unwrap();
        until(|| (names("snapshots").len() == 1 && names("state").len() == 2).then_some(())).await;
    }
    // Restart once more: the node's log now continues from the snapshot.
    cluster.kill(lagging);
    cluster.start(lagging).await;
    cluster.leader().await;
    assert_eq!(get(cluster.node(lagging), "after").await.as_deref(), Some("1"));
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_from_crash_between_replacing_state_and_saving_snapshot() {
    let (cluster, lagging, leader) = cluster_with_lagging_node().await;
    // The state is far ahead of the log and of the last snapshot.
    copy(&cluster.data_dir(leader).join("state"), &cluster.data_dir(lagging).join("state"));
    assert_recovers(cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_from_crash_between_saving_snapshot_and_purging_log() {
    let (cluster, lagging, leader) = cluster_with_lagging_node().await;
    for part in ["state", "snapshots"] {
        copy(&cluster.data_dir(leader).join(part), &cluster.data_dir(lagging).join(part));
    }
    assert_recovers(cluster, lagging).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovers_from_partial_states_and_snapshots() {
    let (cluster, lagging, leader) = cluster_with_lagging_node().await;
    let (from, to) = (cluster.data_dir(leader), cluster.data_dir(lagging));
    copy(&from.join("state"), &to.join("rest"));
    let generation = std::fs::read_to_string(from.join("state/current")).unwrap();
    // The next generation, built and not pointed to, and a pointer that was being written.
    copy(&to.join("rest").join(generation.trim()), &to.join("state/2"));
    files::remove_dir(&to.join("rest")).unwrap();
    std::fs::write(to.join("state/current.new"), "2").unwrap();
    // RocksDB makes a checkpoint under another name first.
    std::fs::create_dir_all(to.join("snapshots/new-0/db.tmp")).unwrap();
    // One snapshot that is received but not installed, and one that is partly received, with a half-written offer.
    copy(&to.join("state/2"), &to.join("snapshots/new-1/db"));
    copy(&to.join("state/2"), &to.join("snapshots/incoming/db"));
    std::fs::write(to.join("snapshots/incoming/offer.new"), "half").unwrap();
    assert_recovers(cluster, lagging).await;
}
