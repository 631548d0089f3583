use std::collections::BTreeMap;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_proposals_survive_killed_leaders_and_a_restart_of_all() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let mut acknowledged = BTreeMap::new();
    for round in 0..3 {
        let leader = cluster.leader().await;
        let survivor = cluster.node(cluster.follower().await).clone();
        let writers: Vec<_> = (0..8)
            .map(|writer| {
                let node = survivor.clone();
                tokio::spawn(async move {
                    let mut done = Vec::new();
                    for step in 0..30 {
                        let (key, value) = (format!("{round}-{writer}-{step}"), format!("{writer}{step}"));
                        // A retryable proposal succeeds despite the election.
                        set(&node, &key, &value).await.unwrap();
                        done.push((key, value));
                    }
                    done
                })
            })
            .collect();
        let begun = survivor.metrics().applied_index;
        until(|| (survivor.metrics().applied_index > begun + 20).then_some(())).await;
        cluster.kill(leader);
        for writer in writers {
            acknowledged.extend(writer.await.unwrap());
        }
        drop(survivor);
        assert_ne!(cluster.leader().await, leader);
        cluster.start(leader).await;
        cluster.leader().await;
    }
    for id in 1..=3 {
        cluster.kill(id);
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.leader().await;
    for node in cluster.running() {
        let expected = acknowledged.clone();
        let missing = node
            .read(move |store| {
                let lacks = |(key, value): (&String, &String)| {
                    Ok(u32::from(read_register(store, key)?.as_ref() != Some(value)))
                };
                expected.iter().map(lacks).sum::<Result<u32, Fault>>()
            })
            .await
            .unwrap();
        assert_eq!(missing, 0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over_at_shutdown_without_an_outage() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let leader = cluster.leader().await;
    let follower = cluster.follower().await;
    let old = cluster.node(leader).clone();
    let begun = Instant::now();
    old.shutdown().await;
    assert!(matches!(set(&old, "a", "1").await, Err(ProposeError::Stopped(_))));
    drop(old);
    cluster.kill(leader);
    set(cluster.node(follower), "a", "1").await.unwrap();
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    assert_ne!(cluster.leader().await, leader);
    cluster.start(leader).await;
    let next = cluster.leader().await;
    cluster.node(next).transfer_leadership().await.unwrap();
    assert_ne!(cluster.leader().await, next);
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_time_is_monotonic_across_leaders() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let mut last = 0;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        set(cluster.node(leader), "a", "1").await.unwrap();
        let now = cluster.node(leader).cluster_time().0;
        assert!(now >= last, "{now} after {last}");
        tokio::time::sleep(Duration::from_millis(30)).await;
        last = cluster.node(leader).cluster_time().0;
        assert!(last > now, "it stands still");
        set(cluster.node(leader), "a", "2").await.unwrap();
        last = cluster
            .node(leader)
            .read_local(|store| super::super::machine::ReplicatedMachine::cluster_time(&Registers, store))
            .await
            .unwrap()
            .0;
        cluster.kill(leader);
        cluster.leader().await;
        cluster.start(leader).await;
    }
}

/// A jump would end the locks that the leader in between has granted.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_returns_does_not_jump_to_a_time_that_it_never_committed() {
    let cluster = Cluster::started(2, ConsensusTuning::default()).await;
    let first = cluster.leader().await;
    let node = cluster.node(first);
    set(node, "a", "1").await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    let uncommitted = node.cluster_time();
    set(node, "unstampable", "1").await.unwrap_err();
    for _ in 0..2 {
        cluster.node(cluster.leader().await).transfer_leadership().await.unwrap();
    }
    set(node, "a", "2").await.unwrap();
    assert!(node.cluster_time() < uncommitted);
}

