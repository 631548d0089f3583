//! The data of release 279eb89, which `ringmaster upgrade` converts. `scripts/lib/freeze/legacy.py` wrote the fixtures.
//!
//! In the cluster, the first node was killed as leader with two uncommitted entries: carol's `mkdir /pending` and her
//! deletion of `/doomed`. The second one has lost its recent state as in a power failure, so about half of the
//! acknowledged changes are only in its log. The third one was stopped before those changes.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use ringmaster_harness::{Cluster, Setup, files_below, sha256, until};
use serde::Deserialize;
use serde_json::{Value, json};

use super::deployment::Deployment;
use super::manifest::{Fixture, RecordedRequest};
use super::replay::Session;
use super::{stop_at_one_log_index, verify};
use crate::release::{Release, output, read, ringmaster};

const NODES: [&str; 3] = ["directory-1", "directory-2", "directory-3"];

#[derive(Deserialize)]
struct Manifest {
    password: String,
    cluster: Fixture,
    backup: Fixture,
}

fn fixtures() -> (Release, Manifest) {
    let release = Release::legacy();
    let manifest = release.json("manifest.json");
    (release, manifest)
}

/// The digest of every file below a folder, by its relative path.
fn digests(folder: &Path) -> BTreeMap<PathBuf, String> {
    let digest = |file: PathBuf| {
        (file.strip_prefix(folder).expect("a file below it").to_owned(), sha256(&fs::read(&file).expect("readable")))
    };
    files_below(folder).into_iter().map(digest).collect()
}

/// Runs a command that must fail and returns its error message.
fn refusal(command: &mut Command) -> String {
    let result = command.output().expect("the binary starts");
    assert!(!result.status.success(), "{command:?} succeeded");
    String::from_utf8_lossy(&result.stderr).into_owned()
}

fn upgrade_all(folder: &Path) {
    let mut members = Vec::new();
    for node in NODES {
        let before = digests(&folder.join(node));
        let config = format!("{node}.toml");
        // Both ways to name a node.
        output(ringmaster(folder).args(["upgrade", if node == NODES[0] { &config } else { node }]));
        let mut kept = digests(&folder.join(node).join("before-upgrade"));
        kept.insert("LOCK".into(), sha256(b""));
        assert_eq!(kept, before, "the old data of {node} is kept unchanged");
        let config = read(&folder.join(config));
        members.extend(config.lines().find_map(|line| line.strip_prefix("peer_advertise = ")).map(str::to_owned));
    }
    let members = members.join(",").replace('"', "");
    for config in ["fileserver-1.toml", "fileserver-2.toml"] {
        let before = read(&folder.join(config));
        for converted in [true, false] {
            let report = output(ringmaster(folder).args(["--json", "upgrade", config, "--members", &members]));
            assert_eq!(serde_json::from_str::<Value>(&report).expect("JSON")["converted"], converted);
        }
        assert_eq!(read(&folder.join(format!("{config}.before-upgrade"))), before);
        assert!(read(&folder.join(config)).starts_with("# File server"), "comments are kept");
    }
}

