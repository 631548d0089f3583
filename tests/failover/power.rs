//! Acknowledged metadata and data survive a simultaneous power failure of all machines.

use crate::disks::LoopDisks;
use crate::signals::freeze;
use crate::work::{Workload, from_environment};
use ringmaster_harness::{Cluster, Setup, noise, until};

const NODES: usize = 3;
const SERVERS: usize = 3;
const CLIENTS: usize = 6;
/// The images are sparse, so only written data takes space.
const DISK_MIB: u64 = 2048;

/// `RINGMASTER_TEST_POWER_CUTS=20` for a long run.
fn rounds() -> u64 {
    from_environment("RINGMASTER_TEST_POWER_CUTS").unwrap_or(3)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_power_of_all_machines_is_cut_at_once_and_nothing_acknowledged_is_lost() {
    run_power_cuts(Setup::new(NODES, SERVERS)).await;
}

/// Frequent snapshots purge the log under load, so most changes exist only in the state.
#[tokio::test(flavor = "multi_thread")]
async fn power_cut_after_log_purges_loses_nothing_acknowledged() {
    let setup = Setup::new(NODES, SERVERS);
    run_power_cuts(setup.with("RINGMASTER__RAFT__SNAPSHOT_AFTER", 20).with("RINGMASTER__RAFT__KEEP_LOG", 0)).await;
}

async fn run_power_cuts(setup: Setup) {
    let Some(mut disks) = LoopDisks::create(NODES + SERVERS, DISK_MIB) else { return };
    let mut cluster = Cluster::prepare(&setup);
    for (disk, process) in cluster.nodes.iter().chain(&cluster.servers).enumerate() {
        disks.assign(disk, process);
    }
    cluster.open().await;
    let all: Vec<usize> = (0..NODES + SERVERS).collect();
    let work = Workload::start(&cluster, CLIENTS).await;
    for round in 0..rounds() {
        for _ in 0..=round % 3 {
            work.wait_for_progress().await;
        }
        work.mark();
        // A machine without power sends nothing. A process that outlived its disk would report its errors to clients.
        cluster.nodes.iter().chain(&cluster.servers).for_each(freeze);
        disks.cut_power(&all);
        cluster.kill_all();
        for disk in &all {
            disks.remount(*disk);
        }
        // After a reboot the boot id differs, which makes a file server verify its recent copies before they count.
        cluster.servers.iter().for_each(|server| server.change_identity("boot", "another"));
        cluster.start_all();
        cluster.wait_ready_after("a power cut").await;
        // The admin's account and token were acknowledged first. Without them the clients would only time out.
        let (status, response) = cluster.get(0, "/all?limit=1").await;
        assert_ne!(status, 401, "what was acknowledged is gone, the first account: {response}");
        cluster.wait_for_servers(SERVERS).await;
        work.wait_for_progress().await;
        println!("power cut {}", round + 1);
    }
    let report = work.finish(&cluster).await;
    report.print("power cuts");
    assert_eq!(report.violations, Vec::<String>::new(), "what was acknowledged is gone");
    report.expect_clean();
    drop(cluster); // Stop it before releasing its disks.
}

/// One file server's disk loses synced writes from shortly before the cut. The power fails again as soon as the server
/// is admitted.
#[tokio::test(flavor = "multi_thread")]
async fn copies_lost_by_a_disk_are_never_counted() {
    let Some(mut disks) = LoopDisks::create(1, DISK_MIB) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(1, 2).with("RINGMASTER__REPLICATION__INTERVAL", "2s"));
    disks.assign(0, &cluster.servers[0]);
    cluster.open().await;
    for number in 0..24 {
        if number == 12 {
            disks.discard_future_writes(0);
        }
        let (call, size) = (format!("/write?path=/{number}"), if number % 3 == 0 { 300_000 } else { 4_000 });
        assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(number, size), &[]).await.0, 201);
    }
    for round in 0..2 {
        let row = cluster.ring_row(0).await;
        disks.cut_power(&[0]);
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
