//! While a leader is frozen the other nodes keep serving, and after it thaws it returns no stale data.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::disks::Disks;
use crate::signals::{freeze, thaw};
use crate::work::{Work, from_environment};
use ringmaster_harness::{Cluster, Setup, until};

const CLIENTS: usize = 8;
const FROZEN: Duration = Duration::from_secs(10);
/// How long before the thaw requests are sent to the frozen leader.
const BEFORE_IT_THAWS: Duration = Duration::from_secs(2);
/// From this number on, the length of outages is checked too.
const FULL: u64 = 3;

/// `RINGMASTER_TEST_FREEZES=3 RINGMASTER_TEST_CLIENTS=32` is the full number.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_frozen_and_thawed_answers_nothing_stale_and_the_others_go_on() {
    let freezes = from_environment("RINGMASTER_TEST_FREEZES").unwrap_or(1);
    let cluster = Cluster::start(3, 3).await;
    let work = Work::begin(&cluster, CLIENTS).await;
    work.goes_on().await;
    for _ in 0..freezes {
        let leader = cluster.leader().await;
        work.mark();
        freeze(&cluster.nodes[leader]);
        let began = Instant::now();
        work.goes_on().await;
        while began.elapsed() < FROZEN - BEFORE_IT_THAWS {
            work.goes_on().await;
        }
        // The thawed node still considers itself leader when it reads these requests. It has missed many acknowledged
        // writes, some of them newer than the requests.
        let looks = work.look_through(&cluster, leader);
        work.goes_on().await;
        while began.elapsed() < FROZEN {
            work.goes_on().await;
        }
        thaw(&cluster.nodes[leader]);
        looks.await.expect("no panic");
        cluster.wait_ready().await;
        work.goes_on().await;
    }
    let report = work.end(&cluster).await;
    report.print(&format!("a leader frozen {freezes} times for {} s", FROZEN.as_secs()));
    report.expect_clean();
    report.expect_no_failed_request();
    if freezes >= FULL {
        report.expect_outages(Duration::from_secs(1), Duration::from_secs(2));
    }
}

/// The disk blocks the Raft thread. The process keeps running, and must reject requests so that clients move on.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_hangs_says_so_and_the_others_go_on() {
    let Some(disks) = Disks::make(3, 2048) else { return };
    let mut cluster = Cluster::prepare(&Setup::new(3, 2));
    for (disk, node) in cluster.nodes.iter().enumerate() {
        disks.give(disk, node);
    }
    cluster.open().await;
    let work = Work::begin(&cluster, CLIENTS).await;
    work.goes_on().await;
    let leader = cluster.leader().await;
    let frozen = disks.freeze(leader);
    until("it is not ready", async || cluster.get(leader, "/readyz").await.0 == 503).await;
    until("it knows no leader", async || {
        let (status, answer) = cluster.post(&cluster.admin, leader, "/mkdir", &json!({"path": "/late"})).await;
        status == 503 && answer["code"] == "no_leader"
    })
    .await;
    work.goes_on().await;
    drop(frozen);
    cluster.wait_ready().await;
    work.goes_on().await;
    let report = work.end(&cluster).await;
    report.print("a leader whose disk hangs");
    report.expect_clean();
}
