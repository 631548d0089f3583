//! A flipped bit in a table file stays on its node, which is rebuilt, keeps serving, or can be salvaged.
//!
//! The outcome depends on whether a read or a background compaction finds the damage, because RocksDB refuses all
//! writes after a failed compaction. Each test fixes that order: [`compacted`] rules a compaction out, and
//! [`restart_into_failing_compaction`] forces one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use rocksdb::{BottommostLevelCompaction, CompactOptions, IteratorMode};
use serde_json::{Value, json};

use super::disagreement::{REBUILT, expect_agreement, lose_a_row, open_state};
use super::{AcknowledgedFiles, generation, make_leader, with_quick_garbage};
use ringmaster_harness::{Cluster, Process, Setup, files_below, noise, this_release, until};

/// Folders `/p0`, `/p1` and so on, whose properties fill several blocks of a table that nothing else reads.
const FOLDERS: u64 = 8;

fn setup(nodes: usize) -> Setup {
    Setup::new(nodes, 2).with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20).with("RINGMASTER__RAFT__KEEP_LOG", 0)
}

async fn filled(setup: Setup) -> (Cluster, AcknowledgedFiles) {
    let (cluster, mut files) = (Cluster::set_up(setup).await, AcknowledgedFiles::default());
    for folder in 0..FOLDERS {
        files.add(&cluster, 0).await;
        let path = format!("/p{folder}");
        cluster.post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": path})).await;
        let property = |n: u64| json!({"name": format!("p{n}"), "value": hex::encode(noise(folder * 10 + n, 1_500))});
        let body = json!({"path": path, "set": (0..10).map(property).collect::<Vec<_>>()});
        assert!(cluster.post_with_retry(&cluster.admin, 0, "/properties", &body).await.0 < 300);
    }
    (cluster, files)
}

/// As [`filled`], and each node has its properties in one table file that RocksDB has no reason to compact. It would
/// otherwise rewrite a new file soon after the flush, to clear the sequence numbers.
async fn compacted(setup: Setup) -> (Cluster, AcknowledgedFiles) {
    let (mut cluster, files) = filled(setup).await;
    for node in 0..cluster.nodes.len() {
        // A read waits until the node has applied all earlier writes.
        files.expect_at(&cluster, node, "before the damage").await;
    }
    cluster.nodes.iter_mut().for_each(Process::kill);
    for node in &cluster.nodes {
        let (db, mut options) = (open_state(&node.data), CompactOptions::default());
        options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
        db.compact_range_cf_opt(db.cf_handle("properties").unwrap(), None::<&[u8]>, None::<&[u8]>, &options);
    }
    cluster.nodes.iter_mut().for_each(Process::start);
    cluster.wait_ready().await;
    (cluster, files)
}

/// Writes until the first node has purged every entry that it has now, and a few more.
async fn purge_log(cluster: &Cluster) {
    let applied = cluster.metric(0, "ringmaster_raft_applied_index").await;
    let mut folders = 0;
    until("the log is purged", async || {
        folders += 1;
        cluster
            .post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": format!("/busy-{applied}-{folders}")}))
            .await;
        cluster.metric(0, "ringmaster_raft_purged_index").await > applied + 5
    })
    .await;
}

/// Flips a bit in place, so that snapshots share the damage. Returns the file's bytes.
fn flip(file: &Path, offset: impl FnOnce(usize) -> usize) -> Vec<u8> {
    let mut bytes = fs::read(file).unwrap();
    let at = offset(bytes.len());
    bytes[at] ^= 1;
    let file = fs::File::options().write(true).open(file).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&file, &bytes[at..=at], at as u64).unwrap();
    bytes
}

fn tables(dir: &Path) -> impl Iterator<Item = PathBuf> {
    files_below(dir).into_iter().filter(|file| file.extension().is_some_and(|it| it == "sst"))
}

fn damage_properties(cluster: &Cluster) -> Vec<u8> {
    let largest =
        tables(&generation(&cluster.nodes[0].data)).max_by_key(|file| file.metadata().map_or(0, |it| it.len()));
    flip(&largest.unwrap(), |length| length / 2)
}

