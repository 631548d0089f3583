//! The disks of all directory nodes are restored from a snapshot, while the file servers stay as they are.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{admin, cli, fast_garbage, has_cause, let_garbage_collection_run, state, store, wait_readable};
use ringmaster_harness::{Cluster, until};

/// Kills the directory nodes, copies their folders to `*.SAVE`, and replaces them by `*.RESTORE`.
async fn swap_disks(cluster: &mut Cluster, save: &str, restore: Option<&str>) {
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for node in &mut cluster.nodes {
        let copy = Command::new("cp").arg("-a").arg(&node.data).arg(node.data.with_extension(save)).status();
        assert!(copy.unwrap().success());
        if let Some(restore) = restore {
            fs::remove_dir_all(&node.data).unwrap();
            fs::rename(node.data.with_extension(restore), &node.data).unwrap();
        }
        node.start();
    }
    cluster.wait_ready().await;
}

async fn drain(cluster: &Cluster, positions: [usize; 2], cancel: bool) {
    for position in positions {
        let server_id = cluster.ring_row(position).await["server_id"].clone();
        admin(cluster, "/admin/drain", json!({"server_id": server_id, "cancel": cancel})).await;
    }
}

/// Files 0 to 4 are on servers 0 and 1 in the snapshot `old`. Then they move to servers 2 and 3, and files 5 to 9
/// follow.
async fn cluster_with_an_old_snapshot() -> Cluster {
    let mut cluster = Cluster::set_up(fast_garbage(3, 4).with("RINGMASTER__REPLICATION__MIN_COPIES", 2)).await;
    admin(&cluster, "/admin/policy", json!({"rebalance_percent": 0})).await;
    drain(&cluster, [2, 3], false).await;
    store(&cluster, 0..5).await;
    drain(&cluster, [2, 3], true).await;
    swap_disks(&mut cluster, "old", None).await;
    drain(&cluster, [0, 1], false).await;
    store(&cluster, 5..10).await;
    until("the files have moved", async || cluster.blobs_on_disks().iter().all(|(server, ..)| *server >= 2)).await;
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_index_deletes_nothing_and_the_newer_one_can_come_back() {
    let mut cluster = cluster_with_an_old_snapshot().await;
    swap_disks(&mut cluster, "new", Some("old")).await;
    until("the rewind is noticed", async || has_cause(&cluster, "directory_behind").await).await;
    admin(&cluster, "/admin/policy", json!({"garbage_quarantine_ms": 1})).await;
    until("the newer files are found", async || state(&cluster).await["orphans"] == 10).await;
    let_garbage_collection_run(&cluster).await;
    assert_eq!(cluster.blobs_on_disks().iter().filter(|(server, ..)| *server >= 2).count(), 20);

    swap_disks(&mut cluster, "rewound", Some("new")).await;
    wait_readable(&cluster, 0..10).await;
    assert_eq!(state(&cluster).await["on"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_accepted_old_index_adopts_moved_copies_and_quarantines_newer_ones() {
    let mut cluster = cluster_with_an_old_snapshot().await;
    swap_disks(&mut cluster, "new", Some("old")).await;
    until("the rewind is noticed", async || has_cause(&cluster, "directory_behind").await).await;
    cli(&cluster, &["safe-mode", "off", "--yes"]);
    wait_readable(&cluster, 0..5).await;
    until("the newer files are found", async || state(&cluster).await["orphans"] == 10).await;
    let_garbage_collection_run(&cluster).await;
    let now = state(&cluster).await;
    assert_eq!((&now["on"], &now["orphans"]), (&json!(false), &json!(10)), "{now}");

    admin(&cluster, "/admin/policy", json!({"garbage_quarantine_ms": 1})).await;
    until("only the copies of the old files are left", async || cluster.blobs_on_disks().len() == 10).await;
    wait_readable(&cluster, 0..5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_orphans_reveal_an_old_index_that_the_log_position_does_not() {
    let mut cluster = Cluster::set_up(fast_garbage(1, 1).with("RINGMASTER__GARBAGE__QUARANTINE", "1s")).await;
    swap_disks(&mut cluster, "old", None).await;
    store(&cluster, 0..70).await;
    let_garbage_collection_run(&cluster).await;
    cluster.servers[0].kill();
    fs::remove_file(cluster.servers[0].data.join("log-position.json")).unwrap();
    swap_disks(&mut cluster, "new", Some("old")).await;
    cluster.servers[0].start();
    until("the orphans are noticed", async || has_cause(&cluster, "too_many_orphans").await).await;
    let_garbage_collection_run(&cluster).await;
    assert_eq!(cluster.blobs_on_disks().len(), 70);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_that_looks_like_a_crash_erases_nothing_until_an_admin_confirms() {
    let mut cluster = Cluster::set_up(fast_garbage(1, 1).with("RINGMASTER__GARBAGE__QUARANTINE", "1s")).await;
    swap_disks(&mut cluster, "old", None).await;
    store(&cluster, 0..2).await;
    // As if the directory had stopped before it sent the next log position.
    cluster.servers[0].kill();
    _ = fs::remove_file(cluster.servers[0].data.join("log-position.json"));
    swap_disks(&mut cluster, "new", Some("old")).await;
    cluster.servers[0].start();
    until("the orphans are found", async || state(&cluster).await["orphans"] == 2).await;
    let_garbage_collection_run(&cluster).await;
    assert_eq!(cluster.blobs_on_disks().len(), 2);
    assert_eq!(state(&cluster).await["on"], false);

    assert!(cli(&cluster, &["safe-mode", "off", "--yes"]).contains("2 of these were stored before"));
    until("the orphans are erased", async || cluster.blobs_on_disks().is_empty()).await;
}

async fn applied_index(cluster: &Cluster) -> u64 {
    cluster.metric(0, "ringmaster_raft_applied_index").await
}

/// Stores two files, and waits until the first file server holds a log position from after the first write began.
async fn store_witnessed(cluster: &Cluster, seed: u64) {
    let before = applied_index(cluster).await;
    store(cluster, seed..seed + 2).await;
    until("the file server has the position", async || {
        let bytes = fs::read(cluster.servers[0].data.join("log-position.json")).unwrap_or_default();
        serde_json::from_slice::<Value>(&bytes).is_ok_and(|stored| stored["position"]["index"].as_u64() > Some(before))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_detected_after_the_log_has_passed_its_old_position() {
    let mut cluster = Cluster::set_up(fast_garbage(1, 1).with("RINGMASTER__GARBAGE__QUARANTINE", "1s")).await;
    store_witnessed(&cluster, 0).await;
    swap_disks(&mut cluster, "old", None).await;
    store_witnessed(&cluster, 2).await;
    cluster.servers[0].kill();
    let lost_index = applied_index(&cluster).await;
    swap_disks(&mut cluster, "new", Some("old")).await;
    for number in 0..=lost_index {
        admin(&cluster, "/mkdir", json!({"path": format!("/folder-{number}")})).await;
    }
    cluster.servers[0].start();
    until("the rollback is noticed", async || {
        assert_eq!(cluster.blobs_on_disks().len(), 4);
        has_cause(&cluster, "directory_behind").await
    })
    .await;
    let_garbage_collection_run(&cluster).await;
    assert_eq!(cluster.blobs_on_disks().len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_rollbacks_to_one_snapshot_repeat_no_file_id_and_expire_cursors() {
    let mut cluster = Cluster::set_up(fast_garbage(1, 1)).await;
    cluster.get(0, "/changes?path=/").await;
    store_witnessed(&cluster, 0).await;
    swap_disks(&mut cluster, "first", None).await;
    let data = &cluster.nodes[0].data;
    let copy = Command::new("cp").arg("-a").args(["first", "second"].map(|name| data.with_extension(name))).status();
    assert!(copy.unwrap().success());
    store(&cluster, 4..12).await;
    store_witnessed(&cluster, 2).await;
    for snapshot in ["first", "second"] {
        let lost_id = cluster.get(0, "/stat?path=/2").await.1["file_id"].as_u64().unwrap();
        let cursor = cluster.get(0, "/changes?path=/").await.1["cursor"].as_str().unwrap().to_owned();
        swap_disks(&mut cluster, &format!("before-{snapshot}"), Some(snapshot)).await;
        until("the rollback is noticed", async || has_cause(&cluster, "directory_behind").await).await;
        store(&cluster, 2..14).await;
        assert!(cluster.get(0, "/stat?path=/2").await.1["file_id"].as_u64() > Some(lost_id));
        assert_eq!(cluster.get(0, &format!("/changes?path=/&cursor={cursor}")).await.0, 410);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_joined_after_the_snapshot_is_readmitted_with_its_copies() {
    let mut cluster = Cluster::prepare(&fast_garbage(1, 3).with("RINGMASTER__REPLICATION__COPIES", "1"));
    cluster.nodes[0].start();
    cluster.servers[0].start();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(1).await;
    store(&cluster, 0..2).await;
    swap_disks(&mut cluster, "old", None).await;
    cluster.servers[1].start();
    cluster.wait_for_servers(2).await;
    admin(&cluster, "/admin/drain", json!({"server_id": 1})).await;
    until("the files have moved", async || cluster.blobs_on_disks().iter().all(|(server, ..)| *server == 1)).await;
    cluster.servers[1].kill();
    swap_disks(&mut cluster, "new", Some("old")).await;
    // This server takes the id of the unknown one.
    cluster.servers[2].start();
    cluster.wait_for_servers(2).await;

    let (identity, token) = (cluster.servers[1].identity(), cluster.dir.path().join("fileserver-2.token"));
    fs::remove_file(&token).unwrap();
    cli(&cluster, &["join-token", "--replace", identity["uuid"].as_str().unwrap(), "--out", token.to_str().unwrap()]);
    cluster.servers[1].start();
    wait_readable(&cluster, 0..2).await;
}
