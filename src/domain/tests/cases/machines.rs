//! `min_copies`, and copies that share a machine.

use std::collections::BTreeSet;

use ringmaster_domain::plan::{ClusterView, LeaderObservations, MaintenanceTask, SweepWindow, plan, repair_plan};
use ringmaster_domain::terms::{NewContent, Receipt, ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{CopyId, Epoch, ExtentAt, PolicyUpdate, RejectionKind, ServerId, ServerUuid, command, query};

use crate::cases::cluster::{ADA, Cluster, at};

/// Adds the next server, on the host `machine`, which may be written `zone/host`.
pub(super) fn join(cluster: &mut Cluster, machine: &str) {
    let number = query::servers(&cluster.store).expect("no fault").len() as u128 + 1;
    let (zone, machine) = machine.split_once('/').unwrap_or(("", machine));
    let (uuid, url, zone) = (ServerUuid(number), format!("https://{machine}:{number}"), zone.to_owned());
    cluster
        .must(command::RegisterServer { uuid, url, zone, capacity: 0, last: None, next: None, doubts: false }.into());
}

fn at_first_schema(machines: &[&str]) -> Cluster {
    let mut cluster = Cluster::unused();
    cluster.signup("ada");
    machines.iter().for_each(|machine| join(&mut cluster, machine));
    cluster
}

pub(super) fn cluster_on(machines: &[&str]) -> Cluster {
    let mut cluster = at_first_schema(machines);
    cluster.raise_to_second_schema();
    cluster
}

pub(super) fn receipt(cluster: &Cluster, server_id: ServerId) -> Receipt {
    Receipt { server_id, epoch: Epoch(1), copy_id: CopyId(1), received_at: cluster.time() }
}

pub(super) fn write(cluster: &mut Cluster, servers: &[u64]) -> Result<ExtentAt, RejectionKind> {
    let receipts = servers.iter().map(|id| receipt(cluster, ServerId(*id))).collect();
    let content = NewContent { receipts, ..cluster.content() };
    let (path, extent) = (format!("/{}", content.blob_id), ringmaster_domain::ContentId::of(content.blob_id).start());
    cluster.run(command::Write::new(ADA, at(&path), content).into()).map(|_| extent).map_err(|refused| refused.kind)
}

pub(super) fn set_full(cluster: &mut Cluster, server: u64, full: bool) {
    let epoch = query::server(&cluster.store, ServerId(server)).expect("no fault").expect("it is known").epoch;
    cluster.must(command::ServerFull { server_id: ServerId(server), epoch, full }.into());
}

pub(super) fn pending(cluster: &Cluster) -> u64 {
    query::backlog(&cluster.store).expect("no fault").pending()
}

pub(super) fn holders(cluster: &Cluster, at: ExtentAt) -> Vec<u64> {
    let extent = query::extent(&cluster.store, at).expect("no fault").expect("it exists");
    extent.replicas.iter().map(|replica| replica.server_id.0).collect()
}

/// Does the leader's repairs and sweeps until none is left. Every copy succeeds.
pub(super) fn repair(cluster: &mut Cluster) {
    for _ in 0..10 {
        let observed = LeaderObservations { now: cluster.time(), room: 100, ..LeaderObservations::default() };
        for task in plan(&cluster.store, &observed).expect("no fault").tasks {
            match task {
                MaintenanceTask::Mend(owed) => repair_extent(cluster, owed.at),
                MaintenanceTask::Walk(window) => {
                    window.extents.iter().for_each(|owed| repair_extent(cluster, owed.at));
                    let (kind, since, through) = (window.kind, window.since, window.through);
                    let (done, short, owed) = (window.done, window.short, window.owed);
                    cluster.must(command::AdvanceSweep { kind, since, through, done, short, owed }.into());
                }
                MaintenanceTask::Propose(_) | MaintenanceTask::Erase(_) => {}
            }
        }
    }
    assert_eq!(query::backlog(&cluster.store).expect("no fault").sweeps, []);
    cluster.assert_consistent();
}

pub(super) fn repair_extent(cluster: &mut Cluster, at: ExtentAt) {
    let view = ClusterView::read(&cluster.store, |_| BTreeSet::new()).expect("no fault");
    let extent = query::extent(&cluster.store, at).expect("no fault").expect("it exists");
    let Some(needs) = repair_plan(&cluster.store, &view, at, &extent, None).expect("no fault") else { return };
    let copy = |id: &ServerId| Receipt {
        epoch: view.servers[id].epoch,
        copy_id: CopyId(u128::from(extent.placement_rev) + 1),
        ..receipt(cluster, *id)
    };
    let receipts: Vec<_> = needs.targets.iter().take(needs.missing).map(copy).collect();
    cluster.must(command::Rehome { changes: vec![needs.settle(&receipts).expect("a change")] }.into());
}

#[test]
fn a_late_move_does_not_refill_a_drained_server() {
    for (mut cluster, expected) in [(cluster_on(&["a", "b", "c"]), [1, 2]), (at_first_schema(&["a", "b", "c"]), [1, 3])]
    {
        let at = write(&mut cluster, &[1, 2]).expect("it is stored");
        let extent = query::extent(&cluster.store, at).expect("no fault").expect("it exists");
        let slots = vec![ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Made(receipt(&cluster, ServerId(3)))];
        cluster.must(command::Drain { server_id: ServerId(3) }.into());
        let late = ReplicaSetChange { at, blob_id: extent.blob_id, placement_rev: extent.placement_rev, slots };
        cluster.must(command::Rehome { changes: vec![late] }.into());
        assert_eq!(holders(&cluster, at), expected);
    }
}

#[test]
fn a_late_repair_does_not_trade_the_other_copies_for_one_on_a_drained_server() {
    let mut cluster = cluster_on(&["a", "b", "c"]);
    let at = write(&mut cluster, &[1, 2]).expect("it is stored");
    let blob_id = query::extent(&cluster.store, at).expect("no fault").expect("it exists").blob_id;
    let copies = [1, 2].map(|id| ringmaster_domain::CopyAt { server_id: ServerId(id), blob_id, copy_id: CopyId(1) });
    cluster.must(command::Report { copies: copies.to_vec() }.into());
    let extent = query::extent(&cluster.store, at).expect("no fault").expect("it exists");
    let receipts = ReplicaSlot::Made(receipt(&cluster, ServerId(3)));
    cluster.must(command::Drain { server_id: ServerId(3) }.into());
    let keeping = vec![receipts, ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Kept(ServerId(2))];
    for (slots, expected) in [(vec![receipts], vec![1, 2]), (keeping, vec![1, 2, 3])] {
        let late = ReplicaSetChange { at, blob_id: extent.blob_id, placement_rev: extent.placement_rev, slots };
        cluster.must(command::Rehome { changes: vec![late] }.into());
        let mut found = holders(&cluster, at);
        found.sort_unstable();
        assert_eq!(found, expected);
    }
}

#[test]
fn a_write_in_flight_does_not_refill_a_drained_server() {
    for (mut cluster, is_stored) in [(cluster_on(&["a", "b", "c"]), false), (at_first_schema(&["a", "b", "c"]), true)] {
        cluster.must(command::Drain { server_id: ServerId(3) }.into());
        assert_eq!(write(&mut cluster, &[1, 3]).is_ok(), is_stored);
    }
}

#[test]
fn a_surplus_copy_is_dropped_although_a_holder_was_suspect_during_the_sweep() {
    let mut cluster = cluster_on(&["a", "b"]);
    let at = write(&mut cluster, &[1, 2]).expect("it is stored");
    let values = PolicyUpdate { copies: Some(1), ..PolicyUpdate::default() };
    cluster.must(command::ChangePolicy { admin: ADA, values }.into());
    let observed = LeaderObservations {
        now: cluster.time(),
        room: 100,
        suspect: [ServerId(2)].into(),
        ..LeaderObservations::default()
    };
    for task in plan(&cluster.store, &observed).expect("no fault").tasks {
        if let MaintenanceTask::Walk(SweepWindow { kind, since, through, done, short, owed, .. }) = task {
            cluster.must(command::AdvanceSweep { kind, since, through, done, short, owed }.into());
        }
    }
    repair(&mut cluster);
    assert_eq!(holders(&cluster, at), [1]);
}

#[test]
fn min_copies_counts_machines_in_the_commit() {
    let mut cluster = cluster_on(&["a", "a", "b"]);
    cluster.change_policy(PolicyUpdate { min_copies: Some(2), ..PolicyUpdate::default() });
    assert!(write(&mut cluster, &[1, 3]).is_ok());
    assert_eq!(write(&mut cluster, &[1, 2]), Err(RejectionKind::StaleReceipt));
    assert_eq!(write(&mut cluster, &[1, 2, 3]), Err(RejectionKind::StaleReceipt), "the surplus copy is not kept");
    set_full(&mut cluster, 2, true);
    set_full(&mut cluster, 3, true);
    assert_eq!(write(&mut cluster, &[1]), Err(RejectionKind::StaleReceipt));

    cluster.change_policy(PolicyUpdate { copies: Some(1), ..PolicyUpdate::default() });
    assert!(write(&mut cluster, &[1]).is_ok(), "the effective value is never above copies");
}

#[test]
fn one_copy_is_accepted_by_default_when_no_other_server_takes_files() {
    let mut cluster = cluster_on(&["a", "b"]);
    set_full(&mut cluster, 2, true);
    assert!(write(&mut cluster, &[1]).is_ok());
}

#[test]
fn raising_min_copies_makes_open_uploads_check_their_extents_again() {
    let mut cluster = cluster_on(&["a", "b"]);
    let before = query::losses(&cluster.store).expect("no fault");
    cluster.change_policy(PolicyUpdate { min_copies: Some(2), ..PolicyUpdate::default() });
    assert_eq!(query::losses(&cluster.store), Ok(before + 1));
}

#[test]
fn copies_on_one_machine_are_pending_exactly_while_another_machine_accepts_files() {
    let mut cluster = cluster_on(&["a", "a", "b"]);
    let extent = write(&mut cluster, &[1, 2]).expect("min_copies is 1");
    assert_eq!(pending(&cluster), 1);

    set_full(&mut cluster, 3, true);
    repair(&mut cluster);
    assert_eq!((pending(&cluster), holders(&cluster, extent)), (0, vec![1, 2]));

    set_full(&mut cluster, 3, false);
    repair(&mut cluster);
    assert_eq!((pending(&cluster), holders(&cluster, extent)), (0, vec![1, 3]));
}

#[test]
fn copies_are_separated_when_a_second_machine_joins() {
    let mut cluster = cluster_on(&["a", "a"]);
    let extent = write(&mut cluster, &[2, 1]).expect("min_copies is 1");
    assert_eq!(pending(&cluster), 0);
    join(&mut cluster, "b");
    repair(&mut cluster);
    assert_eq!(holders(&cluster, extent), [2, 3]);
}

#[test]
fn copies_are_separated_after_the_upgrade_to_schema_2() {
    let mut cluster = at_first_schema(&["a", "a", "b"]);
    let extent = write(&mut cluster, &[1, 2]).expect("schema 1 ignores machines");
    assert_eq!(pending(&cluster), 0);
    cluster.raise_to_second_schema();
    repair(&mut cluster);
    assert_eq!(holders(&cluster, extent), [1, 3]);
}

#[test]
fn copies_are_separated_when_two_hosts_turn_out_to_be_one_machine() {
    let mut cluster = cluster_on(&["a", "b", "c"]);
    let extent = write(&mut cluster, &[1, 2]).expect("two machines");
    let invalid = command::SetMachine { server_id: ServerId(2), machine: "a b".to_owned() };
    assert_eq!(cluster.rejection_kind(invalid), RejectionKind::InvalidRequest);
    cluster.must(command::SetMachine { server_id: ServerId(2), machine: "a".to_owned() }.into());
    repair(&mut cluster);
    assert_eq!(holders(&cluster, extent), [1, 3]);
}

#[test]
fn lowering_copies_keeps_those_on_different_machines() {
    let mut cluster = cluster_on(&["a", "a", "b"]);
    cluster.change_policy(PolicyUpdate { copies: Some(3), ..PolicyUpdate::default() });
    let extent = write(&mut cluster, &[1, 2, 3]).expect("three copies");
    cluster.change_policy(PolicyUpdate { copies: Some(2), ..PolicyUpdate::default() });
    repair(&mut cluster);
    assert_eq!(holders(&cluster, extent), [1, 3]);
}

#[test]
fn the_ring_alternates_between_machines() {
    let order = |machines| query::ring(&cluster_on(machines).store).expect("no fault").order;
    assert_eq!(order(&["a", "a", "b", "b"][..]), [1, 3, 2, 4].map(ServerId));
    assert_eq!(order(&["z", "y", "x"][..]), [1, 2, 3].map(ServerId));
}
