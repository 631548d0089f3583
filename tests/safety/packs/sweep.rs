//! The damage sweep: each kind of file in a file server's folder is damaged in each way, one at a time.
//!
//! The cluster has two file servers and two copies, so both hold every file. After each fault the damaged server has to
//! heal, or to stop and name the file. At the end it has to serve all files alone.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::json;

use super::{AcknowledgedFiles, LARGE, SMALL, blob_files, fast_setup, metric};
use ringmaster_harness::{Cluster, Process, files_below, packed_below, until};
use ringmaster_testkit::skip::skip;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Deleted,
    Emptied,
    Truncated,
    UnreadableForOneStart,
    OlderVersion,
}

/// A path below the data directory, in which `*` stands for any text; or `segment` or `blob`.
const KINDS: [&str; 19] = [
    "segment",
    "blob",
    "server.json",
    "credentials.json",
    "scrub.json",
    "lock",
    "blobs.used",
    "packs.used",
    "packs/reserve",
    "packs/newest",
    // First, because a rebuilt index has no such file yet.
    "packs/index/*.sst",
    "packs/index/CURRENT",
    "packs/index/MANIFEST-*",
    "packs/index/*.log",
    "packs/index/OPTIONS-*",
    "packs/index/IDENTITY",
    "packs/index/LOCK",
    "packs/index/LOG",
    "log-position.json",
];

