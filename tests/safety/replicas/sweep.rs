//! The damage sweep: every kind of file in a directory node's folder suffers every kind of damage. The node heals or
//! stops with advice, never gives a wrong response, and no file is lost.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::json;

use super::{AcknowledgedFiles, make_leader, with_quick_garbage};
use ringmaster_harness::{Cluster, Process, Setup, files_below, until};

const VICTIM: usize = 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Deleted,
    Emptied,
    Truncated,
    Unreadable,
    Older,
}

/// The kind of the file at a path relative to the data folder. Files whose content no start depends on are one kind.
fn kind(path: &Path) -> String {
    let name = path.file_name().unwrap().to_str().unwrap();
    if ["LOCK", "LOG", "IDENTITY", "OPTIONS", "OPENED", "torn-"].iter().any(|prefix| name.starts_with(prefix)) {
        return "auxiliary files".to_owned();
    }
    let folder = path.iter().next().unwrap().to_str().unwrap();
    format!("{folder}: {}", name.trim_matches(|letter: char| letter.is_ascii_digit() || letter == '-'))
}

/// The files in use in a data folder, relative to it, oldest first.
fn files_in(data: &Path) -> Vec<PathBuf> {
    let relative = files_below(data).into_iter().map(|file| file.strip_prefix(data).unwrap().to_owned());
    let is_in_use =
        |file: &PathBuf| !["damaged-", "new-", "incoming"].iter().any(|it| file.to_str().unwrap().contains(it));
    let mut files: Vec<PathBuf> = relative.filter(is_in_use).collect();
    files.sort();
    files
}

fn copy(from: &Path, to: &Path) {
    drop(fs::remove_dir_all(to));
    assert!(Command::new("cp").arg("-a").arg(from).arg(to).status().unwrap().success());
}

/// Damages the largest file of a kind, or all auxiliary files, and returns their paths. `older` is an earlier copy of
/// `data`.
fn inflict(damage: Damage, of_kind: &str, data: &Path, older: &Path) -> Vec<PathBuf> {
    let pick = |data: &Path| {
        let mut files: Vec<PathBuf> = files_in(data).into_iter().filter(|file| kind(file) == of_kind).collect();
        files.sort_by_key(|file| std::cmp::Reverse(data.join(file).metadata().unwrap().len()));
        files.truncate(if of_kind == "auxiliary files" { usize::MAX } else { 1 });
        files
    };
    let files = pick(data);
    for file in &files {
        let path = data.join(file);
        let cut = |length| fs::File::options().write(true).open(&path).unwrap().set_len(length).unwrap();
        match damage {
            Damage::Deleted => fs::remove_file(&path).unwrap(),
            Damage::Emptied => cut(0),
            Damage::Truncated => cut(path.metadata().unwrap().len() * 3 / 4),
            // A link to itself fails to open for root too.
            Damage::Unreadable => {
                fs::remove_file(&path).unwrap();
                std::os::unix::fs::symlink(&path, &path).unwrap();
            }
            Damage::Older => {
                let same = older.join(file).exists().then(|| file.clone());
                if let Some(source) = same.or_else(|| pick(older).pop()) {
                    fs::write(&path, fs::read(older.join(source)).unwrap()).unwrap();
                }
            }
        }
    }
    files
}

fn has_exited(process: &Process) -> bool {
    fs::read_to_string(format!("/proc/{}/stat", process.pid())).is_ok_and(|stat| stat.contains(") Z "))
}

/// Starts a node. Returns its log from this start if it stops instead of becoming ready.
async fn start(cluster: &mut Cluster, node: usize, context: &str) -> Result<(), String> {
    let before = cluster.nodes[node].log_text().len();
    cluster.nodes[node].start();
    until(&format!("{context}: the node is ready or stops"), async || {
        has_exited(&cluster.nodes[node]) || cluster.get(node, "/readyz").await.0 == 200
    })
    .await;
    if !has_exited(&cluster.nodes[node]) {
        return Ok(());
    }
    assert!(cluster.nodes[node].wait_exit().await.is_some_and(|code| code != 0), "{context}");
    Err(cluster.nodes[node].log_text().split_off(before))
}

/// Writes until a node has purged the beginning of its log, so that it cannot replay all of it.
async fn purge_log(cluster: &Cluster, node: usize) {
    let mut folders = 0;
    until("the log is purged", async || {
        folders += 1;
        cluster.post_with_retry(&cluster.admin, 0, "/mkdir", &json!({"path": format!("/folder-{folders}")})).await;
        cluster.metric(node, "ringmaster_raft_purged_index").await > 0
    })
    .await;
}

fn with_short_log(setup: Setup) -> Setup {
    setup.with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20).with("RINGMASTER__RAFT__KEEP_LOG", 0)
}

