//! Opens the data that each frozen release wrote and reads everything back.
//!
//! The fixtures are good for ten years, the lifetime of their sessions. Locks, uploads and the trash expire by cluster
//! time, which stands still while a cluster is stopped, and every member gets a new certificate at startup.

mod coverage;
mod deployment;
mod legacy;
mod manifest;
mod recovery;
mod replay;

use std::path::Path;

use futures_util::future::join_all;
use ringmaster_harness::{Cluster, Setup, until};
use serde_json::Value;

use self::deployment::Deployment;
use self::manifest::{Manifest, SavedLogins};
use self::replay::Session;
use crate::interfaces::metrics;
use crate::release::{Release, output, ringmaster};

/// Runs `ringmaster verify` on a backup or a stopped node. It fails if an invariant or a checksum does not hold.
fn verify(home: &Path, folder: &str) -> Value {
    serde_json::from_str(&output(ringmaster(home).args(["--json", "verify", folder]))).expect("a JSON report")
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_cluster_recovers_and_serves_its_data_logins_and_metrics() {
    // Each cluster spends most of its time waiting for elections, so they run at the same time.
    join_all(Release::all().into_iter().map(recover_crashed_cluster)).await;
}

async fn recover_crashed_cluster(release: Release) {
    let manifest = Manifest::of(&release);
    let crash = manifest.cluster.crash.as_ref().expect("the cluster fixture describes its crash");
    let mut cluster = Deployment::unpack(&release, "cluster", &manifest.cluster);
    let nodes = ["directory-1", "directory-2", "directory-3"];
    let [killed, _, lagging] = nodes;

    let applied = nodes.map(|node| verify(cluster.folder(), node)["applied_index"].as_u64().expect("an index"));
    assert_eq!(applied[0], crash.applied_index);
    assert!(applied[0] < crash.last_log_index, "the killed node has unapplied log entries");
    assert!(applied[2] < applied[0], "the third node has to catch up");

    // Without the third node, only a node with the longest log can win the election. That commits the unapplied
    // entries, and one of the checks reads their result.
    cluster.start(|name| name != lagging);
    cluster.wait_ready(killed).await;
    cluster.start(|name| name == lagging);
    cluster.wait_ready(lagging).await;

    // The third node's state comes from the current code applying the old release's log.
    let mut session = Session::new(cluster.url(lagging), &manifest.password);
    session.wait_for_file_servers(2).await;
    until("the interrupted account removal is finished", async || {
        let users = session.get("/admin/users").await;
        users["users"].as_array().is_some_and(|users| users.iter().all(|user| user["heir"].is_null()))
    })
    .await;
    until("the file that was written while a file server was down is repaired", async || {
        session.get("/stat?path=/one-copy.txt").await["replicas"][1]["counts"] == true
    })
    .await;
    session.replay(&release, &manifest.cluster.checks).await;
    saved_logins_work(&release, &cluster, &manifest.credentials);
    metrics::assert_kept(&release, &cluster.metrics_urls()).await;

    // Replicas that applied the same log with different releases must hold identical rows.
    let [first, second, third] = stop_at_one_log_index(&mut cluster, &mut session, nodes).await;
    assert_eq!(first, second, "release {}: the replicas differ", release.commit);
    assert_eq!(first, third, "release {}: replaying its log gives a different state", release.commit);
}

/// Stops the cluster when all nodes have applied the same entries, and returns the `verify` report of each.
async fn stop_at_one_log_index(cluster: &mut Deployment, session: &mut Session<'_>, nodes: [&str; 3]) -> [Value; 3] {
    // A background task may commit an entry just before the stop, which takes another attempt.
    for _ in 0..5 {
        until("all nodes have applied the whole log", async || {
            let status = session.get("/cluster").await;
            let last = &status["nodes"][2]["last_log_index"];
            status["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(|node| node["applied_index"] == *last))
        })
        .await;
        cluster.kill();
        let reports = nodes.map(|node| verify(cluster.folder(), node));
        if reports.iter().all(|report| report["applied_index"] == reports[0]["applied_index"]) {
            return reports;
        }
        cluster.start(|_| true);
        cluster.wait_ready(nodes[2]).await;
    }
    panic!("the nodes never stopped at the same log index");
}

fn saved_logins_work(release: &Release, cluster: &Deployment, expected: &SavedLogins) {
    let home = release.unpack("credentials");
    cluster.rewrite_ports(home.path());
    let url = cluster.url("directory-1");
    for (options, user) in
        [(["--url", &url], &expected.default_user), (["--profile", &expected.profile], &expected.profile_user)]
    {
        let account = output(ringmaster(home.path()).args(options).args(["--json", "whoami"]));
        assert_eq!(serde_json::from_str::<Value>(&account).expect("JSON")["username"], **user);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn serve_folder_opens_and_serves_its_data() {
    for release in Release::all() {
        let manifest = Manifest::of(&release);
        let mut serve = Deployment::unpack(&release, "serve", &manifest.serve);
        serve.start(|_| true);
        serve.wait_ready("serve").await;
        let mut session = Session::new(serve.url("serve"), &manifest.password);
        session.wait_for_file_servers(1).await;
        session.replay(&release, &manifest.serve.checks).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_verifies_and_restores() {
    for release in Release::all() {
        let manifest = Manifest::of(&release);
        let fixture = release.unpack("backup");
        let report = verify(fixture.path(), "backup");
        assert_eq!(report["backups"].as_array().map(Vec::len), Some(1), "{report}");

        let mut cluster = Cluster::prepare(&Setup::new(1, 2));
        cluster.start_all();
        cluster.wait_ready().await;
        let restore = ["restore", "backup", "--old-secret-file", "cluster.secret", "--config"];
        output(ringmaster(fixture.path()).args(restore).arg(&cluster.nodes[0].config));
        Session::new(cluster.url(0).to_owned(), &manifest.password).replay(&release, &manifest.backup.checks).await;
    }
}
