//! A file server that is down gets a grace period, in which it can return with all its copies.

use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use crate::admin::out;
use crate::detection::{Traffic, metric_sum, signal};
use crate::large::from_environment;
use crate::repair::{admin_post, fast_repair, fill};

use ringmaster_harness::{Cluster, Setup, files_below, noise, packed_below, until};

/// Asserts that repair has neither copied nor verified anything.
pub(crate) async fn expect_nothing_moved(cluster: &Cluster) {
    for count in ["ringmaster_repair_copies_total", "ringmaster_repair_verified_total"] {
        assert_eq!(metric_sum(cluster, count).await, 0, "{count}");
    }
}

/// Reads a Prometheus metric of file server `at`.
pub(crate) async fn server_metric(cluster: &Cluster, at: usize, name: &str) -> Option<u64> {
    let text = cluster.try_metrics(&cluster.servers[at]).await?;
    let line = text.lines().find(|line| line.split(' ').next() == Some(name))?;
    line.split(' ').nth(1)?.parse().ok()
}

/// Like [`fill`], with concurrent writes.
pub(crate) async fn fill_concurrently(cluster: &Cluster, files: u64) {
    let writes = (0..files).map(async |number| {
        let call = format!("/write?path=/f{number}");
        let (status, response) = cluster.put(&cluster.admin, 0, &call, noise(number, 4_000), &[]).await;
        assert_eq!(status, 201, "{response}");
    });
    stream::iter(writes).buffer_unordered(16).collect::<Vec<()>>().await;
}

/// Each server is stopped as by `systemctl restart`, and stays stopped until it is declared down.
/// `RINGMASTER_TEST_FILES=100000` is the full size.
#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_of_all_file_servers_moves_nothing_and_fails_no_request() {
    let setup = fast_repair(3, 4).with_grace_periods("1s", "5m");
    let mut cluster = Cluster::set_up(setup).await;
    // Writes during a restart go to three of the four servers, which must not trigger rebalancing.
    admin_post(&cluster, "/admin/policy", json!({"rebalance_percent": 0})).await;
    fill_concurrently(&cluster, from_environment("RINGMASTER_TEST_FILES", 40)).await;
    let traffic = Traffic::start(&cluster, "traffic", Duration::from_millis(20));
    traffic.wait_for_progress(20).await;
    for at in 0..4 {
        signal(&cluster.servers[at], "-TERM");
        assert_eq!(cluster.servers[at].wait_exit().await, Some(0));
        cluster.wait_state(at, "down").await;
        let row = cluster.ring_row(at).await;
        assert!(row["awaited_ms"].as_u64().is_some_and(|left| left > 200_000), "it said so when it stopped: {row}");
        // Longer than the grace period of a crashed server.
        tokio::time::sleep(Duration::from_secs(2)).await;
        traffic.wait_for_progress(20).await;
        cluster.servers[at].start();
        cluster.wait_state(at, "up").await;
        let row = cluster.ring_row(at).await;
        assert_eq!((&row["epoch"], &row["stale"], &row["awaited_ms"]), (&json!(1), &json!(0), &Value::Null), "{row}");
        traffic.wait_for_progress(20).await;
    }
    println!("{} files were written and read meanwhile", traffic.end().await);
    expect_nothing_moved(&cluster).await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    expect_nothing_moved(&cluster).await;

    // A server's inventory is compared by checksums alone.
    cluster.servers[0].kill();
    cluster.servers[0].start();
    until("what it has was compared", async || {
        server_metric(&cluster, 0, "ringmaster_fileserver_inventories_total").await.is_some_and(|rounds| rounds >= 1)
    })
    .await;
    assert_eq!(server_metric(&cluster, 0, "ringmaster_fileserver_inventory_listed_total").await, Some(0));
}

