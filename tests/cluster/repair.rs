//! Repair replaces the copies of dead servers, and reuses those of returning servers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::json;

use crate::large::from_environment;
use ringmaster_harness::{Cluster, Setup, User, noise, sha256, until};

/// A setup in which failure detection, repair rounds and garbage collection take seconds instead of minutes.
pub(crate) fn fast_repair(nodes: usize, servers: usize) -> Setup {
    Setup::new(nodes, servers)
        .with("RINGMASTER__DETECTION__HEARTBEAT", "200ms")
        .with("RINGMASTER__DETECTION__DEAD_AFTER", "1s")
        .with("RINGMASTER__REPLICATION__INTERVAL", "2s")
        .with("RINGMASTER__GARBAGE__LINGER", "1s")
        .with("RINGMASTER__GARBAGE__GRACE", "3s")
        .with("RINGMASTER__GARBAGE__QUARANTINE", "1s")
        .with("RINGMASTER__GARBAGE__INVENTORY", "4s")
}

/// Writes files of about 20 kB at `/{name}0`, `/{name}1` and so on.
pub(crate) async fn fill(cluster: &Cluster, name: &str, files: usize) {
    for number in 0..files {
        let bytes = noise(number as u64, 20_000 + number);
        let call = format!("/write?path=/{name}{number}");
        let (status, response) = cluster.put(&cluster.admin, 0, &call, bytes, &[]).await;
        assert_eq!(status, 201, "{response}");
    }
}

pub(crate) async fn expect_files(cluster: &Cluster, name: &str, files: usize) {
    for number in 0..files {
        let bytes = cluster.read(&cluster.admin, number % cluster.nodes.len(), &format!("/{name}{number}")).await;
        assert_eq!(bytes.as_ref().map(|bytes| sha256(bytes)), Ok(sha256(&noise(number as u64, 20_000 + number))));
    }
}

/// The sum of a counter over all nodes, because the leader may change.
async fn total(cluster: &Cluster, metric: &str) -> u64 {
    let mut sum = 0;
    for node in 0..cluster.nodes.len() {
        sum += cluster.metric(node, metric).await;
    }
    sum
}

#[tokio::test(flavor = "multi_thread")]
async fn after_any_single_death_everything_has_two_copies_again() {
    let mut cluster = Cluster::set_up(fast_repair(3, 4).with_short_grace_periods()).await;
    fill(&cluster, "f", 40).await;
    for dead in 0..4 {
        cluster.servers[dead].kill();
        cluster.wait_state(dead, "down").await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
        cluster.servers[dead].start();
        cluster.wait_state(dead, "up").await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
    }
    expect_files(&cluster, "f", 40).await;
    cluster.wait_no_orphans(&cluster.admin).await;
}

