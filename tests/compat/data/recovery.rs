//! The data of each frozen release can be recovered without first being upgraded.

use serde_json::Value;

use super::deployment::Deployment;
use super::manifest::Manifest;
use super::replay::Session;
use crate::release::{Release, output, ringmaster};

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
