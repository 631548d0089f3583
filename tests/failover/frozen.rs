//! While a leader is frozen the other nodes keep serving, and after it thaws it returns no stale data.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::disks::LoopDisks;
use crate::signals::{freeze, thaw};
use crate::work::{Workload, from_environment};
use ringmaster_harness::{Cluster, Setup, until};

const CLIENTS: usize = 8;
const FREEZE_DURATION: Duration = Duration::from_secs(10);
/// How long before the thaw requests are sent to the frozen leader.
const REQUEST_LEAD_TIME: Duration = Duration::from_secs(2);
/// From this number on, the length of outages is checked too.
const FULL_RUN_FREEZES: u64 = 3;

/// `RINGMASTER_TEST_FREEZES=3 RINGMASTER_TEST_CLIENTS=32` is the full number.
#[tokio::test(flavor = "multi_thread")]
async fn frozen_leader_is_replaced_and_serves_no_stale_reads() {
    let freezes = from_environment("RINGMASTER_TEST_FREEZES").unwrap_or(1);
    let cluster = Cluster::start(3, 3).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    for _ in 0..freezes {
        let leader = cluster.leader().await;
        work.mark();
        freeze(&cluster.nodes[leader]);
        let began = Instant::now();
        work.wait_for_progress().await;
        while began.elapsed() < FREEZE_DURATION - REQUEST_LEAD_TIME {
            work.wait_for_progress().await;
        }
        // The thawed node still considers itself leader when it reads these requests. It has missed many acknowledged
        // writes, some of them newer than the requests.
        let reads = work.read_through(&cluster, leader);
        work.wait_for_progress().await;
        while began.elapsed() < FREEZE_DURATION {
            work.wait_for_progress().await;
        }
        thaw(&cluster.nodes[leader]);
        reads.await.expect("no panic");
        cluster.wait_ready().await;
        work.wait_for_progress().await;
    }
    let report = work.finish(&cluster).await;
    report.print(&format!("a leader frozen {freezes} times for {} s", FREEZE_DURATION.as_secs()));
    report.expect_clean();
    report.expect_no_failed_request();
    if freezes >= FULL_RUN_FREEZES {
        report.expect_outages(Duration::from_secs(1), Duration::from_secs(2));
    }
}

/// The disk blocks the Raft thread. The process keeps running, and must reject requests so that clients move on.
#[tokio::test(flavor = "multi_thread")]
async fn leader_with_a_hung_disk_reports_it_and_is_replaced() {
    let Some(disks) = LoopDisks::create(3, 2048) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(3, 2));
    for (disk, node) in cluster.nodes.iter().enumerate() {
        disks.assign(disk, node);
    }
    cluster.open().await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    let leader = cluster.leader().await;
    let frozen = disks.freeze(leader);
    until("it is not ready", async || cluster.get(leader, "/readyz").await.0 == 503).await;
    until("it knows no leader", async || {
        let (status, response) = cluster.post(&cluster.admin, leader, "/mkdir", &json!({"path": "/late"})).await;
        status == 503 && response["code"] == "no_leader"
    })
    .await;
    work.wait_for_progress().await;
    drop(frozen);
    cluster.wait_ready().await;
    work.wait_for_progress().await;
    let report = work.finish(&cluster).await;
    report.print("a leader whose disk hangs");
    report.expect_clean();
}
