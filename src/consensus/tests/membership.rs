use super::super::{MembershipChange, MembershipError, MembershipProgress, MembershipStage, RaftRole};
use super::*;

impl Cluster {
    /// Starts `first` members that form a cluster, and `spares` nodes that wait to be added.
    async fn with_waiting(first: u64, spares: u64, tuning: ConsensusTuning) -> Self {
        let mut cluster = Self::with_spares(first, spares, tuning);
        for id in 1..=first + spares {
            cluster.start(id).await;
        }
        until(|| cluster.leader_of_members()).await;
        cluster
    }

    fn leader_of_members(&self) -> Option<u64> {
        self.running().find(|node| node.metrics().is_leader).map(|node| node.status().node_id.0)
    }

    fn add(&self, id: u64) -> MembershipChange {
        MembershipChange::add(&self.members[id as usize - 1])
    }
}

/// Repeats a change until it is done.
async fn complete_change(
    node: &ConsensusHandle,
    change: &MembershipChange,
) -> Result<MembershipProgress, MembershipError> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let progress = node.change(change.clone()).await?;
        if progress.is_done() {
            return Ok(progress);
        }
        assert!(Instant::now() < deadline, "{change}: {progress:?}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn refusal(node: &ConsensusHandle, change: &MembershipChange) -> String {
    match complete_change(node, change).await {
        Err(MembershipError::Refused(text)) => text,
        other => panic!("{change}: {other:?}"),
    }
}

async fn stop_message(node: &ConsensusHandle) -> String {
    let mut stopped = node.stopped();
    let message = tokio::time::timeout(TIMEOUT, stopped.wait_for(Option::is_some)).await.unwrap();
    message.unwrap().clone().unwrap()
}

