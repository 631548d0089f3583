//! The order and speed of repairs.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use serde_json::json;

use crate::absence::{fill_concurrently, server_metric};
use crate::large::from_environment;
use crate::repair::{admin_post, fast_repair};
use crate::streaming::blocks;
use ringmaster_harness::{Cluster, DEADLINE, Setup, noise, until, within};

const MIB: u64 = 1024 * 1024;

/// One large file and many small ones lose a copy. The bandwidth is so low that the large file's repair outlasts every
/// deadline. `RINGMASTER_TEST_REPAIR_MIB=20480 RINGMASTER_TEST_FILES=1000` is the full size, which has the default
/// bandwidth and needs 45 GiB of disk.
#[tokio::test(flavor = "multi_thread")]
async fn repair_of_a_large_file_does_not_block_small_files() {
    let mib = from_environment("RINGMASTER_TEST_REPAIR_MIB", 48);
    let bandwidth = format!("{}KiB", (2 * mib).min(24 * 1024));
    let setup =
        Setup::new(1, 3).with_short_grace_periods().with("RINGMASTER__REPLICATION__SERVER_BANDWIDTH", bandwidth);
    let mut cluster = Cluster::set_up(setup).await;
    // More extents than a server has repair streams.
    admin_post(&cluster, "/admin/policy", json!({"extent_bytes": (mib / 4).min(64) * MIB})).await;
    let body = reqwest::Body::wrap_stream(blocks(mib as usize));
    let (status, large) = cluster.put(&cluster.admin, 0, "/write?path=/large", body, &[]).await;
    assert_eq!(status, 201, "{large}");
    fill_concurrently(&cluster, from_environment("RINGMASTER_TEST_FILES", 100)).await;
    let dead = cluster.positions().await[&large["replicas"][0]["server_id"].as_u64().expect("an id")];
    cluster.servers[dead].kill();
    cluster.wait_state(dead, "down").await;
    let begun = Instant::now();
    until("each small file has two copies", async || {
        let listed = cluster.listed(&cluster.admin).await;
        listed.iter().filter(|file| file.path.starts_with("/f")).all(|file| file.counted.len() == 2)
    })
    .await;
    let left = cluster.get(0, "/replication").await.1["pending"].as_u64().expect("a number");
    println!("the small files were whole after {:?}, when {left} extents of the large one were not", begun.elapsed());
    assert!(left > 0 && cluster.metric(0, "ringmaster_repair_in_flight").await > 0, "the large one is being copied");

    std::fs::remove_dir_all(&cluster.servers[dead].data).expect("its room is needed");
    cluster.nodes[0].kill();
    cluster.nodes[0].set_environment("RINGMASTER__REPLICATION__SERVER_BANDWIDTH", "1GiB".to_owned());
    cluster.nodes[0].start();
    let is_whole = async || cluster.get(0, "/replication").await.1["pending"] == 0;
    within(DEADLINE + Duration::from_secs(mib / 10), "with more bandwidth the large one is whole, too", is_whole).await;
}

/// Two servers on opposite sides of the ring die. Their neighbours repair in parallel, each within its own bandwidth
/// limit.
#[tokio::test(flavor = "multi_thread")]
async fn the_servers_repair_at_the_same_time_each_at_its_own_rate() {
    const RATE: u64 = 512 * 1024;
    let setup =
        fast_repair(1, 6).with_short_grace_periods().with("RINGMASTER__REPLICATION__SERVER_BANDWIDTH", "512KiB");
    let mut cluster = Cluster::set_up(setup).await;
    admin_post(&cluster, "/admin/policy", json!({"rebalance_percent": 0})).await;
    for number in 0..150 {
        let (status, stat) =
            cluster.put(&cluster.admin, 0, &format!("/write?path=/{number}"), noise(number, 100_000), &[]).await;
        assert_eq!(status, 201, "{stat}");
    }
    let order = cluster.get(0, "/ring").await.1["order"].clone();
    let positions = cluster.positions().await;
    let opposite = [0, 3].map(|place: usize| positions[&order[place].as_u64().expect("an id")]);
    opposite.iter().for_each(|at| cluster.servers[*at].kill());
    let copied = async || cluster.metric(0, "ringmaster_repair_bytes_total").await;
    until("copying has begun", async || copied().await > 0).await;
    let (begun, before) = (Instant::now(), copied().await);
    let lost = |id: &u64| opposite.contains(&positions[id]);
    until("all files have two copies", async || {
        let listed = cluster.listed(&cluster.admin).await;
        listed.iter().all(|file| file.counted.len() == 2 && !file.counted.iter().any(lost))
    })
    .await;
    let (bytes, took) = (copied().await - before, begun.elapsed());
    let rate = bytes as f64 / took.as_secs_f64();
    println!("{bytes} bytes in {took:?}: {rate:.0} bytes/s, where one server may have {RATE}");
    assert!(rate > 1.1 * RATE as f64, "no faster than one server alone: {rate:.0} bytes/s");
}

