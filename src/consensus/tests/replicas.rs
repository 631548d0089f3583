//! Nodes with the real state machine: a state that is fetched from another node, and when its node is a witness.

use super::*;
use ringmaster_domain::command::{CheckState, SetSafeMode};
use ringmaster_domain::safe_mode::SafeModeReason;
use ringmaster_domain::{Command, Proposal, Schema};
use ringmaster_platform::clock::Clock;
use std::sync::atomic::{AtomicU64, Ordering};

async fn start(cluster: &mut Cluster, id: u64) {
    let data = cluster.data_dir(id);
    until(|| crate::formation::NodeDataDir::acquire(&data).ok()).await;
    let options = cluster.options(id).await;
    cluster.nodes[id as usize - 1] = Some(ConsensusHandle::start(options, Arc::new(Echo)).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fetched_state_is_no_witness_until_a_full_check_has_matched_a_third_node() {
    let tuning = ConsensusTuning { snapshot_after: 5, keep_log: LogRetention::NOTHING, ..ConsensusTuning::default() };
    let mut cluster = Cluster::of(3, tuning);
    for id in 1..=3 {
        start(&mut cluster, id).await;
    }
    until(|| cluster.running().all(|node| node.schema() >= Schema::SECOND && node.is_witness()).then_some(())).await;
    while cluster.node(2).metrics().purged_index == 0 {
        let check = Proposal {
            operation: None,
            key: None,
            session: None,
            permit: None,
            client: None,
            command: CheckState {}.into(),
        };
        drop(cluster.node(1).propose(check).await);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let last = cluster.running().filter_map(|node| node.status().last_log_index).max();
    until(|| cluster.running().all(|node| node.status().applied_index >= last).then_some(())).await;
    cluster.kill(2);
    cluster.kill(3);
    cluster.lose_state(2).await;
    std::fs::remove_dir_all(cluster.data_dir(2).join("snapshots")).unwrap();

    // Node 1 sends the snapshot without a quorum. The check that follows matches only the sender.
    for _ in 0..2 {
        start(&mut cluster, 2).await;
        until(|| {
            let check = cluster.node(2).replica_check();
            let digests: Vec<_> = check.members.iter().filter_map(|member| member.digest.as_ref()).collect();
            matches!(digests[..], [one, other] if one == other).then_some(())
        })
        .await;
        // Two rounds of the status exchange, in which a wrong verification would happen.
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(cluster.node(1).is_witness() && !cluster.node(2).is_witness());
        cluster.kill(2);
    }
    start(&mut cluster, 2).await;
    start(&mut cluster, 3).await;
    until(|| cluster.running().all(ConsensusHandle::is_witness).then_some(())).await;
    assert!(cluster.running().all(|node| node.metrics().disagreements == 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_not_purged_after_a_disagreement() {
    // A node that is short of space does purge, so the result must not depend on this machine's disk.
    let tuning = ConsensusTuning {
        snapshot_after: 5,
        keep_log: LogRetention::NOTHING,
        disk_reserve: Some(0),
        ..ConsensusTuning::default()
    };
    let mut cluster = Cluster::of(1, tuning);
    start(&mut cluster, 1).await;
    let node = cluster.node(1);
    until(|| (node.metrics().is_leader && node.schema() >= Schema::SECOND).then_some(())).await;
    let commit = async |command: Command| {
        assert!(node.propose(Proposal::new(command)).await.unwrap().is_ok());
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    while node.metrics().purged_index == 0 {
        commit(CheckState {}.into()).await;
    }
    commit(SetSafeMode::on(SafeModeReason::ReplicasDisagree, "a test").into()).await;
    let disagreed_at = node.metrics().last_log_index;
    while node.metrics().snapshot_index <= disagreed_at {
        commit(CheckState {}.into()).await;
    }
    // Two rounds of maintenance, in which the purge would happen.
    tokio::time::sleep(Duration::from_millis(2_500)).await;
    assert!(node.metrics().purged_index <= disagreed_at);
}

/// The system's clock, whose monotonic time is ahead by a number of hours.
struct SkippingClock(SharedClock, Arc<AtomicU64>);

impl Clock for SkippingClock {
    fn monotonic(&self) -> Duration {
        self.0.monotonic() + Duration::from_secs(3600 * self.1.load(Ordering::Relaxed))
    }

    fn wall_ms(&self) -> u64 {
        self.0.wall_ms()
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.0.random::<1>()[0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_check_runs_once_a_day() {
    let (mut cluster, hours) = (Cluster::of(1, ConsensusTuning::default()), Arc::new(AtomicU64::new(0)));
    let clock = SharedClock::new(SkippingClock(SharedClock::system(), Arc::clone(&hours)));
    let options = ConsensusOptions { clock, ..cluster.options(1).await };
    let node = ConsensusHandle::start(options, Arc::new(Echo)).await.unwrap();
    until(|| (node.metrics().is_leader && node.schema() >= Schema::SECOND).then_some(())).await;
    let mut last = None;
    for _ in 0..2 {
        hours.fetch_add(23, Ordering::Relaxed);
        // Longer than the pause after a check, and the second between two decisions.
        tokio::time::sleep(Duration::from_millis(4_500)).await;
        assert_eq!(node.replica_check().index, last, "a check ran early");
        hours.fetch_add(1, Ordering::Relaxed);
        last = until(|| {
            let check = node.replica_check();
            (check.index > last && check.members[0].digest.is_some()).then_some(check.index)
        })
        .await;
    }
}
