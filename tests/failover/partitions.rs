//! Partitions between directory nodes, while clients can reach all of them.

use std::time::{Duration, Instant};

use crate::archipelago::Archipelago;
use crate::work::{Work, from_environment};
use ringmaster_harness::Setup;
use ringmaster_harness::islands::Place;

const CLIENTS: usize = 6;
/// Overridden by `RINGMASTER_TEST_PARTITIONS`.
const PARTITIONS: u64 = 4;
/// From this number on, all tests in this file also check the length of outages.
const FULL: u64 = 5;
/// The default `raft.election_max`.
const DEFAULT_ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
const LASTS: Duration = Duration::from_secs(3);

fn partitions() -> u64 {
    from_environment("RINGMASTER_TEST_PARTITIONS").unwrap_or(PARTITIONS)
}

/// Whether this is a full-size run, which checks the length of outages and needs an otherwise idle machine.
fn is_full_size() -> bool {
    partitions() >= FULL
}

/// A cluster for tests that assert that the leader stays. Its election timeout is long, so that a stall of a busy machine
/// causes no election. A full-size run keeps the default, on which the limits for outages are based.
async fn with_stable_leader(nodes: usize) -> Option<Archipelago> {
    let setup = Setup::new(nodes, 2);
    Archipelago::rise_with(if is_full_size() { setup } else { setup.with_long_election_timeout() }, 0).await
}

/// A partition scenario that runs under load.
struct Cut {
    label: &'static str,
    /// The nodes that must acknowledge nothing during the partition, as offsets from the leader (0).
    minority: &'static [usize],
    /// Cuts the links, given the indexes of the leader and the minority.
    make: fn(&Archipelago, usize, &[usize]),
    /// Whether nothing passes between the minority and the others in either direction.
    is_complete: bool,
}

impl Cut {
    const fn complete(label: &'static str, minority: &'static [usize]) -> Self {
        Self { label, minority, make: |realm, _, minority| realm.strand(minority), is_complete: true }
    }

    /// Makes the cut, checks both sides while it lasts, and heals it. There has to be an election if the leader is in
    /// the minority, and none otherwise; that case needs a cluster from [`with_stable_leader`].
    async fn happen(&self, realm: &Archipelago, work: &Work) {
        let isolates_leader = self.minority.contains(&0);
        let is_default = isolates_leader || is_full_size();
        let several_elections = 4 * if is_default { DEFAULT_ELECTION_TIMEOUT } else { Setup::LONG_ELECTION_TIMEOUT };
        let (cluster, label) = (&realm.cluster, self.label);
        work.goes_on().await;
        let leader = cluster.leader().await;
        let term = cluster.metric(leader, "ringmaster_raft_term").await;
        let minority: Vec<usize> = self.minority.iter().map(|behind| (leader + behind) % cluster.nodes.len()).collect();
        let majority = realm.all_but(&minority);
        work.mark();
        let begun = Instant::now();
        (self.make)(realm, leader, &minority);
        work.goes_on().await;
        let on = begun.elapsed();
        realm.wait_ready(&minority, false).await;
        let (alone, terms) = (Instant::now(), terms(realm, &minority).await);
        realm.wait_ready(&majority, true).await;
        let slowest = realm.nothing_from(&minority, &majority, label).await;
        work.goes_on().await;
        while alone.elapsed() < several_elections {
            work.goes_on().await;
        }
        let next = realm.leader_of(&majority).await;
        assert!(majority.contains(&next), "{label}: node {} leads in a minority", next + 1);
        if self.is_complete {
            let later = self::terms(realm, &minority).await;
            assert_eq!(later, terms, "{label}: a node without a majority counts terms up, and would depose the leader");
        }
        // Reads sent to the minority just before the healing overlap it, and are part of the checked history.
        let looks: Vec<_> = minority.iter().map(|node| work.look_through(cluster, *node)).collect();
        realm.islands.heal();
        cluster.wait_ready().await;
        for look in looks {
            look.await.expect("no panic");
        }
        work.goes_on().await;
        println!(
            "{label}: all clients got on {} ms after the cut; the minority's slowest answer took {} ms",
            on.as_millis(),
            slowest.as_millis()
        );
        let after = cluster.leader().await;
        let has_moved = cluster.metric(after, "ringmaster_raft_term").await > term;
        assert_eq!(has_moved, isolates_leader, "{label}: whether there was an election");
    }
}

