//! Partitions and kills during the addition, removal and replacement of nodes.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::members::{expect_removed, spawn_add, spawn_cli};
use crate::partitioned_cluster::PartitionedCluster;
use crate::signals::{freeze, thaw};
use crate::work::{Workload, from_environment};
use ringmaster_harness::rng::TestRng;
use ringmaster_harness::{DEADLINE, until};

const CLIENTS: usize = 4;
/// The time within which a command reports a completed change.
const REPORT_DELAY: Duration = Duration::from_millis(50);
/// Extra rounds allowed when faults miss their change.
const MAX_EXTRA_ROUNDS: u64 = 4;

/// Set `RINGMASTER_TEST_ROUNDS=10` for a longer run.
fn rounds() -> u64 {
    from_environment("RINGMASTER_TEST_ROUNDS").unwrap_or(1)
}

/// Resolves to the command's exit code and output.
type RunningCommand = JoinHandle<(i32, String)>;

/// The addition or removal of the node with this id.
#[derive(Clone, Copy, Debug)]
enum MembershipChange {
    Add(usize),
    Remove(usize),
}

impl MembershipChange {
    /// Starts the new node, and sends the command.
    async fn begin(self, net: &mut PartitionedCluster) -> RunningCommand {
        if let Self::Add(id) = self
            && !net.cluster.nodes[id - 1].is_started()
        {
            net.cluster.nodes[id - 1].start();
        }
        match self {
            Self::Add(id) => spawn_add(&net.cluster, id).await,
            Self::Remove(id) => spawn_cli(&net.cluster, &["cluster", "remove", &id.to_string()]),
        }
    }

    /// The longest delay between the start of a change and its fault. Most changes finish soon after.
    fn max_fault_delay_ms(self, victim: usize) -> u64 {
        match self {
            // In this case the delay starts when the new node is already a member.
            Self::Add(id) if id == victim + 1 => 30,
            Self::Add(_) => 250,
            Self::Remove(_) => 25,
        }
    }

    fn is_applied(self, members: &[u64], voters: &[u64]) -> bool {
        match self {
            Self::Add(id) => voters.contains(&(id as u64)),
            Self::Remove(id) => !members.contains(&(id as u64)),
        }
    }

    /// Reruns the command until it succeeds, as an operator would after a fault.
    async fn retry(self, net: &mut PartitionedCluster, first: (i32, String)) {
        let (mut code, mut output) = first;
        for _ in 0..20 {
            if code == 0 {
                return;
            }
            println!("{self:?} is said again after: {}", output.trim().replace('\n', " / "));
            tokio::time::sleep(Duration::from_millis(500)).await;
            (code, output) = self.begin(net).await.await.expect("no panic");
        }
        panic!("{self:?} is never done: {output}");
    }
}

/// The members and the voters, as a node reports them.
async fn members(net: &PartitionedCluster, node: usize) -> (Vec<u64>, Vec<u64>) {
    let response = net.cluster.get(node, "/cluster").await.1;
    let nodes = response["nodes"].as_array().cloned().unwrap_or_default();
    let id = |node: &Value| node["node_id"].as_u64();
    let votes = |node: &&Value| node["role"] != "learner";
    (nodes.iter().filter_map(id).collect(), nodes.iter().filter(votes).filter_map(id).collect())
}

/// Waits until all running nodes report the same members, including the change.
async fn expect_applied(net: &PartitionedCluster, change: MembershipChange) {
    let running = net.running_except(&[]);
    until(&format!("{change:?} is made everywhere"), async || {
        let first = members(net, running[0]).await;
        let mut same = true;
        for node in &running {
            same &= members(net, *node).await == first;
        }
        same && change.is_applied(&first.0, &first.1)
    })
    .await;
}

/// Probes for a running change by asking the leader to remove a nonexistent node, which never starts one.
async fn is_in_progress(net: &PartitionedCluster, leader: usize) -> bool {
    let other = json!({"node_id": 99});
    let (_, response) = net.cluster.post(&net.cluster.admin, leader, "/admin/members/remove", &other).await;
    response["code"] == "change_under_way"
}

