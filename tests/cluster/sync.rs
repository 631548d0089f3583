//! `ringmaster sync`: failures mid-run, deletions, exclusions and invalid arguments.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::admin::{cluster_command, out};
use crate::large::from_environment;
use ringmaster_harness::{Cluster, files_below};

/// `RINGMASTER_TEST_SYNCED=5000` is the full number.
fn count() -> usize {
    from_environment("RINGMASTER_TEST_SYNCED", 250) as usize
}

/// Creates a folder of small files, fifty per directory.
fn folder(cluster: &Cluster, name: &str, files: usize) -> PathBuf {
    let root = cluster.dir.path().join(name);
    for at in 0..files {
        let file = root.join(format!("{}/{at}.txt", at / 50));
        fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        fs::write(file, format!("file {at}")).expect("written");
    }
    root
}

/// The content and modification time of each file below `root`, by relative path.
fn content(root: &Path) -> BTreeMap<PathBuf, (Vec<u8>, SystemTime)> {
    let each = files_below(root).into_iter().map(|file| {
        let modified = fs::metadata(&file).and_then(|found| found.modified()).expect("it has a time");
        let since = modified.duration_since(SystemTime::UNIX_EPOCH).expect("it is of our days").as_millis();
        let modified = SystemTime::UNIX_EPOCH + Duration::from_millis(since as u64);
        (file.strip_prefix(root).expect("below it").to_owned(), (fs::read(&file).expect("read"), modified))
    });
    each.collect()
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

/// Starts a sync and returns once it has reported `files` files.
fn start_sync(cluster: &Cluster, from: &str, to: &str, files: usize) -> (Child, BufReader<std::process::ChildStdout>) {
    let urls: Vec<&str> = cluster.nodes.iter().map(|node| node.url.as_str()).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_ringmaster"));
    command.args(["sync", from, to, "--parallel", "16"]).env("RINGMASTER_URL", urls.join(","));
    command
        .env("RINGMASTER_TOKEN", &cluster.admin.token)
        .env("XDG_CONFIG_HOME", cluster.dir.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped());
    let mut child = command.spawn().expect("it starts");
    let mut lines = BufReader::new(child.stdout.take().expect("it is piped"));
    for _ in 0..files {
        assert!(lines.read_line(&mut String::new()).expect("a line") > 0, "it ended too early");
    }
    (child, lines)
}

/// Runs a sync to completion and returns its JSON summary.
fn summary(cluster: &Cluster, arguments: &[&str]) -> Value {
    let printed = out(cluster, &[&["--json", "sync"], arguments].concat(), 0);
    serde_json::from_str(printed.lines().last().expect("a summary")).expect("JSON")
}

#[tokio::test(flavor = "multi_thread")]
async fn each_file_is_synced_once_across_a_leader_failure() {
    let mut cluster = Cluster::start(3, 2).await;
    let files = count();
    let local = folder(&cluster, "local", files);
    let (mut child, mut lines) = start_sync(&cluster, text(&local), ":/mirror", files / 3);
    let leader = cluster.leader().await;
    cluster.nodes[leader].kill();
    let mut rest = String::new();
    lines.read_to_string(&mut rest).expect("its output");
    assert_eq!(child.wait().expect("it ends").code(), Some(0), "{rest}");
    let last = rest.lines().last().expect("a summary");
    assert!(last.starts_with(&format!("sent {files} files (")) && last.contains(" 0 unchanged"), "{last}");

    // Compares by checksum.
    let again = summary(&cluster, &[text(&local), ":/mirror", "--checksum"]);
    assert_eq!((&again["files"], &again["same"]), (&json!(0), &json!(files)), "{again}");
    let node = cluster.leader().await;
    let listed = cluster.get(node, "/list?path=/mirror/0&limit=1000").await.1;
    let versions: Vec<&Value> =
        listed["files"].as_array().expect("files").iter().map(|file| &file["version"]).collect();
    assert!(
        versions.len() == 50 && versions.iter().all(|version| **version == 1),
        "none is stored twice: {versions:?}"
    );

    // Syncing back preserves the modification times.
    let back = cluster.dir.path().join("back");
    assert_eq!(summary(&cluster, &[":/mirror/0", text(&back)])["files"], 50);
    assert!(content(&back) == content(&local.join("0")), "what comes back is what was sent");
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_sync_resumes() {
    let cluster = Cluster::start(1, 2).await;
    let local = folder(&cluster, "local", 200);
    let back = cluster.dir.path().join("back");
    for (from, to) in [(text(&local), ":/mirror"), (":/mirror", text(&back))] {
        let (mut child, lines) = start_sync(&cluster, from, to, 60);
        child.kill().expect("it runs");
        child.wait().expect("it ends");
        drop(lines);
        let rest = summary(&cluster, &[from, to]);
        let (sent, same) = (rest["files"].as_u64().expect("a number"), rest["same"].as_u64().expect("a number"));
        assert!(sent > 0 && same >= 50 && sent + same == 200, "{rest}");
        assert_eq!(summary(&cluster, &[from, to, "--delete"])["files"], 0);
    }
    assert!(content(&back) == content(&local), "and nothing else is there");
}

#[tokio::test(flavor = "multi_thread")]
async fn extra_files_are_deleted_last_and_excluded_files_stay() {
    let cluster = Cluster::start(1, 2).await;
    let local = cluster.dir.path().join("local");
    let write = |name: &str, bytes: &str| {
        let file = local.join(name);
        fs::create_dir_all(file.parent().expect("a folder")).expect("made");
        fs::write(file, bytes).expect("written");
    };
    ["a", "b/c", "b/notes.tmp", "target/out", "old/1", "old/deep/2"].into_iter().for_each(|name| write(name, name));
    fs::create_dir(local.join("empty")).expect("made");
    let sync = |more: &[&str]| -> Vec<String> {
        let printed = out(&cluster, &[&["sync", text(&local), ":/m"], more].concat(), 0);
        let mut lines: Vec<String> = printed.lines().map(str::to_owned).collect();
        lines.sort();
        lines
    };
    let excluded = ["--exclude", "*.tmp", "--exclude", "/target/"];
    let would = sync(&[&["--dry-run"], &excluded[..]].concat());
    assert!(
        would.contains(&"would send b/c".to_owned()) && would.contains(&"would create empty/".to_owned()),
        "{would:?}"
    );
    assert_eq!(cluster.get(0, "/stat?path=/m").await.0, 404, "nothing was done");
    let sent = sync(&excluded);
    let files = ["deleted", "created", "sent"].map(|word| sent.iter().filter(|line| line.starts_with(word)).count());
    assert_eq!(files, [0, 4, 5], "four files and the summary: {sent:?}");
    assert_eq!(cluster.get(0, "/stat?path=/m/target").await.0, 404);
    assert_eq!(cluster.get(0, "/stat?path=/m/empty").await.1["kind"], "directory");

    // Files that exist only at the destination, some of them excluded.
    for path in ["/m/target/mine", "/m/b/more.tmp", "/m/extra"] {
        assert_eq!(cluster.put(&cluster.admin, 0, &format!("/write?path={path}"), "x", &[]).await.0, 201);
    }
    fs::remove_dir_all(local.join("old")).expect("removed");
    // A conflict prevents all deletions.
    assert_eq!(cluster.post(&cluster.admin, 0, "/mkdir", &json!({"path": "/m/way"})).await.0, 201);
    write("way", "a file");
    let refused = out(&cluster, &[&["sync", text(&local), ":/m", "--delete"], &excluded[..]].concat(), 1);
    assert!(refused.contains("which is a directory") && refused.contains("nothing was deleted"), "{refused}");
    assert_eq!(cluster.get(0, "/stat?path=/m/old/1").await.0, 200);
    fs::remove_file(local.join("way")).expect("removed");

    let would = sync(&[&["--delete", "-n"], &excluded[..]].concat());
    let deleted = sync(&[&["--delete"], &excluded[..]].concat());
    let wanted = ["extra", "old/", "old/1", "old/deep/", "old/deep/2", "way/"].map(|name| format!("deleted {name}"));
    assert_eq!(deleted[..6], wanted);
    assert_eq!(would.iter().map(|line| line.replace("would delete", "deleted")).collect::<Vec<_>>()[..6], wanted);
    for (path, status) in [("/m/old", 404), ("/m/extra", 404), ("/m/target/mine", 200), ("/m/b/more.tmp", 200)] {
        assert_eq!(cluster.get(0, &format!("/stat?path={path}")).await.0, status, "{path}");
    }
    // Without patterns, a directory is trashed and restored as one entry.
    assert!(sync(&["--delete"]).contains(&"deleted b/more.tmp".to_owned()));
    fs::remove_dir_all(local.join("b")).expect("removed");
    assert!(sync(&["--delete"]).contains(&"deleted b/".to_owned()));
    out(&cluster, &["trash", "restore", "/m/b"], 0);
    assert_eq!(out(&cluster, &["cat", "/m/b/c"], 0), "b/c");

    // From the cluster to the folder.
    let printed = out(&cluster, &["sync", ":/m", text(&local), "--delete", "--exclude", "a"], 0);
    assert!(printed.contains("fetched b/c\n") && !printed.contains("deleted a\n"), "{printed}");
    write("extra/deep/1", "x");
    let printed = out(&cluster, &["sync", ":/m", text(&local), "--delete"], 0);
    assert!(printed.contains("deleted extra/deep/1\ndeleted extra/deep/\ndeleted extra/\n"), "{printed}");
    assert!(!local.join("extra").exists() && local.join("empty").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_compared_by_size_time_and_checksum() {
    let cluster = Cluster::start(1, 2).await;
    let local = cluster.dir.path().join("local");
    fs::create_dir(&local).expect("made");
    let file = local.join("a");
    let set = |bytes: &str, seconds: u64| {
        fs::write(&file, bytes).expect("written");
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(seconds * 1000 + 7);
        File::options().write(true).open(&file).and_then(|file| file.set_modified(time)).expect("its time is set");
    };
    let sent = |more: &[&str]| summary(&cluster, &[&[text(&local), ":/m"], more].concat())["files"].clone();
    set("one", 1_000_000_000);
    assert_eq!(sent(&[]), 1);
    let stat = cluster.get(0, "/stat?path=/m/a").await.1;
    assert_eq!(stat["mtime"], "2001-09-09T01:46:40.007Z");
    set("one", 1_100_000_000);
    assert_eq!(sent(&[]), 0, "another time, and the same bytes");
    set("two", 1_100_000_000);
    assert_eq!(sent(&[]), 1, "another time, and other bytes");
    set("six", 1_100_000_000);
    assert_eq!((sent(&[]), sent(&["--checksum"])), (json!(0), json!(1)), "of the same size and time");
    set("seven", 1_100_000_000);
    assert_eq!(sent(&[]), 1, "another size");

    // A sync within the cluster stores no new blobs.
    let disks = cluster.blobs_on_disks().len();
    let copy = |from: &str| summary(&cluster, &[from, ":/n"]);
    assert_eq!((&copy(":/m")["files"], &copy(":/m")["same"]), (&json!(1), &json!(1)));
    assert_eq!(cluster.get(0, "/stat?path=/n/a").await.1["mtime"], "2004-11-09T11:33:20.007Z");
    assert_eq!(cluster.blobs_on_disks().len(), disks);
    assert_eq!(cluster.put(&cluster.admin, 0, "/update?path=/n/a", "other", &[]).await.0, 200);
    assert_eq!(copy(":/m")["files"], 1);
    assert_eq!(out(&cluster, &["cat", "/n/a"], 0), "seven");
    assert_eq!(cluster.get(0, "/stat?path=/n/a").await.1["version"], 3, "what was there is an older version");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejects_invalid_arguments_before_any_change() {
    let cluster = Cluster::start(1, 1).await;
    let (local, file) = (folder(&cluster, "local", 1), cluster.dir.path().join("file"));
    fs::write(&file, "x").expect("written");
    assert_eq!(cluster.put(&cluster.admin, 0, "/write?path=/d/f", "x", &[]).await.0, 201);
    let (local, file) = (text(&local), text(&file));
    for (arguments, code, said) in [
        ([local, "/elsewhere"], 2, "such as :/elsewhere"),
        ([local, "ann:d"], 2, "write :/PATH or OWNER:/PATH"),
        ([local, ":/../d"], 2, "use the full path"),
        ([file, ":/d"], 1, "is not a local directory"),
        ([local, ":/d/f"], 1, "is a file"),
        ([":/d", file], 1, "is not a directory"),
        ([":/none", local], 1, "/none: "),
        ([":/d", ":/d/below"], 2, "overlap"),
        ([":/d", ":/"], 2, "overlap"),
        ([local, "nobody:/d"], 1, "nobody:/d: "),
    ] {
        let output = cluster_command(&cluster, &["sync", arguments[0], arguments[1], "--delete"]);
        let printed = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.code() == Some(code) && printed.contains(said), "{arguments:?}: {printed}");
    }
    assert!(out(&cluster, &["sync", local, ":/d", "--exclude", "[a"], 2).contains("[a"));
    assert!(out(&cluster, &["sync", local, ":/d", "--parallel", "0"], 2).contains("--parallel"));
    let listed = cluster.get(0, "/all").await.1;
    assert_eq!(listed["files"].as_array().map(Vec::len), Some(1), "{listed}");
}