/// Damages the properties of the first node, and restarts it with a compaction of the damaged file due.
fn restart_into_failing_compaction(cluster: &mut Cluster) {
    /// RocksDB's default `level0_file_num_compaction_trigger`.
    const COMPACTION_TRIGGER: usize = 4;
    cluster.nodes[0].kill();
    let db = open_state(&cluster.nodes[0].data);
    let properties = db.cf_handle("properties").unwrap();
    db.set_options_cf(properties, &[("disable_auto_compactions", "true")]).unwrap();
    // Each new file overlaps the whole table and changes no row.
    for _ in 0..COMPACTION_TRIGGER {
        for end in [IteratorMode::Start, IteratorMode::End] {
            let (key, value) = db.iterator_cf(properties, end).next().expect("a property").unwrap();
            db.put_cf(properties, key, value).unwrap();
        }
        db.flush_cf(properties).unwrap();
    }
    drop(db);
    damage_properties(cluster);
    cluster.nodes[0].start();
}

/// Waits until a lone node stops at its next write. That is at the latest the one that turns safe mode on.
async fn expect_stop_with_advice(node: &mut Process) {
    assert_eq!(node.wait_exit().await, Some(1), "{}", node.log_tail());
    let log = node.log_text();
    let error = log.lines().rfind(|line| line.starts_with("error:")).unwrap_or_default();
    assert!(error.contains("checksum error") && error.contains("restart this node"), "{log}");
    assert!(!log.contains("the other nodes elected"), "{log}");
}

/// Deletes the folders with their properties, and returns how many are left.
async fn delete_folders(cluster: &Cluster, node: usize) -> usize {
    let mut left = 0;
    for folder in 0..FOLDERS {
        let body = json!({"path": format!("/p{folder}"), "permanently": true});
        left += usize::from(!matches!(cluster.post(&cluster.admin, node, "/delete", &body).await.0, 200..300 | 404));
    }
    left
}

/// The report of `cluster recover` for the first node, or its error.
fn recover(cluster: &Cluster, flags: &[&str]) -> Result<Value, String> {
    let mut command = Command::new(this_release());
    let output =
        command.args(["--json", "cluster", "recover"]).arg(&cluster.nodes[0].data).args(flags).output().unwrap();
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned());
    }
    Ok(serde_json::from_slice(&output.stdout).unwrap())
}

async fn expect_safe_mode(cluster: &Cluster, cause: &str) {
    until(cause, async || cluster.get(0, "/safe-mode").await.1.to_string().contains(cause)).await;
}