/// While nothing changes, a follower applies no entry from which it could learn the time.
#[tokio::test(flavor = "multi_thread")]
async fn followers_know_the_time_while_nobody_writes() {
    let cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let leader = cluster.leader().await;
    set(cluster.node(leader), "a", "1").await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    for id in (1..=3).filter(|id| *id != leader) {
        let (node, leader) = (cluster.node(id), cluster.node(leader));
        let before = leader.cluster_time().0;
        let (applied, estimated) = (node.cluster_time().0, node.estimated_time().unwrap().0);
        let after = leader.cluster_time().0;
        assert!(applied + 4000 < before, "node {id} has applied {applied} of {before}");
        // The leader's time reaches followers with a delay.
        assert!((before - 3000..=after).contains(&estimated), "node {id} takes {estimated} for {before} to {after}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn non_retryable_proposal_reports_unknown_outcome() {
    let tuning = ConsensusTuning {
        sync_delay: Some(Duration::from_millis(150)),
        election_min: Duration::from_millis(1000),
        election_max: Duration::from_millis(1500),
        ..ConsensusTuning::default()
    };
    let mut cluster = Cluster::started(3, tuning).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let node = cluster.node(follower).clone();
    let before = cluster.node(leader).status().last_log_index;
    let proposing = tokio::spawn(async move { node.propose_bytes("a=1".into(), false).await });
    until(|| (cluster.node(leader).status().last_log_index > before).then_some(())).await;
    cluster.kill(leader);
    let result = proposing.await.unwrap();
    assert!(matches!(result, Err(ProposeError::OutcomeUnknown(_))), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_leader_is_replaced_soon() {
    let mut cluster = Cluster::started(3, ConsensusTuning::default()).await;
    let mut outages = Vec::new();
    for round in 0..5 {
        let (leader, follower) = (cluster.leader().await, cluster.follower().await);
        let follower = cluster.node(follower).clone();
        set(&follower, "a", "before").await.unwrap();
        let begun = Instant::now();
        cluster.kill(leader);
        set(&follower, "a", &round.to_string()).await.unwrap();
        outages.push(begun.elapsed());
        drop(follower);
        cluster.start(leader).await;
    }
    outages.sort();
    assert!(outages[2] < Duration::from_secs(4), "{outages:?}");
}

/// The leader pauses replication when its lease expires. The follower lacks an entry and cannot take over, so the
/// leader must resume before it reports the quorum as lost.
#[tokio::test(flavor = "multi_thread")]
async fn a_proposal_survives_a_brief_loss_of_the_quorum() {
    let tuning = ConsensusTuning {
        election_min: Duration::from_secs(4),
        election_max: Duration::from_secs(5),
        propose_deadline: TIMEOUT,
        ..ConsensusTuning::default()
    };
    let mut cluster = Cluster::started(2, tuning).await;
    let (leader, follower) = (cluster.leader().await, cluster.follower().await);
    let node = cluster.node(leader).clone();
    set(&node, "a", "1").await.unwrap();
    cluster.kill(follower);
    let restart = async {
        until_status(&node, |status| !status.ready).await;
        cluster.start(follower).await;
    };
    let (proposed, ()) = tokio::join!(set(&node, "a", "2"), restart);
    proposed.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_without_quorum_fails_fast() {
    let long = Duration::from_secs(600);
    let tuning = ConsensusTuning { propose_deadline: long, read_deadline: long, ..ConsensusTuning::default() };
    let mut cluster = Cluster::started(3, tuning).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    set(&node, "a", "1").await.unwrap();
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.kill(id);
    }
    // The outcome is unknown if the proposal enters the log before the leader notices the lost quorum. Later proposals
    // are refused.
    let caught = node.propose_bytes("a=2".into(), true).await;
    assert!(matches!(caught, Err(ProposeError::OutcomeUnknown(_) | ProposeError::NoLeader(_))), "{caught:?}");
    let index = node.status().last_log_index;
    let refused = node.propose_bytes("a=3".into(), true).await;
    assert!(matches!(refused, Err(ProposeError::NoLeader(_))), "{refused:?}");
    assert_eq!(node.status().last_log_index, index, "what is refused is not in the log");
    let read = node.read(|store| read_register(store, "a")).await;
    assert!(matches!(read, Err(ReadError::NoLeader(_))), "{read:?}");
    let status = node.status();
    assert_eq!((status.leader, status.ready), (None, false));
    assert!(node.has_lost_leader());
    // A proposal with an unknown outcome may still commit; a refused one must not.
    for id in (1..=3).filter(|id| *id != leader) {
        cluster.start(id).await;
    }
    cluster.leader().await;
    until_status(&node, |status| status.ready).await;
    let now = get(&node, "a").await;
    assert!(matches!(now.as_deref(), Some("1" | "2")), "{now:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_without_leader_fails_fast() {
    let long = Duration::from_secs(600);
    let tuning = ConsensusTuning { propose_deadline: long, read_deadline: long, ..ConsensusTuning::default() };
    let mut cluster = Cluster::started(3, tuning).await;
    let alone = cluster.follower().await;
    let node = cluster.node(alone).clone();
    for id in (1..=3).filter(|id| *id != alone) {
        cluster.kill(id);
    }
    let proposed = node.propose_bytes("a=1".into(), true).await;
    assert!(matches!(proposed, Err(ProposeError::NoLeader(_) | ProposeError::OutcomeUnknown(_))), "{proposed:?}");
    let refused = node.propose_bytes("a=1".into(), true).await;
    assert!(matches!(refused, Err(ProposeError::NoLeader(_))), "{refused:?}");
    let read = node.read(|store| read_register(store, "a")).await;
    assert!(matches!(read, Err(ReadError::NoLeader(_))), "{read:?}");
    assert!(!node.status().ready);
}
