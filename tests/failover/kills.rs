//! Repeated leader kills under client load.

use std::time::Duration;

use crate::work::{Workload, from_environment};
use ringmaster_harness::Cluster;

const CLIENTS: usize = 8;
const KILLS: u64 = 6;
/// From this number on, the length of outages is checked too.
const FULL_RUN_KILLS: u64 = 100;

/// `RINGMASTER_TEST_LEADER_KILLS=100 RINGMASTER_TEST_CLIENTS=32` is the full number.
#[tokio::test(flavor = "multi_thread")]
async fn leaders_are_killed_under_clients_and_nothing_acknowledged_is_lost_or_done_twice() {
    let kills = from_environment("RINGMASTER_TEST_LEADER_KILLS").unwrap_or(KILLS);
    let mut cluster = Cluster::start(3, 3).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    for kill in 1..=kills {
        work.wait_for_progress().await;
        let leader = cluster.leader().await;
        work.mark();
        cluster.nodes[leader].kill();
        work.wait_for_progress().await;
        cluster.nodes[leader].start();
        cluster.wait_ready().await;
        if kill % 10 == 0 {
            println!("{kill} of {kills} kills");
        }
    }
    work.wait_for_progress().await;
    let report = work.finish(&cluster).await;
    report.print(&format!("{kills} leader kills"));
    report.expect_clean();
    report.expect_no_failed_request();
    if kills >= FULL_RUN_KILLS {
        report.expect_outages(Duration::from_secs(1), Duration::from_secs(2));
    }
}