/// Upgrades the cluster and lets two nodes elect a leader before `late` starts.
async fn upgraded_cluster_serves_its_data(late: &str, commits_the_last_entries: bool) {
    let (release, manifest) = fixtures();
    let mut cluster = Deployment::unpack(&release, "cluster", &manifest.cluster);
    upgrade_all(cluster.folder());
    let crash = manifest.cluster.crash.as_ref().expect("the fixture describes its crash");
    let applied = NODES.map(|node| verify(cluster.folder(), node)["applied_index"].as_u64().expect("an index"));
    assert!(applied[0] == crash.applied_index && applied[0] < crash.last_log_index, "{applied:?}");
    assert!(applied[1] + 20 < applied[0] && applied[2] + 20 < applied[0], "{applied:?}");

    cluster.start(|name| name != late);
    cluster.wait_ready(NODES[1]).await;
    cluster.start(|name| name == late);
    cluster.wait_ready(late).await;

    let mut session = Session::new(cluster.url(NODES[1]), &manifest.password);
    session.wait_for_file_servers(2).await;
    session.replay(&release, &manifest.cluster.checks).await;
    let (pending, doomed) = if commits_the_last_entries { (200, 404) } else { (404, 200) };
    let checks = [("/stat?path=/pending", pending), ("/read?path=/doomed/sub/e.txt", doomed)].map(|(path, status)| {
        let check = json!({"method": "GET", "path": path, "user": "carol", "expect": {"status": status}});
        serde_json::from_value::<RecordedRequest>(check).expect("a check")
    });
    session.replay(&release, &checks).await;
    until("the file that had one copy is repaired", async || {
        let ring = session.get("/ring").await;
        let servers = ring["servers"].as_array().expect("a list");
        servers[0]["bytes"] == servers[1]["bytes"]
    })
    .await;

    // A replica that differed would be replaced by a snapshot, which only safe mode reveals.
    assert_eq!(session.get("/safe-mode").await["causes"], json!([]));
    let [first, second, third] = stop_at_one_log_index(&mut cluster, &mut session, NODES).await;
    assert_eq!(first, second, "converting a state and converting the log that leads to it give the same rows");
    assert_eq!(first, third);
}

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_cluster_commits_the_entries_of_its_killed_leader() {
    upgraded_cluster_serves_its_data(NODES[2], true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn upgraded_cluster_keeps_acknowledged_writes_that_only_a_log_has() {
    upgraded_cluster_serves_its_data(NODES[0], false).await;
}

#[test]
fn processes_on_old_data_change_nothing_and_name_the_command() {
    let (release, manifest) = fixtures();
    let cluster = Deployment::unpack(&release, "cluster", &manifest.cluster);
    let folder = cluster.folder();
    let before = digests(folder);
    for arguments in [
        &["directory", "--config", "directory-1.toml"][..],
        &["fileserver", "--config", "fileserver-1.toml"],
        &["verify", "directory-1"],
        &["upgrade", "fileserver-1"],
        &["upgrade", "fileserver-1.toml"],
    ] {
        let message = refusal(ringmaster(folder).args(arguments));
        assert!(message.contains("ringmaster upgrade") && !message.contains("damaged"), "{arguments:?}: {message}");
    }
    assert_eq!(digests(folder), before);
}

#[test]
fn upgrade_refuses_bad_input_and_leaves_the_data_as_it_was() {
    let fixture = Release::legacy().unpack("cluster");
    let (folder, node) = (fixture.path(), fixture.path().join(NODES[0]));
    let refuses = |path: &str, expected: &str| {
        let old_data = || digests(&node).into_iter().filter(|(file, _)| !file.starts_with("upgrading"));
        let before: Vec<_> = old_data().collect();
        let message = refusal(ringmaster(folder).args(["upgrade", path]));
        assert!(message.contains(expected), "{message}");
        assert_eq!(old_data().collect::<Vec<_>>(), before);
    };
    fs::create_dir(folder.join("empty")).expect("a folder");
    refuses("empty", "not the data directory");
    refuses("missing", "cannot read");

    let lock = fs::File::open(node.join("LOCK")).expect("the lock file");
    lock.lock().expect("the lock is free");
    refuses(NODES[0], "in use");
    drop(lock);

    fs::create_dir_all(node.join("before-upgrade/raft")).expect("a folder");
    refuses(NODES[0], "move it aside");
    fs::remove_dir(node.join("before-upgrade/raft")).expect("it is empty");

    fs::rename(node.join("raft"), folder.join("raft")).expect("renamed");
    refuses(NODES[0], "missing or empty");
    std::os::unix::fs::symlink(folder.join("raft"), node.join("raft")).expect("a link");
    refuses(NODES[0], "link or a mount point");
}

#[test]
fn file_servers_with_one_secret_and_one_configuration_name_get_their_own_tokens() {
    let fixture = Release::legacy().unpack("cluster");
    let folder = fixture.path();
    let original = read(&folder.join("fileserver-1.toml"));
    let text = original.replace("secret_file = \"", "secret_file = \"../");
    assert_ne!(text, original);
    let tokens = ["disk-1", "disk-2"].map(|disk| {
        let config = format!("{disk}/fileserver.toml");
        fs::create_dir(folder.join(disk)).expect("a folder");
        fs::write(folder.join(&config), &text).expect("a configuration");
        let arguments = ["--json", "upgrade", &config, "--members", "https://127.0.0.1:1"];
        let report: Value = serde_json::from_str(&output(ringmaster(folder).args(arguments))).expect("JSON");
        folder.join(report["join_token_file"].as_str().expect("a path"))
    });
    assert_ne!(read(&tokens[0]), read(&tokens[1]));
}

#[test]
fn upgrade_can_be_interrupted_at_any_point_and_repeated() {
    let release = Release::legacy();
    let node = NODES[1];
    let finish = |folder: &Path| {
        output(ringmaster(folder).args(["upgrade", node]));
        assert!(!folder.join(node).join("upgrading").exists());
        (verify(folder, node), digests(&folder.join(node).join("before-upgrade")))
    };
    let done = release.unpack("cluster");
    let expected = finish(done.path());
    assert_eq!(finish(done.path()), expected);

    // Kills the upgrade after increasing delays, until a run completes.
    let killed = release.unpack("cluster");
    for delay in (0..16).map(|step| Duration::from_millis(1 << step)) {
        let mut run =
            ringmaster(killed.path()).args(["upgrade", node]).stdout(Stdio::null()).spawn().expect("it starts");
        std::thread::sleep(delay);
        let _ = run.kill();
        if run.wait().expect("a status").success() {
            break;
        }
    }
    assert_eq!(finish(killed.path()), expected);

    // The renames are too quick to be hit that way. Undoing the last ones gives the state after each of them.
    let mut renames = vec![("node.json".to_owned(), "before-upgrade/node.json".to_owned())];
    for name in ["raft", "state", "snapshots"] {
        renames.extend([
            (name.to_owned(), format!("before-upgrade/{name}")),
            (format!("upgrading/{name}"), name.to_owned()),
        ]);
    }
    renames.push(("upgrading/node.json".to_owned(), "node.json".to_owned()));
    let dir = done.path().join(node);
    for undone in 0..=renames.len() {
        fs::create_dir(dir.join("upgrading")).expect("a folder");
        for (from, to) in renames.iter().rev().take(undone) {
            fs::rename(dir.join(to), dir.join(from)).expect("renamed");
        }
        if undone > 0 {
            let message = refusal(ringmaster(done.path()).args(["verify", node]));
            assert!(message.contains("ringmaster upgrade") || !dir.join("state").exists(), "{undone}: {message}");
        }
        assert_eq!(finish(done.path()), expected, "with {undone} renames to go");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_verifies_and_restores_to_the_cluster_that_url_names() {
    let (release, manifest) = fixtures();
    let fixture = release.unpack("backup");
    let before = digests(fixture.path());
    let report = verify(fixture.path(), "backup");
    assert_eq!(report["backups"].as_array().map(Vec::len), Some(1), "{report}");

    let mut cluster = Cluster::prepare(&Setup::new(1, 2));
    cluster.start_all();
    cluster.wait_ready().await;
    let restore = |secret: &Path| {
        let mut command = ringmaster(fixture.path());
        command.args(["restore", "backup", "--url", cluster.url(0), "--secret-file"]).arg(secret);
        command
    };
    let other = release.unpack("cluster");
    let message = refusal(&mut restore(&other.path().join("cluster.secret")));
    assert!(message.contains("a different cluster secret"), "{message}");
    output(&mut restore(&cluster.dir.path().join("cluster.secret")));
    Session::new(cluster.url(0).to_owned(), &manifest.password).replay(&release, &manifest.backup.checks).await;
    assert_eq!(digests(fixture.path()), before, "the backup is not changed");
}
