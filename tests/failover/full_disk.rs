//! A node whose disk fills up or fails exits with advice, the others keep serving, and it rejoins once the disk is
//! fixed. If most disks are nearly full, deletions are still accepted before any node exits.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::agreement::expect_consistent;
use crate::disks::LoopDisks;
use crate::work::Workload;
use ringmaster_harness::{Cluster, Setup, until, within};

const CLIENTS: usize = 4;
/// The index of the node with the faulty disk.
const VICTIM: usize = 0;
/// How long the disk may take to fill up. On a busy machine the log grows slowly.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(300);
/// Maximum attempts, since an election may change the victim's role just before the fault.
const ATTEMPTS: usize = 5;

/// A cluster whose first node has a disk of its own.
async fn cluster_with_a_small_disk(disks: &LoopDisks) -> Cluster {
    let mut cluster = Cluster::prepare(&Setup::new(3, 2));
    disks.assign(0, &cluster.nodes[VICTIM]);
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    cluster.wait_for_servers(2).await;
    cluster
}

/// Transfers leadership to the victim if `leads`, and otherwise to the next node.
async fn set_victim_role(cluster: &Cluster, leads: bool) {
    let wanted = if leads { VICTIM } else { VICTIM + 1 };
    until("leadership is where it is wanted", async || {
        if cluster.leader().await != wanted {
            drop(cluster.client().transfer(Some(wanted as u64 + 1)).await);
        }
        cluster.leader().await == wanted
    })
    .await;
}

/// Waits until the victim logs `cause`. Returns whether another node last saw it as leader; `leads` is its initial
/// role.
async fn dies_as_leader(cluster: &Cluster, leads: bool, before: usize, cause: &str) -> bool {
    let mut leader = leads.then_some(VICTIM as u64 + 1);
    within(FAILURE_TIMEOUT, &format!("the first node says {cause:?}"), async || {
        let seen = cluster.get(VICTIM + 1, "/cluster").await.1["leader_id"].as_u64();
        let has_logged = cluster.nodes[VICTIM].log_text()[before..].contains(cause);
        leader = seen.filter(|_| !has_logged).or(leader);
        has_logged
    })
    .await;
    leader == Some(VICTIM as u64 + 1)
}

/// Waits for the victim to exit with code 1, and asserts that its log contains `words` after offset `before`.
async fn expect_exit_with(cluster: &mut Cluster, before: usize, words: &[&str]) {
    let code = cluster.nodes[VICTIM].wait_exit_within(FAILURE_TIMEOUT).await;
    let text = cluster.nodes[VICTIM].log_text();
    let log = &text[before..];
    println!("{}", log.lines().last().unwrap_or_default());
    assert_eq!(code, Some(1), "{log}");
    for word in words {
        assert!(log.contains(word), "{word:?} is not in\n{log}");
    }
}

