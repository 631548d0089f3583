//! Extents are repaired, moved and rebalanced in every state of their content.

use std::collections::BTreeSet;

use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::{ClusterView, LeaderObservations, MaintenanceTask, RoundPosition, repair_plan};
use ringmaster_domain::query;
use ringmaster_domain::terms::{Policy, Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{
    ClusterTime, Command, ContentId, CopyAt, CopyId, Epoch, ExtentAt, Outcome, ReadStore, ServerId, Table, command,
    plan,
};

use super::{HOUR, ID, begin, blobs, end, finish, rows, to};
use crate::cases::cluster::Cluster;

fn receipt(cluster: &Cluster, server: u64, copy: u128) -> Receipt {
    let ring = query::ring(&cluster.store).expect("no fault");
    let known = ring.servers.iter().find(|known| known.server_id == ServerId(server)).expect("it is known");
    Receipt {
        server_id: ServerId(server),
        epoch: known.epoch,
        copy_id: CopyId(copy),
        received_at: ClusterTime(cluster.now),
    }
}

/// Executes the planner's tasks until none is left. File servers never fail.
fn repair_all(cluster: &mut Cluster) {
    settle(cluster, BalanceMetric::Files);
}

/// Like `repair_all`, with a given `placement.by`.
pub(crate) fn settle(cluster: &mut Cluster, level_by: BalanceMetric) {
    for _ in 0..100 {
        let mut round = RoundPosition::default();
        let mut done = 0;
        loop {
            let observed = LeaderObservations {
                now: cluster.time(),
                suspect: BTreeSet::new(),
                round: round.clone(),
                room: 7,
                walking: BTreeSet::new(),
                level_by,
                ..LeaderObservations::default()
            };
            let planned = plan(&cluster.store, &observed).expect("no fault");
            round = planned.round;
            for task in planned.tasks {
                done += execute(cluster, task);
                cluster.assert_consistent();
            }
            if !planned.more {
                break;
            }
        }
        if done == 0 {
            return;
        }
    }
    panic!("the job finds no end");
}

fn execute(cluster: &mut Cluster, task: MaintenanceTask) -> usize {
    let (extents, advance) = match task {
        MaintenanceTask::Propose(command) => {
            let before = cluster.store.clone();
            cluster.run(command).ok();
            return usize::from(before != cluster.store);
        }
        MaintenanceTask::Erase(_) => return 0,
        MaintenanceTask::Mend(pending) => (vec![pending], None),
        MaintenanceTask::Walk(window) => {
            let (kind, since, through) = (window.kind, window.since, window.through);
            let (done, short, pending) = (window.done, window.short, window.owed);
            (window.extents, Some(command::AdvanceSweep { kind, since, through, done, short, owed: pending }))
        }
    };
    let mut moved = usize::from(advance.is_some());
    for pending in extents {
        let view = ClusterView::read(&cluster.store, |_| BTreeSet::new()).expect("no fault");
        let Some(extent) = query::extent(&cluster.store, pending.at).expect("no fault") else { continue };
        let found = repair_plan(&cluster.store, &view, pending.at, &extent, pending.goal.as_deref()).expect("no fault");
        let Some(found) = found else { continue };
        let verified = found.verify.iter().map(|(server, copy)| receipt(cluster, server.0, copy.0));
        let mut receipts: Vec<_> = verified.collect();
        for server in found.targets.iter().take(found.still_missing(&view, &receipts)) {
            // Take a fresh copy id.
            let copy = cluster.content().blob_id.0;
            receipts.push(receipt(cluster, server.0, copy));
        }
        if let Some(change) = found.settle(&receipts)
            && let Outcome::Rehomed { refused } = cluster.must(command::Rehome { changes: vec![change] }.into())
        {
            moved += usize::from(refused.is_empty());
        }
    }
    if let Some(advance) = advance {
        cluster.must(advance.into());
    }
    moved
}

fn down(server: u64) -> Command {
    command::ServerDown { server_id: ServerId(server), epoch: Epoch(1), incarnation: None }.into()
}

/// For each extent, the servers that hold a valid copy.
fn counted(cluster: &Cluster, id: ContentId) -> Vec<Vec<u64>> {
    let found = query::extents(&cluster.store, id, 0, 1000).expect("no fault");
    let ids = |counted: Vec<ServerId>| {
        let mut ids: Vec<_> = counted.into_iter().map(|server| server.0).collect();
        ids.sort_unstable();
        ids
    };
    found.into_iter().map(|found| ids(found.counted)).collect()
}

#[test]
fn server_failure_repairs_open_and_sealed_contents() {
    let mut cluster = Cluster::new();
    cluster.write_large(ContentId(1), "/sealed", &[64, 64, 7]);
    cluster.must(begin(ID, to("/open")).into());
    cluster.add(ID, &[64, 64]);
    cluster.server(3);
    cluster.must(down(2));
    assert_eq!(counted(&cluster, ID), [[1], [1]]);
    cluster.assert_consistent();
    repair_all(&mut cluster);
    for id in [ID, ContentId(1)] {
        assert!(counted(&cluster, id).iter().all(|servers| *servers == [1, 3]), "{:?}", counted(&cluster, id));
    }
    // New extents go to the remaining servers, and the upload finishes with the current copies.
    cluster.now += HOUR / 2;
    let mut more = cluster.next_extents(ID, &[64]);
    more.extents[0].receipts = vec![receipt(&cluster, 3, 7), receipt(&cluster, 1, 7)];
    cluster.must(more.into());
    let seen = cluster.losses();
    // Both original servers of the first extents fail before the upload finishes, so the node's check is stale.
    cluster.must(down(1));
    cluster.must(down(3));
    let stale = command::FinishUpload { losses: seen, ..finish(ID, 192) };
    assert!(cluster.run(stale.into()).is_err());
    assert!(counted(&cluster, ID).iter().all(Vec::is_empty), "the node sees that nothing is left");
    cluster.now += HOUR / 4;
    for server in 1..=3 {
        cluster.server(server);
    }
    cluster.assert_consistent();
    repair_all(&mut cluster);
    assert!(counted(&cluster, ID).iter().all(|servers| servers.len() == 2), "{:?}", counted(&cluster, ID));
    cluster.finish(ID).expect("all is there again");
    repair_all(&mut cluster);
    cluster.assert_clears();
}

#[test]
fn drain_moves_the_extents_of_open_contents() {
    let mut cluster = Cluster::new();
    cluster.must(begin(ID, to("/open")).into());
    cluster.add(ID, &[64, 64, 64]);
    cluster.write_large(ContentId(1), "/sealed", &[64; 30]);
    cluster.write_large(ContentId(2), "/dead", &[64, 64]);
    cluster.server(3);
    cluster.must(command::Drain { server_id: ServerId(2) }.into());
    cluster.delete_permanently("/dead");
    repair_all(&mut cluster);
    for id in [ID, ContentId(1)] {
        assert!(counted(&cluster, id).iter().all(|servers| *servers == [1, 3]));
    }
    let remove: Command = command::RemoveServer { server_id: ServerId(2) }.into();
    assert!(cluster.run(remove.clone()).is_err(), "what is dead is read on there");
    cluster.now += HOUR / 4;
    cluster.run_maintenance();
    cluster.must(remove);
    cluster.assert_consistent();
    cluster.finish(ID).expect("it is whole");
    cluster.assert_clears();
}

/// Damage queues a repair, also for open contents. Reaping a dead content removes its pending repairs.
#[test]
fn damage_is_repaired_and_pending_repairs_end_with_their_content() {
    let mut cluster = Cluster::new();
    cluster.must(begin(ID, to("/a")).into());
    cluster.add(ID, &[64, 64]);
    let copies: Vec<_> = blobs(&cluster, ID)
        .into_iter()
        .map(|(_, blob_id)| CopyAt { server_id: ServerId(1), blob_id, copy_id: CopyId(blob_id.0) })
        .collect();
    cluster.must(command::Report { copies: copies.clone() }.into());
    assert_eq!(rows(&cluster, Table::Repairs), 2);
    cluster.assert_consistent();
    let mut given_up = cluster.store.clone();
    cluster.server(3);
    repair_all(&mut cluster);
    assert_eq!((rows(&cluster, Table::Repairs), cluster.losses()), (0, 1));
    cluster.finish(ID).expect("it is whole");
    cluster.assert_consistent();
    cluster.assert_clears();

    std::mem::swap(&mut cluster.store, &mut given_up);
    cluster.now = 0;
    cluster.must(end(ID));
    cluster.assert_consistent();
    repair_all(&mut cluster);
    // A report about a dead content is accepted, and is removed with the content.
    let copies = copies.into_iter().map(|copy| CopyAt { server_id: ServerId(2), ..copy }).collect();
    cluster.must(command::Report { copies }.into());
    cluster.assert_consistent();
    cluster.assert_clears();
}

/// A repair that was planned for an open content still applies once it is sealed, but not once it is dead.
#[test]
fn repair_races_with_the_end_of_an_upload() {
    for sizes in [&[64_u64][..], &[64, 64]] {
        let mut cluster = Cluster::new();
        cluster.must(begin(ID, to("/a")).into());
        cluster.add(ID, sizes);
        cluster.server(3);
        let place = ID.start();
        let home = |cluster: &Cluster, rev| ReplicaSetChange {
            at: place,
            blob_id: blobs(cluster, ID)[0].1,
            placement_rev: rev,
            slots: vec![ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Made(receipt(cluster, 3, 5))],
        };
        let moved = home(&cluster, 1);
        cluster.finish(ID).expect("it is whole");
        let outcome = cluster.must(command::Rehome { changes: vec![moved.clone()] }.into());
        assert_eq!(outcome, Outcome::Rehomed { refused: Vec::new() });
        assert_eq!(counted(&cluster, ID)[0], [1, 3]);
        cluster.assert_consistent();
        let back = ReplicaSetChange {
            placement_rev: 2,
            slots: vec![ReplicaSlot::Kept(ServerId(3)), ReplicaSlot::Made(receipt(&cluster, 2, 6))],
            ..moved
        };
        cluster.delete_permanently("/a");
        let outcome = cluster.must(command::Rehome { changes: vec![back] }.into());
        assert_eq!(outcome, Outcome::Rehomed { refused: vec![0] }, "it is dead");
        cluster.assert_consistent();
        cluster.assert_clears();
    }
}

/// Nodes never reuse a blob id. Even if they did, the second blob would not replace the first on any server.
#[test]
fn server_has_one_placement_per_blob() {
    let mut cluster = Cluster::new();
    cluster.must(begin(ID, to("/a")).into());
    cluster.add(ID, &[64, 64]);
    cluster.server(3);
    let mut content = cluster.content();
    content.blob_id = blobs(&cluster, ID)[0].1;
    content.receipts = vec![receipt(&cluster, 3, 50)];
    cluster.must(command::ServerFull { server_id: ServerId(1), epoch: Epoch(1), full: true }.into());
    cluster.must(command::ServerFull { server_id: ServerId(2), epoch: Epoch(1), full: true }.into());
    let write = command::Write {
        user: crate::cases::cluster::ADA,
        at: crate::cases::cluster::at("/w"),
        content: content.clone(),
        replace: None,
        locked: None,
    };
    cluster.must(write.into());
    cluster.assert_consistent();
    let slots = vec![ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Made(receipt(&cluster, 3, 51))];
    let change = ReplicaSetChange { at: ID.start(), blob_id: content.blob_id, placement_rev: 1, slots };
    let outcome = cluster.must(command::Rehome { changes: vec![change] }.into());
    assert_eq!(outcome, Outcome::Rehomed { refused: vec![0] });
    cluster.assert_consistent();
    cluster.finish(ID).expect("it is whole");
    cluster.assert_clears();
}

/// Raising or lowering `copies` affects all extents.
#[test]
fn sweep_visits_every_extent() {
    let mut cluster = Cluster::new();
    for number in 0..20_u64 {
        let id = ContentId(number.into());
        cluster.must(begin(id, to(&format!("/{number}"))).into());
        cluster.add(id, &vec![64; number as usize]);
        match number % 4 {
            0 => {}
            1 => {
                cluster.must(end(id));
            }
            _ => {
                cluster.finish(id).expect("it is whole");
            }
        }
    }
    cluster.server(3);
    cluster.server(4);
    for copies in [3, 1, 2] {
        cluster.must(command::SetPolicy(Policy { copies, ..Policy::default() }).into());
        repair_all(&mut cluster);
        for number in (0..20_u64).filter(|number| number % 4 != 1) {
            for servers in counted(&cluster, ContentId(number.into())) {
                assert_eq!(servers.len(), copies as usize, "content {number}");
            }
        }
    }
    // Each extent is visited once, in order.
    let (mut found, mut after): (Vec<ExtentAt>, _) = (Vec::new(), None);
    while let Some(at) = next(&cluster, after) {
        found.push(at);
        after = Some(at);
    }
    assert!(found.windows(2).all(|two| two[0] < two[1]));
    assert_eq!(found.len(), (0..20).sum::<usize>());
    cluster.now += HOUR;
    cluster.assert_clears();
}

/// The extent that follows `after`, found by a full scan.
fn next(cluster: &Cluster, after: Option<ExtentAt>) -> Option<ExtentAt> {
    let all = cluster.store.scan(Table::Contents, &[], None, usize::MAX).expect("no fault");
    let ids = all.iter().map(|(key, _)| ContentId(u128::from_be_bytes(key[..].try_into().expect("an id"))));
    let places = ids.flat_map(|id| {
        let found = query::extents(&cluster.store, id, 0, usize::MAX).expect("no fault");
        found.into_iter().map(move |found| ExtentAt { content_id: id, offset: found.offset })
    });
    places.filter(|at| after.is_none_or(|after| *at > after)).min()
}

#[test]
fn a_permanently_deleted_file_is_not_pending_while_its_extents_linger() {
    for is_short_write in [false, true] {
        let mut cluster = Cluster::new();
        cluster.must(command::SetPolicy(Policy { part_min_bytes: 1, ..Policy::default() }).into());
        cluster.write("/kept");
        if is_short_write {
            cluster.must(down(2));
        }
        cluster.write_large(ID, "/large", &[64, 64, 10]);
        cluster.in_parts(crate::cases::parts::ID, "/parts", &[(1, 10), (2, 10), (3, 10)]);
        if !is_short_write {
            cluster.must(down(2));
        }
        let status = |cluster: &Cluster| query::backlog(&cluster.store).expect("no fault");
        assert_eq!(status(&cluster).pending(), 7);
        cluster.delete_permanently("/large");
        cluster.delete_permanently("/parts");
        cluster.run_maintenance();
        assert!(rows(&cluster, Table::Extents) > 0, "readers may still need them");
        assert_eq!(status(&cluster).pending(), 1, "only the file that exists");
        cluster.delete_permanently("/kept");
        cluster.run_maintenance();
        let status = status(&cluster);
        assert_eq!((status.pending(), status.bytes_left, status.oldest), (0, 0, None));
    }
}
