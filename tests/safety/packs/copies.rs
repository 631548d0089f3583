//! Pack segments that vanish and come back, and copies that are damaged on every server.

use std::fs;
use std::process::Command;

use super::{AcknowledgedFiles, LARGE, SMALL, blob_files, fast_setup, flip_byte, metric, segments};
use ringmaster_harness::{Cluster, this_release, until};

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copies_survive_a_segment_that_is_missing_for_one_start() {
    let (mut cluster, mut files) = (Cluster::set_up(fast_setup(1, 1)).await, AcknowledgedFiles::default());
    for _ in 0..5 {
        files.write(&cluster, SMALL).await;
    }
    cluster.servers[0].kill();
    let (segment, aside) = (segments(&cluster.servers[0]).remove(0), cluster.dir.path().join("aside"));
    fs::rename(&segment, &aside).expect("moved");
    cluster.servers[0].start();
    files.write(&cluster, SMALL).await;
    until("an inventory has run", async || metric(&cluster, 0, "inventories_total").await > Some(0)).await;
    cluster.servers[0].kill();
    fs::rename(&aside, &segment).expect("moved back");
    cluster.servers[0].start();
    files.expect_readable(&cluster, "with the segment back").await;
    cluster.wait_fully_replicated(&cluster.admin, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn inventory_triggers_repair_of_a_missing_segment() {
    let (cluster, mut files) = (Cluster::set_up(fast_setup(1, 2)).await, AcknowledgedFiles::default());
    for _ in 0..5 {
        files.write(&cluster, SMALL).await;
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    fs::remove_file(segments(&cluster.servers[0]).remove(0)).expect("removed");
    // This looks at the disks, and reads no file through the cluster.
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    files.expect_readable(&cluster, "after the repair").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_segment_is_reported_and_released_by_the_command() {
    let (mut cluster, mut files) = (Cluster::set_up(fast_setup(1, 2)).await, AcknowledgedFiles::default());
    for _ in 0..3 {
        files.write(&cluster, SMALL).await;
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.servers[0].kill();
    let segment = segments(&cluster.servers[0]).remove(0);
    flip_byte(&segment, 1000);
    fs::remove_dir_all(cluster.servers[0].data.join("packs/index")).expect("removed");
    cluster.servers[0].start();
    until("it is reported", async || metric(&cluster, 0, "damaged_segments").await == Some(1)).await;
    assert!(cluster.servers[0].log_text().contains(&segment.display().to_string()));
    cluster.wait_fully_replicated(&cluster.admin, 2).await;

    let release = |options: &[&str]| {
        Command::new(this_release()).arg("release-segment").arg(&segment).args(options).output().expect("it runs")
    };
    assert_eq!(release(&[]).status.code(), Some(2), "it asks for --yes");
    assert!(segment.exists() && release(&["--yes"]).status.success());
    until("the segment is deleted", async || !segment.exists()).await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.servers[1].kill();
    files.expect_readable(&cluster, "from the server that released the segment").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copies_that_are_damaged_in_different_chunks_repair_each_other() {
    let (mut cluster, mut files) = (Cluster::set_up(fast_setup(1, 2)).await, AcknowledgedFiles::default());
    files.write(&cluster, LARGE).await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    for (server, offsets) in cluster.servers.iter_mut().zip([[10, 140_000], [70_000, LARGE - 1]]) {
        offsets.into_iter().for_each(|offset| flip_byte(&blob_files(server)[0], offset));
    }
    assert!(cluster.post(&cluster.admin, 0, "/admin/scrub", &serde_json::json!({})).await.0 < 300);
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    files.expect_readable(&cluster, "after the repair").await;
}