/// Grows the log by megabytes per second through the other nodes, because RocksDB preallocates write-ahead log space.
/// Each entry is a `mkdir` with a very long path and missing parents, which is rejected when applied.
fn grow_log(cluster: &Cluster) -> Vec<JoinHandle<()>> {
    let path: String = (0..16).map(|part| format!("/{part}{}", "x".repeat(240))).collect();
    let grow_log = |number: usize| {
        let url = format!("{}/mkdir", cluster.nodes[VICTIM + 1 + number % 2].url);
        let (http, token, path) = (cluster.http.clone(), cluster.admin.token.clone(), path.clone());
        tokio::spawn(async move {
            loop {
                // Backs off while there is no leader.
                let sent = http.post(&url).bearer_auth(&token).json(&json!({"path": path})).send().await;
                if !sent.is_ok_and(|response| response.status() == 404) {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        })
    };
    (0..16).map(grow_log).collect()
}

/// Restarts the victim, and waits until it has caught up and the clients make progress.
async fn restart_and_catch_up(cluster: &mut Cluster, work: &Workload) {
    cluster.nodes[VICTIM].start();
    cluster.wait_ready().await;
    let target = cluster.metric(cluster.leader().await, "ringmaster_raft_applied_index").await;
    within(FAILURE_TIMEOUT, "the node has caught up", async || {
        cluster.metric(VICTIM, "ringmaster_raft_applied_index").await >= target
    })
    .await;
    work.wait_for_progress().await;
}

/// Stops the clients and asserts that no data was lost and no request failed.
async fn finish_and_check(work: Workload, cluster: &Cluster, label: &str) {
    let report = work.finish(cluster).await;
    report.print(label);
    report.expect_clean();
    report.expect_no_failed_request();
}

/// Injects `fault` while the victim is a follower, and then while it leads. `fault` repairs the disk and returns
/// whether the victim led at its exit. It is repeated if that was the wrong role.
async fn inject_in_both_roles(
    cluster: &mut Cluster,
    work: &Workload,
    mut fault: impl AsyncFnMut(&mut Cluster, bool) -> bool,
) {
    for leads in [false, true] {
        for attempt in 1.. {
            work.wait_for_progress().await;
            set_victim_role(cluster, leads).await;
            work.mark();
            let led = fault(cluster, leads).await;
            restart_and_catch_up(cluster, work).await;
            if led == leads {
                break;
            }
            assert!(attempt < ATTEMPTS, "leadership never stays where it is wanted");
        }
    }
}

/// Asserts that the clients make progress without the victim.
async fn expect_progress(work: &Workload) {
    work.mark();
    for _ in 0..3 {
        work.wait_for_progress().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_stops_only_its_node_with_advice() {
    let Some(disks) = LoopDisks::create(1, 64) else { return };
    let mut cluster = cluster_with_a_small_disk(&disks).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    let data = cluster.nodes[VICTIM].data.display().to_string();
    let full = "No space left on device";
    let advice = [&*data, full, "The disk is full: free some space (check with `df -h`", "restart this node"];
    inject_in_both_roles(&mut cluster, &work, async |cluster, leads| {
        let before = cluster.nodes[VICTIM].log_text().len();
        disks.fill(0, 64 << 10);
        let swelling = grow_log(cluster);
        let led = dies_as_leader(cluster, leads, before, full).await;
        expect_exit_with(cluster, before, &advice).await;
        swelling.iter().for_each(JoinHandle::abort);
        expect_progress(&work).await;
        // A restart on the full disk repeats the error and does no damage.
        let before = cluster.nodes[VICTIM].log_text().len();
        cluster.nodes[VICTIM].start();
        expect_exit_with(cluster, before, &advice).await;
        disks.remove_ballast(0);
        expect_consistent(&disks.data(0));
        led
    })
    .await;
    finish_and_check(work, &cluster, "a disk of 64 MiB that fills up").await;
    drop(cluster); // Stop it before releasing its disk.
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_disk_stops_only_its_node_with_advice() {
    let Some(mut disks) = LoopDisks::create(1, 512) else { return };
    let mut cluster = cluster_with_a_small_disk(&disks).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    let data = cluster.nodes[VICTIM].data.display().to_string();
    let fails = "Input/output error";
    inject_in_both_roles(&mut cluster, &work, async |cluster, leads| {
        let before = cluster.nodes[VICTIM].log_text().len();
        disks.cut_power(&[0]); // Every write and sync fails with EIO from now on.
        let led = dies_as_leader(cluster, leads, before, fails).await;
        expect_exit_with(cluster, before, &[&data, fails, "check it (dmesg, df)"]).await;
        expect_progress(&work).await;
        disks.remount(0);
        led
    })
    .await;
    finish_and_check(work, &cluster, "a disk that fails").await;
    drop(cluster); // Stop it before releasing its disk.
}

/// The configured reserve, followed by amounts of free space that cause a warning and a refusal.
const RESERVE_BYTES: u64 = 96 << 20;
const LOW_FREE_BYTES: u64 = 150 << 20;
const CRITICAL_FREE_BYTES: u64 = 80 << 20;

async fn wait_for_status(cluster: &Cluster, what: &str, condition: impl Fn(&Value) -> bool) {
    for at in 0..cluster.nodes.len() {
        until(&format!("node {} says {what}", at + 1), async || condition(&cluster.get(at, "/cluster").await.1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_deletions_are_accepted_while_most_disks_are_nearly_full() {
    let Some(disks) = LoopDisks::create(3, 256) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(3, 2).with("RINGMASTER__STORAGE__RESERVE", RESERVE_BYTES));
    (0..3).for_each(|at| disks.assign(at, &cluster.nodes[at]));
    cluster.start_all();
    cluster.wait_ready().await;
    cluster.admin = cluster.user("admin").await;
    let bob = cluster.user("bob").await;
    cluster.wait_for_servers(2).await;
    let admin = cluster.admin.clone();
    for name in ["kept", "gone", "locked"] {
        assert_eq!(cluster.put_with_retry(&admin, 0, &format!("/write?path=/d/{name}"), b"bytes").await.0, 201);
    }
    let (status, lock) = cluster.post_with_retry(&admin, 0, "/lock", &json!({"path": "/d/locked"})).await;
    assert_eq!(status, 200, "{lock}");

    // Low space causes only a warning.
    (0..3).for_each(|disk| disks.fill(disk, LOW_FREE_BYTES));
    wait_for_status(&cluster, "that all disks are low", |seen| {
        seen["nodes"].as_array().is_some_and(|nodes| nodes.iter().all(|node| node["room"] == "low"))
    })
    .await;
    for node in &cluster.nodes {
        assert!(node.log_text().contains("only deletions are accepted"), "{}", node.log_tail());
    }
    assert_eq!(cluster.put_with_retry(&admin, 1, "/write?path=/d/early", b"bytes").await.0, 201);

    (0..3).for_each(|disk| disks.refill(disk, CRITICAL_FREE_BYTES));
    wait_for_status(&cluster, "that the directory is full, and all its nodes", |seen| {
        let nodes = seen["nodes"].as_array();
        seen["directory_full"] == true && nodes.is_some_and(|nodes| nodes.iter().all(|node| node["room"] == "full"))
    })
    .await;
    for at in 0..3 {
        assert_eq!(cluster.metric(at, "ringmaster_directory_full").await, 1);
        // Nodes learn of each other's free space at different times.
        until("the refusal names all three", async || {
            let (status, reply) = cluster.put_with_retry(&admin, at, "/write?path=/d/late", b"bytes").await;
            assert_eq!((status, &reply["code"]), (507, &json!("directory_full")), "{reply}");
            reply["detail"].as_str().is_some_and(|detail| detail.contains("node 1, node 2, node 3"))
        })
        .await;
        for (call, body) in [
            ("/mkdir", json!({"path": "/e"})),
            ("/move", json!({"from": "/d/kept", "to": "/d/moved"})),
            ("/share", json!({"path": "/d/kept", "username": "bob", "permission": "read"})),
            ("/lock", json!({"path": "/d/kept"})),
        ] {
            let (status, reply) = cluster.post_with_retry(&admin, at, call, &body).await;
            assert_eq!((status, &reply["code"]), (507, &json!("directory_full")), "{call}: {reply}");
        }
        assert_eq!(cluster.read(&admin, at, "/d/kept").await, Ok(b"bytes".to_vec()));
    }
    cluster.log_in("bob").await;
    assert_eq!(
        cluster.post_with_retry(&admin, 1, "/delete", &json!({"path": "/d/gone", "permanently": true})).await.0,
        204
    );
    let unlock = json!({"lock_token": lock["lock_token"]});
    assert_eq!(cluster.post_with_retry(&admin, 2, "/unlock", &unlock).await.0, 204);
    assert_eq!(cluster.post_with_retry(&bob, 0, "/logout", &json!({})).await.0, 204);

    // Writes need free space on a quorum: two of the three nodes.
    disks.remove_ballast(0);
    wait_for_status(&cluster, "that the first has room", |seen| seen["nodes"][0]["room"] == "ample").await;
    assert_eq!(cluster.put_with_retry(&admin, 0, "/write?path=/d/late", b"bytes").await.0, 507);
    disks.remove_ballast(1);
    wait_for_status(&cluster, "that there is room", |seen| seen["directory_full"] == false).await;
    assert_eq!(cluster.put_with_retry(&admin, 0, "/write?path=/d/late", b"bytes").await.0, 201);
    for node in &cluster.nodes {
        assert!(node.is_started() && !node.log_text().contains("The disk is full"), "{}", node.log_tail());
    }
    drop(cluster); // Stop it before releasing its disks.
}