fn voters(node: &ConsensusHandle) -> Vec<u64> {
    node.status().members.iter().filter(|member| member.voter).map(|member| member.id.0).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_becomes_three_and_one_again() {
    let mut cluster = Cluster::with_waiting(1, 2, ConsensusTuning::default()).await;
    set(cluster.node(1), "a", "1").await.unwrap();
    for id in [2, 3] {
        assert!(cluster.node(id).status().waiting_for.unwrap().contains("cluster add"));
        // The change can be sent to any node, and repeated.
        let through = cluster.node(id - 1).clone();
        let change = cluster.add(id);
        for _ in 0..2 {
            assert_eq!(
                complete_change(&through, &change).await.unwrap(),
                MembershipProgress::at(id, MembershipStage::Voter)
            );
        }
        assert_eq!(get(cluster.node(id), "a").await.as_deref(), Some("1"));
        let status = until_status(cluster.node(id), |status| status.role == RaftRole::Follower && status.ready).await;
        assert_eq!(status.members.len() as u64, id);
    }
    assert_eq!(voters(cluster.node(1)), [1, 2, 3]);
    // A node that joined restarts as a member.
    cluster.kill(3);
    cluster.start(3).await;
    assert_eq!(get(cluster.node(3), "a").await.as_deref(), Some("1"));
    // The leader must see the restarted node as reachable, or it would refuse the removal for lack of a quorum.
    for id in 1..=3 {
        until_status(cluster.node(id), |status| status.members.iter().all(|member| member.reachable)).await;
    }
    // Remove the node that formed the cluster. It is probably the leader, and then transfers leadership first.
    let removed = loop {
        match complete_change(cluster.node(2), &MembershipChange::remove(NodeId(1), false)).await {
            // The new leader has not had contact with the other node yet.
            Err(MembershipError::Refused(text)) if text.contains("not a quorum") => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            done => break done.unwrap(),
        }
    };
    assert_eq!(removed.stage, MembershipStage::Removed);
    assert!(stop_message(cluster.node(1)).await.starts_with("this node was removed from the cluster"));
    cluster.kill(1);
    assert_eq!(voters(cluster.node(2)), [2, 3]);
    let removed = loop {
        match complete_change(cluster.node(2), &MembershipChange::remove(NodeId(1), false)).await {
            // The new leader has not had contact with the other node yet.
            Err(MembershipError::Refused(text)) if text.contains("not a quorum") => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            done => break done.unwrap(),
        }
    };
    assert_eq!(removed.stage, MembershipStage::Removed);
    complete_change(cluster.node(3), &MembershipChange::remove(NodeId(2), false)).await.unwrap();
    stop_message(cluster.node(2)).await;
    cluster.kill(2);
    until(|| (voters(cluster.node(3)) == [3]).then_some(())).await;
    set(cluster.node(3), "b", "1").await.unwrap();
    let text = refusal(cluster.node(3), &MembershipChange::remove(NodeId(3), true)).await;
    assert!(text.contains("the last voter"), "{text}");
    // Neither removed node can return, and each reports why.
    for id in [1, 2] {
        let options = cluster.options(id).await;
        until(|| super::super::formation::NodeDataDir::acquire(&options.data_dir).ok()).await;
        let text = format!("{:#}", cluster.try_start(options).await.err().unwrap());
        assert!(text.contains("this node was removed from the cluster"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn node_removed_while_down_learns_of_its_removal() {
    let mut cluster = Cluster::with_waiting(3, 2, ConsensusTuning::default()).await;
    let away = cluster.follower_of_members().await;
    cluster.kill(away);
    let through = cluster.leader_of_members().unwrap();
    let through = cluster.node(through).clone();
    complete_change(&through, &MembershipChange::remove(NodeId(away), false)).await.unwrap();
    cluster.start(away).await;
    assert!(stop_message(cluster.node(away)).await.contains(&format!("retired node id {away}")));
    cluster.kill(away);
    until(|| std::fs::remove_dir_all(cluster.data_dir(away)).ok()).await;

    // The removed id cannot be used again in any way, even with an empty disk.
    cluster.start(away).await;
    let text = stop_message(cluster.node(away)).await;
    assert!(text.contains("already used this id"), "{text}");
    cluster.kill(away);
    let text =
        refusal(&through, &MembershipChange::add(&ClusterMember { id: NodeId(away), ..cluster.members[3].clone() }))
            .await;
    assert!(text.contains("was used before") && text.contains("such as 4"), "{text}");
    // The machine can join under a new id.
    complete_change(&through, &cluster.add(4)).await.unwrap();
    assert_eq!(voters(&through).len(), 3);
    set(cluster.node(4), "a", "1").await.unwrap();
}

impl Cluster {
    async fn follower_of_members(&self) -> u64 {
        let leader = until(|| self.leader_of_members()).await;
        (1..=self.initial_members).find(|id| *id != leader).unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_follows_a_leader_that_joined_while_it_was_away() {
    let mut cluster = Cluster::with_waiting(3, 1, ConsensusTuning::default()).await;
    let leader = cluster.leader_of_members().unwrap();
    let away = leader % 3 + 1;
    until_status(cluster.node(away), |status| status.ready).await;
    cluster.kill(away);
    complete_change(cluster.node(leader), &cluster.add(4)).await.unwrap();
    complete_change(cluster.node(leader), &MembershipChange::Transfer { to: Some(4) }).await.unwrap();
    cluster.start(away).await;
    // The second write arrives after the node has learned the leader's address.
    for value in ["1", "2"] {
        set(cluster.node(4), "a", value).await.unwrap();
        assert_eq!(get(cluster.node(away), "a").await.as_deref(), Some(value));
    }
    assert_eq!(*cluster.node(away).stopped().borrow(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_membership_changes_are_refused_with_a_reason() {
    let mut cluster = Cluster::with_waiting(3, 2, ConsensusTuning::default()).await;
    let leader = until(|| cluster.leader_of_members()).await;
    let node = cluster.node(leader).clone();
    let member = |id: u64, at: &ClusterMember| ClusterMember { id: NodeId(id), ..at.clone() };
    let nobody =
        ClusterMember { id: NodeId(9), url: "http://user.invalid/9".into(), peer: "https://127.0.0.1:9".into() };
    for (change, expected) in [
        (MembershipChange::add(&nobody), "does not respond"),
        (MembershipChange::add(&member(9, &cluster.members[3])), "belongs to directory node 4 of this cluster"),
        (MembershipChange::add(&member(9, &cluster.members[0])), "already uses that address"),
        (
            MembershipChange::add(&ClusterMember { url: "http://other.invalid".into(), ..cluster.members[0].clone() }),
            "already a member",
        ),
        (MembershipChange::remove(NodeId(9), false), "there is no node 9"),
        (MembershipChange::Transfer { to: Some(9) }, "is not a voter"),
    ] {
        let text = refusal(&node, &change).await;
        assert!(text.contains(expected), "{change}: {text}");
    }
    // A node with another secret, one with another cluster name, and one that is not waiting to join.
    cluster.kill(4);
    let mut options = cluster.options(4).await;
    until(|| super::super::formation::NodeDataDir::acquire(&options.data_dir).ok()).await;
    options.credentials = super::credentials(8, 4);
    let stranger = cluster.try_start(options).await.unwrap();
    let text = refusal(&node, &cluster.add(4)).await;
    assert!(text.contains("another cluster secret"), "{text}");
    drop(stranger);
    let mut options = cluster.options(4).await;
    until(|| super::super::formation::NodeDataDir::acquire(&options.data_dir).ok()).await;
    options.join = false;
    options.members = cluster.members[3..].to_vec();
    let own = cluster.try_start(options).await.unwrap();
    let text = refusal(&node, &cluster.add(4)).await;
    assert!(text.contains("is not waiting to join"), "{text}");
    drop(own);

    // One change at a time.
    let (one, other) = (cluster.add(5), MembershipChange::remove(NodeId(leader), false));
    let (first, second) = tokio::join!(node.change(one.clone()), async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        node.change(other).await
    });
    first.unwrap();
    if let Err(error) = &second {
        assert!(matches!(error, MembershipError::Busy(_)), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_must_leave_a_reachable_quorum() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let third = 6 - leader - follower;
    let node = cluster.node(leader).clone();
    until_status(&node, |status| status.members.iter().all(|m| m.reachable)).await;
    cluster.kill(third);
    let change = MembershipChange::remove(NodeId(follower), false);
    // Wait until the leader sees the third node as unreachable. Until then it may count that node, and the rule would
    // not apply.
    let gone = until_status(&node, |status| status.members.iter().any(|m| !m.reachable)).await;
    assert_eq!(gone.members.iter().find(|m| !m.reachable).unwrap().id, NodeId(third));
    let text = refusal(&node, &change).await;
    assert!(text.contains("--force") && text.contains("1 of the 2"), "{text}");
    // The dead node can be removed, and after that the other follower.
    complete_change(&node, &MembershipChange::remove(NodeId(third), false)).await.unwrap();
    complete_change(&node, &change).await.unwrap();
    set(&node, "a", "1").await.unwrap();
    assert_eq!(voters(&node), [leader]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_learner_catches_up_by_a_snapshot_before_it_votes() {
    let tuning = ConsensusTuning {
        snapshot_after: 300,
        keep_log: LogRetention::NOTHING,
        snapshot_chunk_bytes: 1000,
        ..ConsensusTuning::default()
    };
    let cluster = Cluster::with_waiting(1, 1, tuning).await;
    for round in 0..700 {
        set(cluster.node(1), &format!("k{}", round % 300), &"x".repeat(100)).await.unwrap();
    }
    until(|| (cluster.node(1).metrics().purged_index >= 300).then_some(())).await;
    complete_change(cluster.node(1), &cluster.add(2)).await.unwrap();
    assert!(get(cluster.node(2), "k299").await.is_some());
    assert!(cluster.node(2).metrics().commits < 450, "most of it came as a snapshot");
    let status = until_status(cluster.node(1), |status| {
        status.members.iter().all(|member| member.reachable && member.lag == Some(0) && !member.version.is_empty())
    });
    let status = status.await;
    assert!(status.members.iter().all(|member| member.disk_free.is_some_and(|free| free > 0)));
    assert!(status.members.iter().all(|member| member.snapshot_index.is_some()));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_goes_to_the_node_that_is_named() {
    let cluster = Cluster::started(3, ConsensusTuning::default()).await;
    for to in [2, 3, 1, 1] {
        let through = cluster.node(2);
        let change = MembershipChange::Transfer { to: Some(to) };
        let progress = loop {
            match complete_change(through, &change).await {
                // A new leader has not had contact with the target yet.
                Err(MembershipError::Refused(text))
                    if text.contains("does not respond") || text.contains("wait until it has caught up") =>
                {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                done => break done.unwrap(),
            }
        };
        assert_eq!(progress, MembershipProgress::at(to, MembershipStage::Leads));
        assert_eq!(cluster.leader().await, to);
    }
    let progress = complete_change(cluster.node(2), &MembershipChange::Transfer { to: None }).await.unwrap();
    assert_eq!(progress.stage, MembershipStage::Leads);
    assert_ne!(progress.node, 1, "another one than the one that led");
    assert_eq!(cluster.leader().await, progress.node);
}

/// Measures the longest stall of a writer at each node while leadership rotates.
#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_barely_delays_writers() {
    let cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let stop = Arc::new(std::sync::atomic::AtomicBool::new(false));
    let writers: Vec<_> = (1..=3)
        .map(|id| {
            let (node, stop) = (cluster.node(id).clone(), Arc::clone(&stop));
            tokio::spawn(async move {
                let mut longest = Duration::ZERO;
                for round in 0.. {
                    let begun = Instant::now();
                    set(&node, &format!("w{id}"), &round.to_string()).await.unwrap();
                    longest = longest.max(begun.elapsed());
                    if stop.load(std::sync::atomic::Ordering::Relaxed) {
                        break;
                    }
                }
                longest
            })
        })
        .collect();
    for _ in 0..10 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        complete_change(cluster.node(1), &MembershipChange::Transfer { to: None }).await.unwrap();
    }
    stop.store(true, std::sync::atomic::Ordering::Relaxed);
    for writer in writers {
        let longest = writer.await.unwrap();
        assert!(longest < Duration::from_secs(2), "{longest:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_one_voter_writes_a_joint_and_a_final_membership() {
    let cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let leader = cluster.node(cluster.leader().await);
    let before = set(leader, "a", "1").await.unwrap();
    complete_change(leader, &MembershipChange::Remove { node: cluster.follower().await, force: true }).await.unwrap();
    let after = set(leader, "a", "2").await.unwrap();
    assert!(after - before > 2, "only one entry lies between entries {before} and {after}");
}