/// The repair bandwidth of idle servers is tested in `src/directory/repair/limits.rs`.
#[tokio::test(flavor = "multi_thread")]
async fn repair_traffic_does_not_count_as_user_load() {
    let mut cluster = Cluster::set_up(fast_repair(1, 3).with_short_grace_periods()).await;
    cluster.disable_retention().await;
    // Sizes for batched and for individual transfers.
    let (mut used, sizes) = (0, [4_000, 300_000]);
    let for_users = async |cluster: &Cluster| {
        let counts =
            join_all((0..3).map(|at| server_metric(cluster, at, "ringmaster_fileserver_user_bytes_total"))).await;
        counts.into_iter().map(Option::unwrap_or_default).collect::<Vec<_>>()
    };
    for (number, size) in sizes.into_iter().cycle().take(12).enumerate() {
        let call = format!("/write?path=/{number}");
        assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(0, size), &[]).await.0, 201);
        cluster.read(&cluster.admin, 0, &format!("/{number}")).await.expect("it is there");
        used += 3 * size as u64;
    }
    let before = for_users(&cluster).await;
    assert_eq!(before.iter().sum::<u64>(), used);

    cluster.servers[2].kill();
    cluster.wait_state(2, "down").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    assert_eq!(for_users(&cluster).await[..2], before[..2], "repairs are no users");
    let idle = async || cluster.metric(0, "ringmaster_repair_idle_servers").await;
    until("both are idle", async || idle().await == 2).await;
    until("one that is read from is not", async || {
        read_heavily(&cluster, "/1").await;
        idle().await < 2
    })
    .await;
    until("both are idle again", async || idle().await == 2).await;
    let mut folders = 0..;
    until("none is idle while users change only metadata", async || {
        let create = |number| admin_post(&cluster, "/mkdir", json!({"path": format!("/folder-{number}")}));
        join_all(folders.by_ref().take(8).map(create)).await;
        idle().await == 0
    })
    .await;
}

async fn read_heavily(cluster: &Cluster, path: &str) {
    for read in join_all((0..16).map(|_| cluster.read(&cluster.admin, 0, path))).await {
        read.expect("no read fails");
    }
}

/// The share of bandwidth left for repair is tested in `src/fileserver/load.rs`.
#[tokio::test(flavor = "multi_thread")]
async fn heavy_readers_wait_for_the_repair_of_last_copies() {
    // Sizes for batched and for individual transfers.
    for size in [120_000, 200_000] {
        // The cluster's bandwidth makes the repair last for many periods.
        let setup = fast_repair(1, 3).with_short_grace_periods().with("RINGMASTER__REPLICATION__BANDWIDTH", "512KiB");
        let mut cluster = Cluster::set_up(setup).await;
        for number in 0..100 {
            let call = format!("/write?path=/{number}");
            assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(number, size), &[]).await.0, 201);
        }
        let stored = join_all((0..3).map(|at| server_metric(&cluster, at, "ringmaster_fileserver_stored_total"))).await;
        let fullest = (0..3).max_by_key(|at| stored[*at]).expect("three servers");
        cluster.servers[fullest].kill();
        cluster.wait_state(fullest, "down").await;
        until("a reader has waited", async || {
            read_heavily(&cluster, "/1").await;
            let waits = [1, 2]
                .map(|next| server_metric(&cluster, (fullest + next) % 3, "ringmaster_fileserver_user_waits_total"));
            join_all(waits).await.into_iter().any(|waits| waits > Some(0))
        })
        .await;
    }
}