async fn sweep(damage: Damage) {
    let mut cluster = Cluster::set_up(with_short_log(with_quick_garbage(Setup::new(3, 2)))).await;
    let (data, mut files) = (cluster.nodes[VICTIM].data.clone(), AcknowledgedFiles::default());
    let (older, intact) = (cluster.dir.path().join("older"), cluster.dir.path().join("intact"));
    files.add(&cluster, 0).await;
    purge_log(&cluster, VICTIM).await;
    cluster.post_with_retry(&cluster.admin, 0, "/admin/check", &json!({})).await;
    until("the check is done", async || cluster.get(0, "/admin/check").await.1["agree"] == true).await;
    cluster.nodes[VICTIM].kill();
    copy(&data, &older);
    start(&mut cluster, VICTIM, "the first restart").await.unwrap();
    cluster.nodes[VICTIM].kill();
    let kinds: std::collections::BTreeSet<String> = files_in(&data).iter().map(|file| kind(file)).collect();
    assert!(kinds.len() >= 16, "{kinds:?}");
    start(&mut cluster, VICTIM, "the second restart").await.unwrap();

    for of_kind in kinds {
        let context = format!("{of_kind} {damage:?}");
        files.add(&cluster, VICTIM).await;
        make_leader(&cluster, 0).await;
        cluster.nodes[VICTIM].kill();
        copy(&data, &intact);
        let damaged = inflict(damage, &of_kind, &data, &older);
        let outcome = start(&mut cluster, VICTIM, &context).await;
        println!(
            "{context} ({} files): {}",
            damaged.len(),
            outcome.as_ref().map_or_else(|log| log.lines().last().unwrap(), |()| "healed")
        );
        if let Err(log) = outcome {
            if damage == Damage::Unreadable {
                assert!(log.contains(data.to_str().unwrap()), "{context}: the message names no file: {log}");
                for file in damaged.iter().filter(|file| data.join(file).is_symlink()) {
                    fs::remove_file(data.join(file)).unwrap();
                    fs::copy(intact.join(file), data.join(file)).unwrap();
                }
            } else {
                // Only the log and the identity cannot be rebuilt.
                assert!(of_kind.starts_with("raft") || of_kind.starts_with("node.json"), "{context}: {log}");
                let advice = ["ringmaster cluster remove 2", "from a backup of this directory"];
                assert!(advice.iter().any(|advice| log.contains(advice)), "{context}: no advice in {log}");
                copy(&intact, &data);
            }
            start(&mut cluster, VICTIM, &context).await.unwrap_or_else(|log| panic!("{context}: {log}"));
        }
        make_leader(&cluster, VICTIM).await;
        files.expect_at(&cluster, VICTIM, &context).await;
        // Links that the node had no reason to open.
        for file in damaged.iter().filter(|file| data.join(file).is_symlink()) {
            drop(fs::remove_file(data.join(file)));
        }
    }
    // Long enough for an inventory, the grace period and the lingering of garbage under the victim's leadership.
    tokio::time::sleep(Duration::from_secs(6)).await;
    files.expect_two_copies(&cluster);
    cluster.post_with_retry(&cluster.admin, 0, "/admin/check", &json!({})).await;
    until("all nodes agree", async || cluster.get(0, "/admin/check").await.1["agree"] == true).await;
    for node in &cluster.nodes {
        assert!(!node.log_text().contains(" disagree"), "damage went unnoticed at a start:\n{}", node.log_text());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_file_is_deleted() {
    sweep(Damage::Deleted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_file_is_emptied() {
    sweep(Damage::Emptied).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_file_is_truncated() {
    sweep(Damage::Truncated).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_file_is_unreadable_for_one_start() {
    sweep(Damage::Unreadable).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_file_is_replaced_by_an_older_version() {
    sweep(Damage::Older).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_rebuilds_from_its_snapshot_and_stops_with_advice_without_one() {
    let mut cluster = Cluster::set_up(with_short_log(Setup::new(1, 1))).await;
    let (data, mut files) = (cluster.nodes[0].data.clone(), AcknowledgedFiles::default());
    files.add(&cluster, 0).await;
    purge_log(&cluster, 0).await;
    files.add(&cluster, 0).await;
    cluster.nodes[0].kill();
    inflict(Damage::Emptied, "state: MANIFEST", &data, &data);
    start(&mut cluster, 0, "with a snapshot").await.unwrap();
    files.expect_at(&cluster, 0, "rebuilt from the snapshot").await;
    assert!(data.join("state/damaged-1/1/CURRENT").exists());

    cluster.nodes[0].kill();
    let (snapshots, elsewhere) = (data.join("snapshots"), cluster.dir.path().join("unmounted"));
    fs::rename(&snapshots, &elsewhere).unwrap();
    inflict(Damage::Deleted, "state: CURRENT", &data, &data);
    let log = start(&mut cluster, 0, "without a snapshot").await.unwrap_err();
    assert!(log.contains("there is no other node") && log.contains("restore a backup"), "{log}");
    assert!(data.join("state/damaged-2/current").exists());
    copy(&elsewhere, &snapshots);
    start(&mut cluster, 0, "with the snapshot back").await.unwrap();
    files.expect_at(&cluster, 0, "with the snapshot back").await;
}
