//! Injected bugs that only cluster tests can catch. `docs/develop/testing.md` lists them all.

use std::time::{Duration, Instant};

use ringmaster::domain::plant::Plant;

use crate::disks::LoopDisks;
use crate::signals::{freeze, thaw};
use crate::work::Workload;
use ringmaster_harness::{Cluster, Setup};
use ringmaster_testkit::rerun::expect_caught;

const CLIENTS: usize = 8;
const FREEZE_DURATION: Duration = Duration::from_secs(3);

#[test]
fn wall_clock_in_apply() {
    let test = "agreement::equal_logs_leave_equal_bytes_on_every_node";
    // The nodes may notice first: one that is outvoted refuses the next request.
    expect_caught(Plant::WallClockInApply, test, &["the nodes have parted at one index", "the running hashes differ"]);
}

#[test]
fn no_log_sync() {
    // Without loop disks the power test is skipped, and would pass with the bug.
    if LoopDisks::create(1, 64).is_some() {
        let test = "power::the_power_of_all_machines_is_cut_at_once_and_nothing_acknowledged_is_lost";
        // With its log lost, a cluster may also never come back.
        expect_caught(Plant::NoLogSync, test, &["what was acknowledged is gone", "is ready after a power cut"]);
    }
}

#[test]
fn torn_snapshot_install() {
    let test = "agreement::a_node_that_comes_back_by_snapshot_has_the_same_bytes";
    expect_caught(Plant::TornSnapshotInstall, test, &["the nodes have parted at one index"]);
}

#[test]
fn read_without_read_index() {
    let test = "moments::acknowledged_writes_are_visible_at_every_node";
    expect_caught(Plant::ReadWithoutReadIndex, test, &["a node read an older state"]);
}

/// The history checker must catch the same bug from the responses of concurrent clients alone.
#[tokio::test(flavor = "multi_thread")]
async fn histories_show_reads_without_read_index() {
    let setup = Setup::new(3, 2).with("RINGMASTER__TEST__PLANT", Plant::ReadWithoutReadIndex);
    let cluster = Cluster::set_up(setup).await;
    for node in &cluster.nodes {
        let log = node.log_text();
        assert!(log.contains("has injected a bug") && log.contains("read_without_read_index"), "{log}");
    }
    let work = Workload::start(&cluster, CLIENTS).await;
    for _ in 0..2 {
        work.wait_for_progress().await;
        let leader = cluster.leader().await;
        freeze(&cluster.nodes[leader]);
        let began = Instant::now();
        while began.elapsed() < FREEZE_DURATION {
            work.wait_for_progress().await;
        }
        // These requests wait in the frozen leader's sockets, and are served from its stale state after the thaw.
        let reads = work.read_through(&cluster, leader);
        loop {
            work.wait_for_progress().await;
            if began.elapsed() >= FREEZE_DURATION + FREEZE_DURATION / 2 {
                break;
            }
        }
        thaw(&cluster.nodes[leader]);
        reads.await.expect("no panic");
        cluster.wait_ready().await;
    }
    let report = work.finish(&cluster).await;
    report.print("reads without ReadIndex");
    assert!(
        !report.violations.is_empty(),
        "the check of histories finds nothing, RINGMASTER_TEST_SEED={}",
        report.seed
    );
    println!("{}", report.violations[0]);
    // The violation was expected, so the saved history is not needed.
    report.saved_history.map(std::fs::remove_file).expect("the history is kept").expect("it can be removed");
}

#[test]
fn query_over_two_snapshots() {
    let test = "moments::listing_reads_one_snapshot";
    expect_caught(Plant::QueryOverTwoSnapshots, test, &["a listing is of two moments"]);
}