async fn expect_rebuild(cluster: &Cluster, files: &AcknowledgedFiles) {
    until("the node is rebuilt", async || cluster.nodes[0].log_text().contains(REBUILT)).await;
    until("the folders are deleted", async || delete_folders(cluster, 0).await == 0).await;
    for node in 0..cluster.nodes.len() {
        files.expect_at(cluster, node, "after the rebuild").await;
    }
    expect_agreement(cluster).await;
    assert_eq!(cluster.get(0, "/safe-mode").await.1["on"], false);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returning_node_does_not_get_the_damaged_snapshot_of_the_leader() {
    let (mut cluster, files) = compacted(setup(3)).await;
    make_leader(&cluster, 0).await;
    cluster.nodes[2].kill();
    purge_log(&cluster).await;
    make_leader(&cluster, 0).await;
    let damaged = damage_properties(&cluster);
    cluster.nodes[2].start();
    files.expect_at(&cluster, 2, "after the snapshot").await;
    assert!(!tables(&cluster.nodes[2].data).any(|file| fs::read(file).is_ok_and(|it| it == damaged)), "it has spread");
    expect_rebuild(&cluster, &files).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_nodes_is_rebuilt_when_a_committed_entry_meets_the_damage() {
    for leader in 0..2 {
        let (cluster, files) = compacted(setup(2)).await;
        purge_log(&cluster).await;
        make_leader(&cluster, leader).await;
        damage_properties(&cluster);
        until("the folders are deleted", async || delete_folders(&cluster, 1).await == 0).await;
        expect_rebuild(&cluster, &files).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_serves_what_it_can_until_it_is_salvaged() {
    let (mut cluster, mut files) = compacted(setup(1)).await;
    purge_log(&cluster).await;
    damage_properties(&cluster);
    for _ in 0..2 {
        assert!((1..=2).contains(&delete_folders(&cluster, 0).await), "{}", cluster.nodes[0].log_tail());
        expect_safe_mode(&cluster, "checksum error").await;
        files.add(&cluster, 0).await;
        cluster.nodes[0].kill();
        cluster.nodes[0].start();
        files.expect_at(&cluster, 0, "with a damaged block").await;
    }
    cluster.nodes[0].kill();
    assert!(recover(&cluster, &["--yes"]).unwrap_err().contains("--salvage"));
    let report = recover(&cluster, &["--yes", "--salvage"]).unwrap().to_string();
    assert!(report.contains("some of its properties are lost") && !report.contains("broken invariants"), "{report}");
    cluster.nodes[0].start();
    files.add(&cluster, 0).await;
    files.expect_at(&cluster, 0, "after the salvage").await;
    expect_safe_mode(&cluster, "salvaged").await;
    assert_eq!(delete_folders(&cluster, 0).await, 0);
    expect_agreement(&cluster).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_with_its_whole_log_is_rebuilt_at_its_next_start() {
    let (mut cluster, files) = compacted(Setup::new(1, 2)).await;
    cluster.nodes[0].kill();
    let report = recover(&cluster, &["--without-log"]).unwrap().to_string();
    assert!(report.contains("the Raft log is not used"), "{report}");
    damage_properties(&cluster);
    assert_eq!(recover(&cluster, &["--salvage"]).unwrap()["losses"], json!([]));
    for is_damaged in [true, false] {
        cluster.nodes[0].start();
        files.expect_at(&cluster, 0, "after a start").await;
        assert_eq!(delete_folders(&cluster, 0).await > 0, is_damaged);
        cluster.nodes[0].kill();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_with_its_whole_log_stops_at_a_failed_compaction_and_is_then_rebuilt() {
    let (mut cluster, files) = compacted(Setup::new(1, 2)).await;
    restart_into_failing_compaction(&mut cluster);
    expect_stop_with_advice(&mut cluster.nodes[0]).await;
    cluster.nodes[0].start();
    files.expect_at(&cluster, 0, "after the rebuild").await;
    assert_eq!(delete_folders(&cluster, 0).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_with_a_purged_log_stops_at_a_failed_compaction_and_then_serves_what_it_can() {
    let (mut cluster, mut files) = compacted(setup(1)).await;
    purge_log(&cluster).await;
    restart_into_failing_compaction(&mut cluster);
    expect_stop_with_advice(&mut cluster.nodes[0]).await;
    cluster.nodes[0].start();
    expect_safe_mode(&cluster, "checksum error").await;
    assert!((1..=2).contains(&delete_folders(&cluster, 0).await), "{}", cluster.nodes[0].log_tail());
    files.add(&cluster, 0).await;
    files.expect_at(&cluster, 0, "with a damaged block").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_nodes_is_rebuilt_after_a_failed_compaction() {
    let (mut cluster, files) = compacted(Setup::new(2, 2)).await;
    restart_into_failing_compaction(&mut cluster);
    expect_rebuild(&cluster, &files).await;
}

/// A node does not start without these tables, and moves its state aside.
#[tokio::test(flavor = "multi_thread")]
async fn files_survive_the_loss_of_the_small_tables() {
    for table in ["meta", "servers"] {
        // Copies on a server that has a new id are adopted once they are older than the grace period.
        let (mut cluster, mut files) = filled(with_quick_garbage(setup(1))).await;
        purge_log(&cluster).await;
        cluster.nodes[0].kill();
        let data = cluster.nodes[0].data.clone();
        let db = open_state(&data);
        db.compact_range_cf(db.cf_handle(table).unwrap(), None::<&[u8]>, None::<&[u8]>);
        let live = db.live_files().unwrap();
        drop(db);
        for file in live.iter().filter(|file| file.column_family_name == table) {
            flip(&generation(&data).join(file.name.trim_start_matches('/')), |_| 5);
        }
        fs::remove_dir_all(data.join("snapshots")).unwrap();
        cluster.nodes[0].start();
        cluster.nodes[0].wait_exit().await;
        assert!(cluster.nodes[0].log_text().contains("--salvage"), "{}", cluster.nodes[0].log_tail());
        let report = recover(&cluster, &["--yes", "--salvage"]).unwrap().to_string();
        assert!(report.contains(&format!("table {table}")) && !report.contains("broken invariants"), "{report}");
        cluster.nodes[0].start();
        files.expect_at(&cluster, 0, table).await;
        files.add(&cluster, 0).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_independent_state_is_not_replaced_by_a_snapshot() {
    let (mut cluster, mut files) = filled(setup(3)).await;
    lose_a_row(&mut cluster, 0).await;
    cluster.nodes[1].kill();
    purge_log(&cluster).await;
    cluster.nodes[2].kill();
    cluster.nodes[1].start();
    let applied = cluster.metric(0, "ringmaster_raft_applied_index").await;
    until("there are later snapshots", async || {
        files.add(&cluster, 0).await;
        cluster.metric(0, "ringmaster_raft_snapshot_index").await > applied + 60
    })
    .await;
    cluster.nodes[2].start();
    expect_safe_mode(&cluster, "disagree").await;
    files.expect_at(&cluster, 2, "at the sound node").await;
}
