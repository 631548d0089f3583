//! The data of each frozen release can be recovered without first being upgraded, and opens after that release has
//! recovered it.

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::deployment::Deployment;
use super::manifest::Manifest;
use super::replay::Session;
use crate::release::{Release, output, read, ringmaster};

#[tokio::test(flavor = "multi_thread")]
async fn the_killed_leader_alone_recovers_its_whole_log() {
    for release in Release::all() {
        let manifest = Manifest::of(&release);
        let crash = manifest.cluster.crash.as_ref().expect("the cluster fixture describes its crash");
        let mut cluster = Deployment::unpack(&release, "cluster", &manifest.cluster);
        let report =
            output(ringmaster(cluster.folder()).args(["--json", "cluster", "recover", "directory-1", "--yes"]));
        let report: Value = serde_json::from_str(&report).expect("a JSON report");
        assert_eq!(report["last_log_index"], crash.last_log_index, "{report}");
        assert_eq!(report["warnings"].as_array().map(Vec::len), Some(0), "{report}");

        cluster.start(|name| !["directory-2", "directory-3"].contains(&name));
        cluster.wait_ready("directory-1").await;
        let mut session = Session::new(cluster.url("directory-1"), &manifest.password);
        session.wait_for_file_servers(2).await;
        let status = session.get("/cluster").await;
        assert!(status["schema"].as_u64() >= Some(2), "safe mode needs schema 2: {status}");
        assert_eq!(status["nodes"].as_array().map(Vec::len), Some(1), "{status}");
    }
}

/// Runs the checks of each recovered fixture after `prepare`.
async fn replay_recovered(prepare: impl Fn(&Path)) {
    for release in Release::all().iter().filter(|release| release.commit != "33ec411") {
        let manifest = Manifest::of(release);
        let fixture = manifest.recovered.as_ref().expect("the release has a recovered fixture");
        let mut cluster = Deployment::unpack(release, "recovered", fixture);
        prepare(cluster.folder());
        cluster.start(|_| true);
        cluster.wait_ready("directory-1").await;
        let mut session = Session::new(cluster.url("directory-1"), &manifest.password);
        session.wait_for_file_servers(4).await;
        assert_eq!(session.get("/safe-mode").await["on"], true);
        session.replay(release, &fixture.checks).await;
    }
}

fn format_of(file: &Path) -> u64 {
    let stored: Value = serde_json::from_str(&read(file)).expect("JSON");
    stored["format"].as_u64().expect("a format number")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovered_cluster_with_several_disks_opens_and_stays_in_safe_mode() {
    replay_recovered(|folder| {
        assert!(format_of(&folder.join("directory-1/node.json")) >= 2);
        assert!(format_of(&folder.join("fileserver-1-disk-2/server.json")) >= 4);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_only_backup_verifies_and_restores() {
    replay_recovered(|folder| {
        assert!(format_of(&folder.join("index-backup/backup.json")) >= 2);
        output(ringmaster(folder).args(["verify", "index-backup"]));
        fs::remove_dir_all(folder.join("directory-1")).expect("the node's folder exists");
        output(ringmaster(folder).args(["restore", "index-backup", "--index-only", "--config", "directory-1.toml"]));
    })
    .await;
}
