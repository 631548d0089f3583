use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_away_for_long_gets_a_snapshot() {
    let tuning = ConsensusTuning {
        snapshot_after: 200,
        keep_log: LogRetention::NOTHING,
        snapshot_chunk_bytes: 1000,
        ..ConsensusTuning::default()
    };
    let mut cluster = Cluster::started(3, tuning).await;
    let away = cluster.follower().await;
    set(cluster.node(1), "before", "1").await.unwrap();
    cluster.kill(away);
    let leader = cluster.leader().await;
    for round in 0..700 {
        set(cluster.node(leader), &format!("k{}", round % 300), &format!("{round}{}", "x".repeat(100))).await.unwrap();
    }
    // openraft retains the entries that it is about to send to the missing node, until sending has failed once more.
    until(|| (cluster.node(leader).metrics().purged_index >= 300).then_some(())).await;
    cluster.start(away).await;
    let node = cluster.node(away);
    let ready = until_status(node, |status| status.ready).await;
    assert!(ready.applied_index >= Some(300), "ready before the snapshot was installed: {ready:?}");
    let value = get(node, "k299").await.unwrap();
    assert!(value.starts_with("599"), "{value}");
    assert_eq!(get(node, "before").await.as_deref(), Some("1"));
    // The state arrived as a snapshot, because the leader has purged the entries. Only the files in use are retained.
    let commits = node.metrics().commits;
    assert!(commits < 450, "{commits} entries were applied one by one");
    for id in 1..=3 {
        let dir = cluster.data_dir(id).join("snapshots");
        until(|| (std::fs::read_dir(&dir).unwrap().count() == 1).then_some(())).await;
    }
    let state = cluster.data_dir(away).join("state");
    assert_eq!(std::fs::read_dir(state).unwrap().count(), 2, "one database and its name");
    // And again after a restart, from its own disk.
    cluster.kill(away);
    cluster.start(away).await;
    assert!(get(cluster.node(away), "k299").await.unwrap().starts_with("599"));
    set(cluster.node(away), "after", "1").await.unwrap();
}

