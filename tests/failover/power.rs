//! Acknowledged metadata and data survive a simultaneous power failure of all machines.

use crate::disks::Disks;
use crate::signals::freeze;
use crate::work::{Work, from_environment};
use ringmaster_harness::{Cluster, Setup, noise, until};

const NODES: usize = 3;
const SERVERS: usize = 3;
const CLIENTS: usize = 6;
/// The images are sparse, so only written data takes space.
const MEBIBYTES: u64 = 2048;

/// `RINGMASTER_TEST_POWER_CUTS=20` for a long run.
fn rounds() -> u64 {
    from_environment("RINGMASTER_TEST_POWER_CUTS").unwrap_or(3)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_power_of_all_machines_is_cut_at_once_and_nothing_acknowledged_is_lost() {
    cut_again_and_again(Setup::new(NODES, SERVERS)).await;
}

/// Frequent snapshots purge the log under load, so most changes exist only in the state.
#[tokio::test(flavor = "multi_thread")]
async fn power_that_is_cut_after_logs_were_purged_takes_nothing_acknowledged() {
    let setup = Setup::new(NODES, SERVERS);
    cut_again_and_again(setup.with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20).with("RINGMASTER__RAFT__KEEP_LOG", 0)).await;
}

async fn cut_again_and_again(setup: Setup) {
    let Some(mut disks) = Disks::make(NODES + SERVERS, MEBIBYTES) else { return };
    let mut cluster = Cluster::prepare(&setup);
    for (disk, process) in cluster.nodes.iter().chain(&cluster.servers).enumerate() {
        disks.give(disk, process);
    }
    cluster.open().await;
    let all: Vec<usize> = (0..NODES + SERVERS).collect();
    let work = Work::begin(&cluster, CLIENTS).await;
    for round in 0..rounds() {
        for _ in 0..=round % 3 {
            work.goes_on().await;
        }
        work.mark();
        // A machine without power sends nothing. A process that outlived its disk would report its errors to clients.
        cluster.nodes.iter().chain(&cluster.servers).for_each(freeze);
        disks.cut(&all);
        cluster.kill_all();
        for disk in &all {
            disks.remount(*disk);
        }
        // After a reboot the boot id differs, which makes a file server verify its recent copies before they count.
        cluster.servers.iter().for_each(|server| server.change_identity("boot", "another"));
        cluster.start_all();
        cluster.wait_ready_after("a power cut").await;
        // The admin's account and token were acknowledged first. Without them the clients would only time out.
        let (status, answer) = cluster.get(0, "/all?limit=1").await;
        assert_ne!(status, 401, "what was acknowledged is gone, the first account: {answer}");
        cluster.wait_for_servers(SERVERS).await;
        work.goes_on().await;
        println!("power cut {}", round + 1);
    }
    let report = work.end(&cluster).await;
    report.print("power cuts");
    assert_eq!(report.violations, Vec::<String>::new(), "what was acknowledged is gone");
    report.expect_clean();
    drop(cluster); // Before its disks.
}

/// One file server's disk loses synced writes from shortly before the cut. The power fails again as soon as the server
/// is admitted.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_lost_writes_never_counts_with_them() {
    let Some(mut disks) = Disks::make(1, MEBIBYTES) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(1, 2).with("RINGMASTER__REPLICATION__INTERVAL", "2s"));
    disks.give(0, &cluster.servers[0]);
    cluster.open().await;
    for number in 0..24 {
        if number == 12 {
            disks.lie_from_now(0);
        }
        let (call, size) = (format!("/write?path=/{number}"), if number % 3 == 0 { 300_000 } else { 4_000 });
        assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(number, size), &[]).await.0, 201);
    }
    for round in 0..2 {
        let row = cluster.ring_row(0).await;
        disks.cut(&[0]);
        cluster.servers[0].kill();
        disks.remount(0);
        assert!(round > 0 || cluster.blobs_on_disks().len() == 24 + 12, "half of its copies are gone");
        cluster.servers[0].change_identity("boot", "another");
        cluster.servers[0].start();
        until("it is admitted, and knows", async || {
            let identity = cluster.servers[0].identity();
            identity["boot"] != "another" && cluster.ring_row(0).await["epoch"] != row["epoch"]
        })
        .await;
        until("all have two copies again", async || {
            let (listed, on_disks) = (cluster.listed(&cluster.admin).await, cluster.blobs_on_disks());
            for file in listed.iter().filter(|file| file.counted.iter().any(|id| row["server_id"] == *id)) {
                assert!(on_disks.iter().any(|(at, _, digest)| *at == 0 && *digest == file.sha256), "{file:?}");
            }
            round == 0 || listed.iter().all(|file| file.counted.len() == 2)
        })
        .await;
    }
}
