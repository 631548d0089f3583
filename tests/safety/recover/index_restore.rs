//! An index-only restore must neither reuse version numbers nor lose compacted files.

use std::collections::BTreeSet;

use super::{kill_nodes, run, setup, wait_readable, write};
use ringmaster_harness::{Cluster, until};

const BACK_UP: &str = "ringmaster backup backups --index-only";

async fn restore(cluster: &mut Cluster) {
    kill_nodes(cluster);
    run(cluster, "rm -r directory-1; ringmaster restore backups --index-only --config directory-1.toml").succeeded();
    cluster.nodes[0].start();
    cluster.wait_ready().await;
}

async fn patch(cluster: &Cluster, base: &str, appended: &'static str) -> u16 {
    let request = cluster.http.post(format!("{}/patch?path=/file&append=true&writer=7", cluster.url(0)));
    let request = request.bearer_auth(&cluster.admin.token).header("ringmaster-base-version", base).body(appended);
    request.send().await.expect("a response").status().as_u16()
}

#[tokio::test(flavor = "multi_thread")]
async fn restoring_one_backup_twice_repeats_no_version() {
    let mut cluster = Cluster::set_up(setup(1, 1)).await;
    write(&cluster, 0, "/file").await;
    run(&cluster, BACK_UP).succeeded();
    let mut lost = BTreeSet::new();
    for _ in 0..3 {
        assert_eq!(patch(&cluster, "1", "").await, 200);
        let version = cluster.get(0, "/stat?path=/file").await.1["version"].to_string();
        assert!(lost.insert(version), "a version was repeated: {lost:?}");
        restore(&mut cluster).await;
    }
    for version in lost {
        assert_eq!(patch(&cluster, &version, "").await, 412);
    }
    for malformed in ["", "x", "1,", "1,1,1", "-1"] {
        assert_eq!(patch(&cluster, malformed, "").await, 400, "{malformed}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_was_compacted_after_the_backup_is_readable() {
    let mut cluster =
        Cluster::set_up(setup(1, 2).without_packs().with("RINGMASTER__REPLICATION__INTERVAL", "500ms")).await;
    assert_eq!(cluster.put_with_retry(&cluster.admin, 0, "/write?path=/file", b"").await.0, 201);
    for piece in ["/", "f", "i", "l", "e"] {
        assert_eq!(patch(&cluster, "1", piece).await, 200);
    }
    run(&cluster, BACK_UP).succeeded();
    until("the file is compacted", async || cluster.get(0, "/stat?path=/file").await.1["sha256"].is_string()).await;
    // The replaced tree and then its blobs linger. Each erased file proves that one such period has passed.
    for _ in 0..3 {
        let copies = cluster.blobs_on_disks().len();
        write(&cluster, 0, "/gone").await;
        run(&cluster, "ringmaster rm --permanently /gone").succeeded();
        until("garbage is erased", async || cluster.blobs_on_disks().len() <= copies).await;
    }
    restore(&mut cluster).await;
    wait_readable(&cluster, 0, "/file").await;
}