/// Several snapshots are built meanwhile, but the log that they cover is retained.
#[tokio::test(flavor = "multi_thread")]
async fn briefly_absent_node_catches_up_from_the_log() {
    // With the default reserve, a machine with less than a tenth of its disk free keeps no log.
    let tuning = ConsensusTuning { snapshot_after: 100, disk_reserve: Some(1 << 20), ..ConsensusTuning::default() };
    let mut cluster = Cluster::started(3, tuning).await;
    let away = cluster.follower().await;
    cluster.kill(away);
    let leader = cluster.leader().await;
    while cluster.node(leader).metrics().snapshots < 3 {
        set(cluster.node(leader), "counted", &cluster.node(leader).metrics().commits.to_string()).await.unwrap();
    }
    set(cluster.node(leader), "last", "1").await.unwrap();
    cluster.start(away).await;
    assert_eq!(get(cluster.node(away), "last").await.as_deref(), Some("1"));
    let metrics = cluster.node(away).metrics();
    assert_eq!(metrics.snapshot_received, 0);
    assert!(metrics.commits > 200, "{} entries were applied", metrics.commits);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_replayed_from_where_the_state_was() {
    let tuning = ConsensusTuning {
        snapshot_after: 300,
        keep_log: LogRetention::NOTHING,
        max_batch_entries: 7,
        ..ConsensusTuning::default()
    };
    let mut cluster = Cluster::started(1, tuning).await;
    for round in 0..100 {
        set(cluster.node(1), &format!("k{round}"), "1").await.unwrap();
    }
    cluster.kill(1);
    cluster.lose_state(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    let there = cluster.node(1).read(|store| count_set(store, 100));
    assert_eq!(there.await.unwrap(), 100);
    // With a snapshot on the disk, and the log behind it purged, the snapshot comes first.
    for round in 100..450 {
        set(cluster.node(1), &format!("k{round}"), "1").await.unwrap();
    }
    until(|| (cluster.node(1).metrics().snapshots >= 1).then_some(())).await;
    cluster.kill(1);
    cluster.lose_state(1).await;
    cluster.start(1).await;
    cluster.leader().await;
    let there = cluster.node(1).read(|store| count_set(store, 450));
    assert_eq!(there.await.unwrap(), 450);
}

/// Unsynced state is recovered from the log, and from the snapshot for entries that were purged.
#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_state_loss_after_a_purge() {
    const WRITERS: u64 = 8;
    let tuning = ConsensusTuning { snapshot_after: 40, keep_log: LogRetention::NOTHING, ..ConsensusTuning::default() };
    let mut cluster = Cluster::started(1, tuning).await;
    for round in 1..=3 {
        let writers = (0..WRITERS).map(|writer| {
            let node = cluster.node(1).clone();
            tokio::spawn(async move {
                let (purged, mut count) = (node.metrics().purged_index, 0);
                while node.metrics().purged_index < purged + 80 {
                    count += 1;
                    set(&node, &format!("{round}-{writer}"), &count.to_string()).await.unwrap();
                }
                count
            })
        });
        let counts = futures_util::future::join_all(writers).await;
        cluster.kill(1);
        cluster.lose_state(1).await;
        cluster.start(1).await;
        cluster.leader().await;
        for (writer, count) in counts.into_iter().enumerate() {
            let kept = get(cluster.node(1), &format!("{round}-{writer}")).await;
            assert_eq!(kept, Some(count.unwrap().to_string()), "writer {writer} of round {round}");
        }
    }
}

fn size_of(dir: &std::path::Path) -> u64 {
    std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| match entry.metadata() {
            Ok(data) if data.is_dir() => size_of(&entry.path()),
            Ok(data) => data.len(),
            // The file was deleted meanwhile, as expected.
            Err(_) => 0,
        })
        .sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_usage_follows_live_data() {
    const ROUNDS: usize = 400;
    const WRITERS: usize = 16;
    const BYTES: usize = 32 << 10;
    // Only the size can trigger a snapshot: there are far fewer entries than `snapshot_after`.
    let tuning = ConsensusTuning {
        snapshot_after_bytes: 16 << 20,
        keep_log: LogRetention::NOTHING,
        ..ConsensusTuning::default()
    };
    let cluster = Cluster::started(1, tuning).await;
    let writers: Vec<_> = (0..WRITERS)
        .map(|writer| {
            let node = cluster.node(1).clone();
            tokio::spawn(async move {
                let mut state = writer as u64 + 1;
                for _ in 0..ROUNDS {
                    let noise = (0..BYTES).map(|_| {
                        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                        char::from(b'a' + (state >> 59) as u8)
                    });
                    set(&node, &format!("w{writer}"), &noise.collect::<String>()).await.unwrap();
                }
            })
        })
        .collect();
    for writer in writers {
        writer.await.unwrap();
    }
    let written = (ROUNDS * WRITERS * BYTES) as u64;
    let (raft, snapshots) = (cluster.data_dir(1).join("raft"), cluster.data_dir(1).join("snapshots"));
    // The size is checked once a second.
    until(|| (cluster.node(1).metrics().snapshots > 0 && cluster.node(1).metrics().purged_index > 0).then_some(()))
        .await;
    // RocksDB keeps closed write-ahead logs up to twice its memtables, 64 MiB; the rest is what follows a snapshot.
    until(|| (size_of(&raft) < written * 6 / 10).then_some(())).await;
    until(|| (std::fs::read_dir(&snapshots).unwrap().count() == 1).then_some(())).await;
}

/// How many of the first `count` registers are set.
fn count_set(store: &dyn ReadStore, count: u32) -> Result<u32, Fault> {
    (0..count).map(|number| Ok(u32::from(read_register(store, &format!("k{number}"))?.is_some()))).sum()
}