/// A fault injected during a membership change.
#[derive(Clone, Copy)]
enum NodeFault {
    /// A partition. The node is frozen while its links are cut, so that they all fail at once.
    Cut,
    Kill,
}

impl NodeFault {
    /// Starts a change and injects the fault at `victim`. Returns the command, and whether it was still running.
    async fn inject(
        self,
        net: &mut PartitionedCluster,
        dice: &mut TestRng,
        change: MembershipChange,
        victim: usize,
    ) -> (RunningCommand, bool) {
        let leader = net.cluster.leader().await;
        let command = change.begin(net).await;
        let begun = async || match change {
            // In the middle of catching up.
            MembershipChange::Add(id) if id == victim + 1 => members(net, leader).await.0.contains(&(id as u64)),
            _ => is_in_progress(net, leader).await,
        };
        let start = Instant::now();
        while !begun().await && !command.is_finished() {
            assert!(start.elapsed() < DEADLINE, "{change:?} never begins");
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        tokio::time::sleep(Duration::from_millis(dice.below(change.max_fault_delay_ms(victim)))).await;
        match self {
            Self::Cut => freeze(&net.cluster.nodes[victim]),
            Self::Kill => net.cluster.nodes[victim].kill(),
        }
        // Lets the command exit if its change has already completed.
        tokio::time::sleep(REPORT_DELAY).await;
        let within = !command.is_finished();
        if let Self::Cut = self {
            net.isolate(&[victim]);
            thaw(&net.cluster.nodes[victim]);
        }
        let when = if within { "in the middle of" } else { "beside" };
        println!(
            "node {} is {} {when} {change:?}",
            victim + 1,
            if let Self::Cut = self { "cut off" } else { "killed" }
        );
        (command, within)
    }
}

/// Makes a change while a node is temporarily isolated. Returns whether the partition began during the change.
async fn cut_during(
    net: &mut PartitionedCluster,
    work: &Workload,
    dice: &mut TestRng,
    change: MembershipChange,
    isolated: usize,
) -> bool {
    work.wait_for_progress().await;
    work.mark();
    let (command, within) = NodeFault::Cut.inject(net, dice, change, isolated).await;
    // The other nodes keep serving at any stage of the change.
    work.wait_for_progress().await;
    tokio::time::sleep(Duration::from_millis(1_000 + dice.below(1_500))).await;
    work.wait_for_progress().await;
    net.islands.heal();
    change.retry(net, command.await.expect("no panic")).await;
    if let MembershipChange::Remove(id) = change {
        expect_removed(&mut net.cluster, id).await;
    }
    net.cluster.wait_ready().await;
    expect_applied(net, change).await;
    work.wait_for_progress().await;
    within
}

/// Repeats a scenario at least `rounds` times, and until each kind of fault has hit during its change.
async fn until_all_hit<const KINDS: usize>(rounds: u64, mut scenario: impl AsyncFnMut() -> Option<[bool; KINDS]>) {
    let mut hit = [false; KINDS];
    for round in 1..=rounds + MAX_EXTRA_ROUNDS {
        let Some(now) = scenario().await else { return };
        hit.iter_mut().zip(now).for_each(|(hit, now)| *hit |= now);
        if round >= rounds && hit.iter().all(|hit| *hit) {
            return;
        }
    }
    panic!("of the accidents {hit:?} were in the middle of their change");
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_become_five_and_three_again_with_a_partition_during_each_change() {
    let mut dice = TestRng::for_this_run("cuts during changes");
    until_all_hit(rounds(), async || {
        let mut net = PartitionedCluster::start(3, 2).await?;
        let work = Workload::start(&net.cluster, CLIENTS).await;
        // The new node is cut off in the middle of catching up, the leader at some moment of the change.
        let newcomer = cut_during(&mut net, &work, &mut dice, MembershipChange::Add(4), 3).await;
        let leader = net.cluster.leader().await;
        let adding = cut_during(&mut net, &work, &mut dice, MembershipChange::Add(5), leader).await;
        // The leader is cut off during its own removal. The next leader is cut off during another node's removal.
        let leader = net.cluster.leader().await;
        let removed = cut_during(&mut net, &work, &mut dice, MembershipChange::Remove(leader + 1), leader).await;
        let away = net.cluster.leader().await;
        let gone = net.running_except(&[away])[0];
        let removing = cut_during(&mut net, &work, &mut dice, MembershipChange::Remove(gone + 1), away).await;
        net.finish_and_check(work, "3 to 5 to 3 with cuts").await;
        Some([newcomer, adding, removed, removing])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_node_is_replaced_with_a_partition_during_it() {
    let mut dice = TestRng::for_this_run("cuts during a replacement");
    until_all_hit(1, async || {
        let mut net = PartitionedCluster::start(3, 1).await?;
        let work = Workload::start(&net.cluster, CLIENTS).await;
        work.wait_for_progress().await;
        let dead = net.cluster.leader().await;
        work.mark();
        net.cluster.nodes[dead].kill();
        std::fs::remove_dir_all(&net.cluster.nodes[dead].data).expect("its disk is lost");
        work.wait_for_progress().await;
        // Both remaining nodes are needed for a quorum, so the cluster is unavailable until the partition heals.
        let change = MembershipChange::Remove(dead + 1);
        let leader = net.cluster.leader().await;
        work.mark();
        let (command, removing) = NodeFault::Cut.inject(&mut net, &mut dice, change, leader).await;
        tokio::time::sleep(Duration::from_millis(1_000 + dice.below(1_500))).await;
        net.islands.heal();
        change.retry(&mut net, command.await.expect("no panic")).await;
        expect_applied(&net, change).await;
        work.wait_for_progress().await;
        // Isolating the new node is harmless while it is a learner. Once it votes, both other voters are needed.
        let change = MembershipChange::Add(4);
        let (command, adding) = NodeFault::Cut.inject(&mut net, &mut dice, change, 3).await;
        tokio::time::sleep(Duration::from_millis(1_000 + dice.below(1_500))).await;
        net.islands.heal();
        change.retry(&mut net, command.await.expect("no panic")).await;
        net.cluster.wait_ready().await;
        expect_applied(&net, change).await;
        work.wait_for_progress().await;
        net.finish_and_check(work, "a dead node replaced with cuts").await;
        Some([removing, adding])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_and_newcomer_are_killed_in_the_middle_of_cluster_add() {
    let mut dice = TestRng::for_this_run("kills during cluster add");
    until_all_hit(rounds(), async || {
        let mut net = PartitionedCluster::start(3, 2).await?;
        let work = Workload::start(&net.cluster, CLIENTS).await;
        let mut within = [false; 2];
        for (within, id) in within.iter_mut().zip([4, 5]) {
            work.wait_for_progress().await;
            let change = MembershipChange::Add(id);
            // The leader, and then the newcomer.
            let victim = if id == 4 { net.cluster.leader().await } else { id - 1 };
            work.mark();
            let command;
            (command, *within) = NodeFault::Kill.inject(&mut net, &mut dice, change, victim).await;
            work.wait_for_progress().await;
            net.cluster.nodes[victim].start();
            change.retry(&mut net, command.await.expect("no panic")).await;
            net.cluster.wait_ready().await;
            expect_applied(&net, change).await;
            work.wait_for_progress().await;
        }
        // The new nodes really vote: with two old nodes down, the quorum needs both.
        let leader = net.cluster.leader().await;
        let away: Vec<usize> = (0..3).filter(|node| *node != leader).take(2).collect();
        work.mark();
        away.iter().for_each(|node| net.cluster.nodes[*node].kill());
        work.wait_for_progress().await;
        work.wait_for_progress().await;
        away.iter().for_each(|node| net.cluster.nodes[*node].start());
        net.cluster.wait_ready().await;
        net.finish_and_check(work, "kills during cluster add").await;
        Some(within)
    })
    .await;
}