/// A node that lags behind would agree with a file server that has lost its newest copies.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_quorum_confirms_no_inventory() {
    let mut cluster = Cluster::set_up(Setup::new(3, 1).with("RINGMASTER__GARBAGE__INVENTORY", "2s")).await;
    let earlier = cluster.servers[0].log_text().lines().count();
    cluster.nodes[1].kill();
    cluster.nodes[2].kill();
    let is_refusal = |line: &str| line.contains("the inventory was not accepted") && line.contains("no leader");
    until("the remaining node refuses to compare", async || {
        cluster.servers[0].log_text().lines().skip(earlier).any(is_refusal)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_server_is_replaced_after_its_grace_period() {
    const WAIT: Duration = Duration::from_secs(6);
    let setup = fast_repair(3, 4).with_grace_periods("6s", "5m");
    let mut cluster = Cluster::set_up(setup).await;
    fill(&cluster, "f", 40).await;
    // A return within the grace period changes nothing.
    cluster.servers[1].kill();
    cluster.wait_state(1, "down").await;
    assert!(cluster.ring_row(1).await["awaited_ms"].is_u64());
    cluster.servers[1].start();
    cluster.wait_state(1, "up").await;
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    expect_nothing_moved(&cluster).await;

    // The grace period expires.
    let killed = Instant::now();
    cluster.servers[1].kill();
    cluster.wait_state(1, "down").await;
    until("copies are made elsewhere", async || metric_sum(&cluster, "ringmaster_repair_copies_total").await > 0).await;
    assert!(killed.elapsed() >= WAIT, "after {:?}", killed.elapsed());
    cluster.wait_fully_replicated(&cluster.admin, 2).await;

    // An operator can skip the grace period.
    let server_id = cluster.ring_row(2).await["server_id"].clone();
    let copies = metric_sum(&cluster, "ringmaster_repair_copies_total").await;
    out(&cluster, &["ring", "restart", &server_id.to_string(), "--within", "1h"], 0);
    cluster.servers[2].kill();
    cluster.wait_state(2, "down").await;
    assert!(cluster.ring_row(2).await["awaited_ms"].as_u64() > Some(3_000_000));
    out(&cluster, &["ring", "restart", &server_id.to_string(), "--cancel"], 0);
    assert!(cluster.ring_row(2).await["awaited_ms"].is_null());
    cluster.wait_fully_replicated(&cluster.admin, 2).await;
    assert!(metric_sum(&cluster, "ringmaster_repair_copies_total").await > copies);
}

/// Acknowledged copies were synced, but disks can lose synced writes. After a power cut, copies count only once they
/// are compared with their records. Only the most recent ones are read.
#[tokio::test(flavor = "multi_thread")]
async fn copies_count_after_a_power_cut_only_once_verified() {
    let mut cluster = Cluster::set_up(fast_repair(1, 2)).await;
    fill(&cluster, "f", 20).await;
    for number in 0..4 {
        let call = format!("/write?path=/large{number}");
        assert_eq!(cluster.put(&cluster.admin, 0, &call, noise(number, 300_000), &[]).await.0, 201);
    }
    let expect = async |cluster: &Cluster, epoch: u64, copied: u64| {
        cluster.wait_state(0, "up").await;
        cluster.wait_fully_replicated(&cluster.admin, 2).await;
        assert_eq!(cluster.ring_row(0).await["epoch"], epoch);
        assert_eq!(cluster.metric(0, "ringmaster_repair_verified_total").await, 0);
        assert_eq!(cluster.metric(0, "ringmaster_repair_copies_total").await, copied);
    };
    // The machine reboots after a clean shutdown of the server.
    signal(&cluster.servers[0], "-TERM");
    cluster.servers[0].wait_exit().await;
    cluster.wait_state(0, "down").await;
    cluster.servers[0].change_identity("boot", "another");
    cluster.servers[0].start();
    expect(&cluster, 1, 0).await;
    // It reboots after a crash, with two corrupt copies and a missing one.
    cluster.servers[0].kill();
    cluster.wait_state(0, "down").await;
    cluster.servers[0].change_identity("boot", "another");
    for copy in packed_below(&cluster.servers[0].data).into_values().take(2) {
        let file = std::fs::OpenOptions::new().write(true).open(copy.file).expect("writable");
        file.write_all_at(&[!copy.bytes[0]], copy.content.start as u64).expect("written");
    }
    let blobs = cluster.servers[0].data.join("blobs");
    let large = files_below(&blobs);
    let copy = large.iter().find(|path| !path.ends_with("probe")).expect("there are large copies");
    std::fs::remove_file(copy).expect("removed");
    cluster.servers[0].start();
    expect(&cluster, 2, 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_reports_losses_and_moves_without_acting() {
    let cluster = Cluster::set_up(fast_repair(1, 4)).await;
    fill(&cluster, "f", 40).await;
    let order = cluster.get(0, "/ring").await.1["order"].clone();
    let away: Vec<u64> = order.as_array().expect("an order")[..2].iter().filter_map(Value::as_u64).collect();
    let listed = cluster.listed(&cluster.admin).await;
    let left =
        |file: &ringmaster_harness::replicas::FileReplicas| file.counted.iter().filter(|id| !away.contains(id)).count();
    let lost: Vec<&str> = listed.iter().filter(|file| left(file) == 0).map(|file| file.path.as_str()).collect();
    assert!(!lost.is_empty(), "neighbours share files");

    let plan = cluster.client().ring_plan(&away).await.expect("an admin asks");
    assert_eq!(plan.unreadable, lost.len() as u64);
    assert_eq!(plan.copies, listed.iter().map(|file| 2 - left(file) as u64).sum::<u64>());
    assert!(plan.bytes > 20_000 * plan.copies && plan.room.is_some_and(|room| room > 0), "{plan:?}");
    assert_eq!(plan.files.len(), lost.len().min(20));
    assert!(plan.files.iter().all(|file| lost.contains(&file.path.as_deref().expect("an admin sees it"))), "{plan:?}");
    let one = cluster.client().ring_plan(&away[..1]).await.expect("an admin asks");
    assert_eq!((one.unreadable, one.files.len()), (0, 0), "{one:?}");
    assert!(cluster.client().ring_plan(&[9]).await.is_err(), "there is no such server");
    expect_nothing_moved(&cluster).await;
    assert_eq!(cluster.get(0, "/ring").await.1["order"], order);
}

/// Every file server sends a heartbeat to every node each second, so the response includes the server list only if the
/// sender's list differs.
#[tokio::test(flavor = "multi_thread")]
async fn server_list_is_sent_only_when_changed() {
    let mut cluster = Cluster::set_up(fast_repair(1, 2)).await;
    // The server saves its identity shortly after the cluster commits its registration.
    let mut identity = Value::Null;
    until("the server has written down who it is", async || {
        identity = cluster.servers[0].identity();
        identity["server_id"].is_u64()
    })
    .await;
    let server = cluster.as_server(0);
    let beat = async |cluster: &Cluster, revision: u64| -> Value {
        let beat = json!({
            "uuid": identity["uuid"], "server_id": identity["server_id"], "epoch": 1, "capacity": 9_000_000, "free": 9_000_000,
            "used": 0, "blobs": 0, "errors": 0, "servers_revision": revision,
        });
        let sent = server.post(format!("{}/heartbeat", cluster.member_url(0))).json(&beat).send().await;
        sent.expect("an answer").json().await.expect("JSON")
    };
    // A node refreshes its list periodically, so a new server appears after the next refresh.
    let mut first = Value::Null;
    until("both are in the list", async || {
        first = beat(&cluster, 0).await;
        first["servers"].as_array().map(Vec::len) == Some(2)
    })
    .await;
    let revision = first["servers_revision"].as_u64().expect("a revision");
    assert!(beat(&cluster, revision).await["servers"].is_null());
    cluster.servers[1].kill();
    std::fs::remove_dir_all(&cluster.servers[1].data).expect("removed");
    cluster.renew_token(1);
    cluster.servers[1].start();
    until("there is a new one", async || !beat(&cluster, revision).await["servers"].is_null()).await;
}
