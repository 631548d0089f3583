//! Planned leadership transfers under client load: by command, and by rolling restart.

use std::time::Duration;

use ringmaster::client::Directory;

use crate::signals::stop;
use crate::work::{Workload, WorkloadReport, from_environment};
use ringmaster_harness::Cluster;

const CLIENTS: usize = 8;
/// From these numbers on, the length of outages is checked too.
const FULL_TRANSFERS: u64 = 20;
const FULL_RESTARTS: u64 = 5;

/// Asserts a valid history without failed requests. With `full`, also limits the length of outages.
fn check_report(report: &WorkloadReport, label: &str, full: bool) {
    report.print(label);
    report.expect_clean();
    report.expect_no_failed_request();
    if full {
        let limit = Duration::from_millis(250);
        report.expect_outages(limit, limit);
    }
}

/// `RINGMASTER_TEST_TRANSFERS=20 RINGMASTER_TEST_CLIENTS=32` is the full number.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfers_under_load_fail_no_request() {
    let transfers = from_environment("RINGMASTER_TEST_TRANSFERS").unwrap_or(4);
    let cluster = Cluster::start(3, 3).await;
    let urls = cluster.nodes.iter().map(|node| node.url.parse().expect("a url")).collect();
    let admin = Directory::new(urls, Some(cluster.admin.token.clone())).expect("a client");
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    for round in 0..transfers {
        let leader = cluster.leader().await as u64 + 1;
        work.mark();
        // Alternates between a named node and the most up-to-date one.
        let to = (round % 2 == 0).then_some(leader % 3 + 1);
        let done = admin.transfer(to).await.expect("it is handed over");
        assert!(done.done, "{done:?}");
        assert!(to.is_none_or(|to| to == done.node_id), "{done:?}");
        work.wait_for_progress().await;
    }
    check_report(
        &work.finish(&cluster).await,
        &format!("{transfers} hand-overs by command"),
        transfers >= FULL_TRANSFERS,
    );
}

/// `RINGMASTER_TEST_RESTARTS=5 RINGMASTER_TEST_CLIENTS=32` is the full number.
#[tokio::test(flavor = "multi_thread")]
async fn rolling_restarts_under_clients_fail_no_request() {
    let restarts = from_environment("RINGMASTER_TEST_RESTARTS").unwrap_or(1);
    let mut cluster = Cluster::start(3, 3).await;
    let work = Workload::start(&cluster, CLIENTS).await;
    work.wait_for_progress().await;
    for _ in 0..restarts {
        // Starts with the leader, so that its successor must also hand over when it restarts.
        let leader = cluster.leader().await;
        for node in [leader, (leader + 1) % 3, (leader + 2) % 3] {
            work.mark();
            stop(&mut cluster.nodes[node]).await;
            assert!(
                !cluster.nodes[node].log_text().contains("the leadership transfer failed"),
                "{}",
                cluster.nodes[node].log_tail()
            );
            work.wait_for_progress().await;
            cluster.nodes[node].start();
            cluster.wait_ready().await;
            work.wait_for_progress().await;
        }
    }
    check_report(&work.finish(&cluster).await, &format!("{restarts} rolling restarts"), restarts >= FULL_RESTARTS);
}
