//! Partitions between directory nodes, while clients can reach all of them.

use std::time::{Duration, Instant};

use crate::partitioned_cluster::PartitionedCluster;
use crate::work::{Workload, from_environment};
use ringmaster_harness::Setup;
use ringmaster_harness::namespaces::NetworkLocation;

const CLIENTS: usize = 6;
/// Overridden by `RINGMASTER_TEST_PARTITIONS`.
const PARTITIONS: u64 = 4;
/// From this number on, all tests in this file also check the length of outages.
const FULL_RUN_PARTITIONS: u64 = 5;
/// The default `raft.election_max`.
const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
const PARTITION_DURATION: Duration = Duration::from_secs(3);

fn partitions() -> u64 {
    from_environment("RINGMASTER_TEST_PARTITIONS").unwrap_or(PARTITIONS)
}

/// Whether this is a full-size run, which checks the length of outages and needs an otherwise idle machine.
fn is_full_size() -> bool {
    partitions() >= FULL_RUN_PARTITIONS
}

/// A cluster for tests that assert that the leader stays. Its election timeout is long, so that a stall of a busy
/// machine causes no election. A full-size run keeps the default, on which the limits for outages are based.
async fn with_stable_leader(nodes: usize) -> Option<PartitionedCluster> {
    let setup = Setup::new(nodes, 2);
    PartitionedCluster::start_with(if is_full_size() { setup } else { setup.with_long_election_timeout() }, 0).await
}

/// A partition scenario that runs under load.
struct Partition {
    label: &'static str,
    /// The nodes that must acknowledge nothing during the partition, as offsets from the leader (0).
    minority: &'static [usize],
    /// Cuts the links, given the indexes of the leader and the minority.
    apply: fn(&PartitionedCluster, usize, &[usize]),
    /// Whether nothing passes between the minority and the others in either direction.
    is_complete: bool,
}

impl Partition {
    const fn complete(label: &'static str, minority: &'static [usize]) -> Self {
        Self { label, minority, apply: |net, _, minority| net.isolate(minority), is_complete: true }
    }

    /// Makes the cut, checks both sides while it lasts, and heals it. There has to be an election if the leader is in
    /// the minority, and none otherwise; that case needs a cluster from [`with_stable_leader`].
    async fn run(&self, net: &PartitionedCluster, work: &Workload) {
        let isolates_leader = self.minority.contains(&0);
        let is_default = isolates_leader || is_full_size();
        let several_elections = 4 * if is_default { DEFAULT_ELECTION_TIMEOUT } else { Setup::LONG_ELECTION_TIMEOUT };
        let (cluster, label) = (&net.cluster, self.label);
        work.wait_for_progress().await;
        let leader = cluster.leader().await;
        let term = cluster.metric(leader, "ringmaster_raft_term").await;
        let minority: Vec<usize> = self.minority.iter().map(|offset| (leader + offset) % cluster.nodes.len()).collect();
        let majority = net.running_except(&minority);
        work.mark();
        let begun = Instant::now();
        (self.apply)(net, leader, &minority);
        work.wait_for_progress().await;
        let recovery_time = begun.elapsed();
        net.wait_ready(&minority, false).await;
        let (isolated_at, terms) = (Instant::now(), terms(net, &minority).await);
        net.wait_ready(&majority, true).await;
        let slowest = net.assert_minority_unavailable(&minority, &majority, label).await;
        work.wait_for_progress().await;
        while isolated_at.elapsed() < several_elections {
            work.wait_for_progress().await;
        }
        let next = net.leader_of(&majority).await;
        assert!(majority.contains(&next), "{label}: node {} leads in a minority", next + 1);
        if self.is_complete {
            let later = self::terms(net, &minority).await;
            assert_eq!(later, terms, "{label}: a node without a majority counts terms up, and would depose the leader");
        }
        // Reads sent to the minority just before the healing overlap it, and are part of the checked history.
        let reads: Vec<_> = minority.iter().map(|node| work.read_through(cluster, *node)).collect();
        net.islands.heal();
        cluster.wait_ready().await;
        for read in reads {
            read.await.expect("no panic");
        }
        work.wait_for_progress().await;
        println!(
            "{label}: all clients got on {} ms after the cut; the minority's slowest answer took {} ms",
            recovery_time.as_millis(),
            slowest.as_millis()
        );
        let after = cluster.leader().await;
        let has_moved = cluster.metric(after, "ringmaster_raft_term").await > term;
        assert_eq!(has_moved, isolates_leader, "{label}: whether there was an election");
    }
}

async fn terms(net: &PartitionedCluster, nodes: &[usize]) -> Vec<u64> {
    let mut terms = Vec::new();
    for node in nodes {
        terms.push(net.cluster.metric(*node, "ringmaster_raft_term").await);
    }
    terms
}