/// This holds regardless of how long the server was away.
#[tokio::test(flavor = "multi_thread")]
async fn returning_servers_copies_count_without_being_copied_or_read() {
    let mut cluster = Cluster::set_up(fast_repair(1, 2).without_grace_periods()).await;
    fill(&cluster, "f", 30).await;
    cluster.servers[0].kill();
    cluster.wait_state(0, "down").await;
    // No other server can take copies, so all files wait for this one.
    let waiting = cluster.get(0, "/replication").await.1;
    assert_eq!(waiting["pending"], 30, "{waiting}");
    assert_eq!(waiting["servers_down"], 1, "{waiting}");
    assert!(waiting["oldest_age_ms"].is_u64(), "{waiting}");
    expect_files(&cluster, "f", 30).await;
    cluster.servers[0].start();
    cluster.wait_state(0, "up").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    assert_eq!(cluster.metric(0, "ringmaster_repair_bytes_total").await, 0);
    assert_eq!(cluster.metric(0, "ringmaster_repair_verified_total").await, 0);
    assert_eq!(cluster.ring_row(0).await["epoch"], 1);
    until("nothing is pending", async || cluster.get(0, "/replication").await.1["pending"] == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn announced_restart_causes_no_repair() {
    // Without grace periods only the announcement can hold back repair.
    let mut cluster = Cluster::set_up(fast_repair(3, 3).without_grace_periods().without_file_cache()).await;
    fill(&cluster, "f", 30).await;
    let disks = cluster.blobs_on_disks();
    let rounds = async |cluster: &Cluster| total(cluster, "ringmaster_repair_round_seconds_count").await;
    for at in 0..3 {
        let server_id = cluster.ring_row(at).await["server_id"].clone();
        admin_post(&cluster, "/admin/restart", json!({"server_id": server_id, "within_ms": 600_000})).await;
        cluster.servers[at].kill();
        cluster.wait_state(at, "down").await;
        assert!(cluster.ring_row(at).await["awaited_ms"].is_u64());
        expect_files(&cluster, "f", 30).await;
        let seen = rounds(&cluster).await;
        until("the job has gone two rounds without it", async || rounds(&cluster).await >= seen + 2).await;
        cluster.servers[at].start();
        cluster.wait_state(at, "up").await;
        let row = cluster.ring_row(at).await;
        assert_eq!((&row["epoch"], &row["stale"], &row["awaited_ms"]), (&json!(1), &json!(0), &json!(null)), "{row}");
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    for count in ["ringmaster_repair_copies_total", "ringmaster_repair_verified_total"] {
        assert_eq!(total(&cluster, count).await, 0, "{count}");
    }
    assert_eq!(cluster.blobs_on_disks(), disks, "no byte was moved");
    // A server that does not return from its restart is eventually treated as dead.
    let server_id = cluster.ring_row(0).await["server_id"].clone();
    admin_post(&cluster, "/admin/restart", json!({"server_id": server_id, "within_ms": 3_000})).await;
    cluster.servers[0].kill();
    cluster.wait_state(0, "down").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    assert!(total(&cluster, "ringmaster_repair_copies_total").await > 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn server_returning_during_repair_neither_loses_nor_duplicates_copies() {
    let setup = fast_repair(3, 4).with_short_grace_periods().with("RINGMASTER__REPLICATION__BANDWIDTH", "300KiB");
    let mut cluster = Cluster::set_up(setup).await;
    fill(&cluster, "f", 80).await;
    cluster.servers[1].kill();
    cluster.wait_state(1, "down").await;
    until("some files are repaired", async || total(&cluster, "ringmaster_repair_copies_total").await >= 5).await;
    cluster.servers[1].start();
    cluster.wait_state(1, "up").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    expect_files(&cluster, "f", 80).await;
    cluster.wait_no_orphans(&cluster.admin).await;
    assert_eq!(cluster.blobs_on_disks().len(), 160, "two copies of each of 80 files, and nothing else");
}

#[tokio::test(flavor = "multi_thread")]
async fn two_neighbours_die_and_their_files_wait_for_them() {
    let mut cluster = Cluster::set_up(fast_repair(3, 4).with_short_grace_periods().without_file_cache()).await;
    fill(&cluster, "f", 40).await;
    let positions = cluster.positions().await;
    let order = cluster.get(0, "/ring").await.1["order"].clone();
    let at = |place: usize| positions[&order[place].as_u64().expect("an id")];
    let neighbours = [at(0), at(1)];
    let both: Vec<_> = cluster
        .listed(&cluster.admin)
        .await
        .into_iter()
        .filter(|file| file.counted.iter().all(|id| neighbours.contains(&positions[id])))
        .collect();
    assert!(!both.is_empty(), "neighbours share files");
    for dead in neighbours {
        cluster.servers[dead].kill();
    }
    for dead in neighbours {
        cluster.wait_state(dead, "down").await;
    }
    for file in &both {
        assert_eq!(cluster.read(&cluster.admin, 1, &file.path).await, Err(503), "{file:?}");
    }
    assert_eq!(cluster.listed(&cluster.admin).await.len(), 40, "all are listed");
    let risk = cluster.get(0, "/replication").await.1;
    assert_eq!(risk["at_risk"][0]["copies"], 0, "{risk}");
    // The surviving servers repair the other files.
    until("all that can be mended is", async || {
        let listed = cluster.listed(&cluster.admin).await;
        let lost = |path: &str| both.iter().any(|file| file.path == path);
        listed.iter().all(|file| file.counted.len() == if lost(&file.path) { 0 } else { 2 })
    })
    .await;
    for back in neighbours.into_iter().rev() {
        cluster.servers[back].start();
        cluster.wait_state(back, "up").await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
        expect_files(&cluster, "f", 40).await;
    }
    cluster.wait_no_orphans(&cluster.admin).await;
}

/// Each file must end with two copies of its newest version. `RINGMASTER_TEST_UPDATES=1000` runs a thousand updates.
#[tokio::test(flavor = "multi_thread")]
async fn updates_race_with_repairs_of_the_same_files() {
    const FILES: u64 = 10;
    let mut cluster = Cluster::set_up(fast_repair(3, 4).without_grace_periods()).await;
    cluster.disable_retention().await;
    fill(&cluster, "f", FILES as usize).await;
    let done = Arc::new(AtomicU64::new(0));
    let stop = Arc::new(AtomicBool::new(false));
    let writers: Vec<_> = (0..FILES)
        .map(|number| {
            let (done, stop, user) = (done.clone(), stop.clone(), cluster.admin.clone());
            let (http, url) = (cluster.http.clone(), cluster.url(number as usize % 3).to_owned());
            tokio::spawn(async move {
                let mut version = 1;
                while !stop.load(Ordering::Relaxed) {
                    let bytes = noise(1000 * number + version, 5_000);
                    let call = format!("{url}/update?path=/f{number}");
                    let response = http.put(call).bearer_auth(&user.token).body(bytes).send().await.expect("an answer");
                    let status = response.status();
                    assert!(
                        status.is_success(),
                        "update {version} of file {number}: {status} {:?}",
                        response.text().await
                    );
                    version += 1;
                    done.fetch_add(1, Ordering::Relaxed);
                }
                (number, 1000 * number + version - 1)
            })
        })
        .collect();
    let mut dead = 0;
    let updates = from_environment("RINGMASTER_TEST_UPDATES", 300);
    while done.load(Ordering::Relaxed) < updates {
        cluster.servers[dead].kill();
        cluster.wait_state(dead, "down").await;
        tokio::time::sleep(std::time::Duration::from_millis(500)).await;
        cluster.servers[dead].start();
        cluster.wait_state(dead, "up").await;
        dead = (dead + 1) % 4;
    }
    stop.store(true, Ordering::Relaxed);
    let mut newest = Vec::new();
    for writer in writers {
        newest.push(writer.await.expect("no update failed"));
    }
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    for (number, seed) in newest {
        let bytes = cluster.read(&cluster.admin, 0, &format!("/f{number}")).await.expect("it is readable");
        assert_eq!(sha256(&bytes), sha256(&noise(seed, 5_000)), "file {number} is at its newest version");
    }
    cluster.wait_no_orphans(&cluster.admin).await;
    println!("{} updates raced with repairs", done.load(Ordering::Relaxed));
}

pub(crate) async fn admin_post(cluster: &Cluster, call: &str, body: serde_json::Value) {
    let admin: User = cluster.admin.clone();
    let at = (0..cluster.nodes.len()).find(|at| cluster.nodes[*at].is_started()).expect("a node runs");
    let (status, response) = cluster.post(&admin, at, call, &body).await;
    assert!((200..300).contains(&status), "{call}: {status} {response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_copies_is_changed_on_a_running_cluster() {
    let mut cluster = Cluster::set_up(fast_repair(3, 4).with_short_grace_periods().without_file_cache()).await;
    fill(&cluster, "f", 30).await;
    for copies in [4, 1, 3, 2] {
        admin_post(&cluster, "/admin/policy", json!({"copies": copies})).await;
        cluster.wait_fully_replicated(&cluster.admin, copies).await;
        cluster.wait_no_orphans(&cluster.admin).await;
        expect_files(&cluster, "f", 30).await;
    }
    // One copy on each of the four servers.
    admin_post(&cluster, "/admin/policy", json!({"copies": 4})).await;
    cluster.wait_fully_replicated(&cluster.admin, 4).await;
    // Lowering the count during a failure removes no surviving copy before that is safe.
    cluster.servers[2].kill();
    admin_post(&cluster, "/admin/policy", json!({"copies": 2})).await;
    cluster.wait_state(2, "down").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.servers[2].start();
    cluster.wait_state(2, "up").await;
    cluster.wait_no_orphans(&cluster.admin).await;
    expect_files(&cluster, "f", 30).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_is_drained_and_removed_and_a_new_one_takes_its_share() {
    let mut cluster = Cluster::set_up(fast_repair(3, 4)).await;
    cluster.servers[3].kill();
    cluster.wait_state(3, "down").await;
    fill(&cluster, "f", 60).await;
    // The fourth server joins late and receives files until the counts are balanced.
    cluster.servers[3].start();
    cluster.wait_state(3, "up").await;
    until("the counts of primaries are level", async || {
        let mut counts = Vec::new();
        for at in 0..4 {
            counts.push(cluster.ring_row(at).await["primaries"].as_u64().unwrap_or(0));
        }
        counts.iter().max().unwrap_or(&0) - counts.iter().min().unwrap_or(&0) <= 1
    })
    .await;
    until("each file's backup is its primary's successor", async || {
        let ring = cluster.get(0, "/ring").await.1;
        let order: Vec<u64> = ring["order"].as_array().expect("order").iter().filter_map(|id| id.as_u64()).collect();
        let next =
            |id: u64| order[(order.iter().position(|other| *other == id).expect("in the ring") + 1) % order.len()];
        cluster
            .listed(&cluster.admin)
            .await
            .iter()
            .all(|file| file.counted.len() == 2 && next(file.counted[0]) == file.counted[1])
    })
    .await;

    let drained = cluster.ring_row(1).await["server_id"].as_u64().expect("an id");
    admin_post(&cluster, "/admin/drain", json!({"server_id": drained})).await;
    until("nothing is left on it", async || {
        let row = cluster.ring_row(1).await;
        row["state"] == "draining" && row["drained"] == true
    })
    .await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    cluster.wait_no_orphans(&cluster.admin).await;
    // The server stops for maintenance and returns normally.
    cluster.servers[1].kill();
    cluster.wait_state(1, "down").await;
    cluster.servers[1].start();
    cluster.wait_state(1, "up").await;
    admin_post(&cluster, "/admin/drain", json!({"server_id": drained})).await;
    until("nothing is left on it", async || cluster.ring_row(1).await["drained"] == true).await;
    cluster.servers[1].kill();
    cluster.wait_state(1, "down").await;
    admin_post(&cluster, "/admin/remove", json!({"server_id": drained})).await;
    assert!(cluster.ring_row(1).await.is_null(), "it is forgotten");
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    expect_files(&cluster, "f", 60).await;
}