async fn terms(realm: &Archipelago, nodes: &[usize]) -> Vec<u64> {
    let mut terms = Vec::new();
    for node in nodes {
        terms.push(realm.cluster.metric(*node, "ringmaster_raft_term").await);
    }
    terms
}

async fn end_well(realm: Archipelago, work: Work, label: &str) {
    let report = realm.end_well(work, label).await;
    if is_full_size() {
        report.expect_outages(Duration::from_secs(1), Duration::from_secs(2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_in_a_minority_acknowledges_nothing_and_the_majority_goes_on() {
    let Some(realm) = Archipelago::rise(3, 0).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    Cut::complete("leader alone", &[0]).happen(&realm, &work).await;
    end_well(realm, work, "an isolated leader of three nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_isolated_follower_causes_no_election_even_when_it_returns() {
    let Some(realm) = with_stable_leader(3).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    Cut::complete("follower alone", &[1]).happen(&realm, &work).await;
    end_well(realm, work, "an isolated follower of three nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_unheard_or_deaf_is_replaced() {
    let Some(realm) = Archipelago::rise(3, 0).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    let cut = |label, make| Cut { label, minority: &[0], make, is_complete: false };
    cut("leader unheard", |realm, leader, _| realm.unheard(leader)).happen(&realm, &work).await;
    cut("leader deaf", |realm, leader, _| realm.deaf(leader)).happen(&realm, &work).await;
    end_well(realm, work, "a leader in one-way cuts").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_follower_that_the_leader_alone_cannot_reach_deposes_nobody() {
    let Some(realm) = with_stable_leader(3).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    let cut = |label, make| Cut { label, minority: &[1], make, is_complete: false };
    let both = cut("both ways", |realm, leader, follower| {
        realm.islands.cut(Place::Island(leader), Place::Island(follower[0]));
    });
    let unheard = cut("leader unheard by one", |realm, leader, follower| {
        realm.islands.mute(Place::Island(leader), Place::Island(follower[0]));
    });
    let deaf = cut("leader deaf to one", |realm, leader, follower| {
        realm.islands.mute(Place::Island(follower[0]), Place::Island(leader));
    });
    for cut in [both, unheard, deaf] {
        cut.happen(&realm, &work).await;
    }
    end_well(realm, work, "cuts between the leader and one follower").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_the_clients_cannot_reach_serves_them_through_the_others() {
    let Some(realm) = with_stable_leader(3).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    work.goes_on().await;
    let leader = realm.cluster.leader().await;
    let others = realm.all_but(&[leader]);
    work.mark();
    realm.islands.cut(Place::Mainland, Place::Island(leader));
    for _ in 0..3 {
        work.goes_on().await;
        assert!(!realm.is_ready(leader).await, "nothing comes through the cut");
    }
    assert_eq!(realm.leader_of(&others).await, leader, "a leader that only the clients cannot reach was deposed");
    realm.islands.heal();
    realm.wait_ready(&[leader], true).await;
    end_well(realm, work, "clients cut off from the leader").await;
}

/// Set `RINGMASTER_TEST_PARTITIONS=20` for a longer run.
#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_heals_each_three_seconds() {
    let Some(realm) = Archipelago::rise(3, 0).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    work.goes_on().await;
    for round in 0..partitions() {
        // Alternates between the current leader and each node in rotation.
        let node = if round % 2 == 0 { realm.cluster.leader().await } else { round as usize / 2 % 3 };
        work.mark();
        realm.strand(&[node]);
        let begun = Instant::now();
        work.goes_on().await;
        realm.wait_ready(&[node], false).await;
        while begun.elapsed() < LASTS {
            work.goes_on().await;
        }
        assert!(!realm.is_ready(node).await, "node {} is alone, and says that it is ready", node + 1);
        realm.islands.heal();
        let healed = Instant::now();
        work.goes_on().await;
        tokio::time::sleep(LASTS.saturating_sub(healed.elapsed())).await;
    }
    realm.cluster.wait_ready().await;
    end_well(realm, work, "partitions of three seconds").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_five_nodes_two_are_cut_off() {
    let Some(realm) = Archipelago::rise(5, 0).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    Cut::complete("leader and follower", &[0, 1]).happen(&realm, &work).await;
    end_well(realm, work, "an isolated leader and follower of five nodes").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_isolated_followers_of_five_nodes_cause_no_election() {
    let Some(realm) = with_stable_leader(5).await else { return };
    let work = Work::begin(&realm.cluster, CLIENTS).await;
    Cut::complete("two followers", &[1, 2]).happen(&realm, &work).await;
    end_well(realm, work, "two isolated followers of five nodes").await;
}