#[tokio::test(flavor = "multi_thread")]
async fn deleted_files() {
    sweep(Damage::Deleted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn emptied_files() {
    sweep(Damage::Emptied).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_files() {
    sweep(Damage::Truncated).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_unreadable_for_one_start() {
    if !Command::new("strace").args(["-e", "trace=none", "true"]).output().is_ok_and(|output| output.status.success()) {
        return skip("read errors injected by strace", "strace is missing or may not trace");
    }
    sweep(Damage::UnreadableForOneStart).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn older_versions_of_files() {
    sweep(Damage::OlderVersion).await;
}

async fn sweep(damage: Damage) {
    let (mut cluster, mut files) = (Cluster::set_up(fast_setup(1, 2)).await, AcknowledgedFiles::default());
    files.write(&cluster, LARGE).await;
    scrub(&cluster).await;
    let mut oldest = BTreeMap::new();
    for kind in KINDS {
        let when = format!("after {kind} was {damage:?}");
        eprintln!("{kind}: {damage:?}");
        files.write(&cluster, SMALL).await;
        remember_versions(&cluster.servers[0], &mut oldest);
        files.write(&cluster, SMALL).await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;

        let position = cluster.servers[0].data.join("log-position.json");
        until("the server has stored a log position", async || position.exists()).await;
        let server = &mut cluster.servers[0];
        server.kill();
        let file = find(server, kind);
        let original = fs::read(&file).expect("readable");
        apply(damage, server, &file, &original, oldest.get(&file));
        let logged = server.log_text().len();
        server.start();
        let has_stopped = !starts(&cluster, &when).await;
        let server = &mut cluster.servers[0];
        if has_stopped {
            assert_ne!(server.wait_exit().await, Some(0), "{when}");
            expect_advice(damage, kind, &server.log_text()[logged..]);
            if damage != Damage::UnreadableForOneStart {
                fs::write(&file, &original).expect("the operator restores the file");
            }
        }
        if has_stopped || damage == Damage::UnreadableForOneStart {
            files.expect_readable(&cluster, &when).await;
            let server = &mut cluster.servers[0];
            server.kill();
            server.launcher.clear();
            server.start();
            assert!(starts(&cluster, &when).await, "it stops again {when}");
        }
        if kind == "blob" {
            // An inventory does not open large copies that the index knows.
            scrub(&cluster).await;
        }
        if kind == "log-position.json" && matches!(damage, Damage::Emptied | Damage::Truncated) {
            until("it is reported", async || metric(&cluster, 0, "damaged_log_positions_total").await == Some(1)).await;
            assert!(file.with_extension("json.damaged-1").exists(), "it is kept {when}");
        }
        cluster.wait_for_servers(2).await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
        files.expect_readable(&cluster, &when).await;
    }
    cluster.servers[1].kill();
    files.expect_readable(&cluster, "from the damaged server alone").await;
}

async fn scrub(cluster: &Cluster) {
    let (status, response) = cluster.post_with_retry(&cluster.admin, 0, "/admin/scrub", &json!({})).await;
    assert!(status < 300, "{response}");
    until("the scrubber has stored its progress", async || cluster.servers[0].data.join("scrub.json").exists()).await;
}

/// Keeps the first version that is seen of each file. Files that never change get no older version.
fn remember_versions(server: &Process, oldest: &mut BTreeMap<PathBuf, Vec<u8>>) {
    for file in files_below(&server.data) {
        if !oldest.contains_key(&file)
            && let Ok(bytes) = fs::read(&file)
        {
            oldest.insert(file, bytes);
        }
    }
}

/// The newest file of a kind.
fn find(server: &Process, kind: &str) -> PathBuf {
    let is_of_kind = |file: &PathBuf| {
        let name = file.strip_prefix(&server.data).expect("it is below").to_string_lossy();
        kind.split_once('*').map_or(name == kind, |(start, end)| name.starts_with(start) && name.ends_with(end))
    };
    let found = match kind {
        "segment" => packed_below(&server.data).into_values().map(|copy| copy.file).max(),
        "blob" => blob_files(server).pop(),
        _ => files_below(&server.data).into_iter().filter(is_of_kind).max(),
    };
    found.unwrap_or_else(|| panic!("there is no {kind}"))
}

fn apply(damage: Damage, server: &mut Process, file: &Path, original: &[u8], older: Option<&Vec<u8>>) {
    // A segment ends with zeros, which hold nothing.
    let used = original.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
    match damage {
        Damage::Deleted => fs::remove_file(file).expect("removed"),
        Damage::Emptied => fs::write(file, "").expect("written"),
        Damage::Truncated => fs::write(file, &original[..used / 2]).expect("written"),
        Damage::OlderVersion => fs::write(file, older.map_or(original, Vec::as_slice)).expect("written"),
        Damage::UnreadableForOneStart => {
            let calls = "read,pread64,preadv2";
            let launcher = [
                "strace",
                // The traced process stays the test's child.
                "--daemonize",
                "--follow-forks",
                "--seccomp-bpf",
                "--output=/dev/null",
                &format!("--trace-path={}", file.display()),
                &format!("--trace={calls}"),
                &format!("--inject={calls}:error=EIO"),
            ];
            server.launcher = launcher.map(str::to_owned).into();
        }
    }
}

/// Waits until the damaged server has completed an inventory (true) or has exited (false).
async fn starts(cluster: &Cluster, when: &str) -> bool {
    let status = format!("/proc/{}/status", cluster.servers[0].pid());
    let has_exited = || fs::read_to_string(&status).expect("it is not reaped yet").contains("State:\tZ");
    until(&format!("the server starts or stops {when}"), async || {
        has_exited() || metric(cluster, 0, "inventories_total").await > Some(0)
    })
    .await;
    !has_exited()
}

/// Only the loss of its identity or key, or a disk that cannot read the index, may stop a file server.
fn expect_advice(damage: Damage, kind: &str, log: &str) {
    let is_index = kind.starts_with("packs/index") && damage == Damage::UnreadableForOneStart;
    assert!(is_index || matches!(kind, "server.json" | "credentials.json"), "{kind} stops the server:\n{log}");
    let message = log.lines().rev().take(3).collect::<String>().to_lowercase();
    assert!(message.contains(if is_index { "packs/index" } else { kind }), "{kind} is not named:\n{log}");
    for advice in ["delete", "empty the", "wipe"] {
        assert!(!message.contains(advice), "the message about {kind} advises destroying data:\n{log}");
    }
}