async fn finish_and_check(net: PartitionedCluster, work: Workload, label: &str) {
    let report = net.finish_and_check(work, label).await;
    if is_full_size() {
        report.expect_outages(Duration::from_secs(1), Duration::from_secs(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_in_a_minority_acknowledges_nothing_and_the_majority_goes_on() {
    let Some(net) = PartitionedCluster::start(3, 0).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    Partition::complete("leader alone", &[0]).run(&net, &work).await;
    finish_and_check(net, work, "an isolated leader of three nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_follower_causes_no_election_even_when_it_returns() {
    let Some(net) = with_stable_leader(3).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    Partition::complete("follower alone", &[1]).run(&net, &work).await;
    finish_and_check(net, work, "an isolated follower of three nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_is_replaced_after_a_one_way_partition() {
    let Some(net) = PartitionedCluster::start(3, 0).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    let cut = |label, apply| Partition { label, minority: &[0], apply, is_complete: false };
    cut("leader unheard", |net, leader, _| net.drop_outgoing(leader)).run(&net, &work).await;
    cut("leader deaf", |net, leader, _| net.drop_incoming(leader)).run(&net, &work).await;
    finish_and_check(net, work, "a leader in one-way cuts").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_the_leader_alone_cannot_reach_deposes_nobody() {
    let Some(net) = with_stable_leader(3).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    let cut = |label, apply| Partition { label, minority: &[1], apply, is_complete: false };
    let both = cut("both ways", |net, leader, follower| {
        net.islands.cut(NetworkLocation::Namespace(leader), NetworkLocation::Namespace(follower[0]));
    });
    let unheard = cut("leader unheard by one", |net, leader, follower| {
        net.islands.block(NetworkLocation::Namespace(leader), NetworkLocation::Namespace(follower[0]));
    });
    let deaf = cut("leader deaf to one", |net, leader, follower| {
        net.islands.block(NetworkLocation::Namespace(follower[0]), NetworkLocation::Namespace(leader));
    });
    for cut in [both, unheard, deaf] {
        cut.run(&net, &work).await;
    }
    finish_and_check(net, work, "cuts between the leader and one follower").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_the_clients_cannot_reach_serves_them_through_the_others() {
    let Some(net) = with_stable_leader(3).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    work.wait_for_progress().await;
    let leader = net.cluster.leader().await;
    let others = net.running_except(&[leader]);
    work.mark();
    net.islands.cut(NetworkLocation::Host, NetworkLocation::Namespace(leader));
    for _ in 0..3 {
        work.wait_for_progress().await;
        assert!(!net.is_ready(leader).await, "nothing comes through the cut");
    }
    assert_eq!(net.leader_of(&others).await, leader, "a leader that only the clients cannot reach was deposed");
    net.islands.heal();
    net.wait_ready(&[leader], true).await;
    finish_and_check(net, work, "clients cut off from the leader").await;
}

/// Set `RINGMASTER_TEST_PARTITIONS=20` for a longer run.
#[tokio::test(flavor = "multi_thread")]
async fn survives_a_partition_that_flaps_every_three_seconds() {
    let Some(net) = PartitionedCluster::start(3, 0).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    work.wait_for_progress().await;
    for round in 0..partitions() {
        // Alternates between the current leader and each node in rotation.
        let node = if round % 2 == 0 { net.cluster.leader().await } else { round as usize / 2 % 3 };
        work.mark();
        net.isolate(&[node]);
        let begun = Instant::now();
        work.wait_for_progress().await;
        net.wait_ready(&[node], false).await;
        while begun.elapsed() < PARTITION_DURATION {
            work.wait_for_progress().await;
        }
        assert!(!net.is_ready(node).await, "node {} is alone, and says that it is ready", node + 1);
        net.islands.heal();
        let healed = Instant::now();
        work.wait_for_progress().await;
        tokio::time::sleep(PARTITION_DURATION.saturating_sub(healed.elapsed())).await;
    }
    net.cluster.wait_ready().await;
    finish_and_check(net, work, "partitions of three seconds").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_nodes_survive_isolation_of_the_leader_and_a_follower() {
    let Some(net) = PartitionedCluster::start(5, 0).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    Partition::complete("leader and follower", &[0, 1]).run(&net, &work).await;
    finish_and_check(net, work, "an isolated leader and follower of five nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_isolated_followers_of_five_nodes_cause_no_election() {
    let Some(net) = with_stable_leader(5).await else { return };
    let work = Workload::start(&net.cluster, CLIENTS).await;
    Partition::complete("two followers", &[1, 2]).run(&net, &work).await;
    finish_and_check(net, work, "two isolated followers of five nodes").await;
}
