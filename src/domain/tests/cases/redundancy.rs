//! No background job lowers the failures that an extent survives, and no erasure takes a copy that it needs.

use std::collections::BTreeSet;

use ringmaster_domain::plan::{ClusterView, GracePeriods, LeaderObservations, MaintenanceTask, plan, repair_plan};
use ringmaster_domain::redundancy::{Margin, RedundancyModel};
use ringmaster_domain::rows::Extent;
use ringmaster_domain::terms::{ReplicaSetChange, ReplicaSlot};
use ringmaster_domain::{CopyAt, CopyId, Epoch, ExtentAt, PolicyUpdate, Schema, ServerId, command, query};

use super::cluster::Cluster;
use super::machines::{self, holders, join, pending, receipt, repair, repair_extent, set_full, write};

const TWO_MACHINES: [&str; 4] = ["a", "a", "b", "b"];
const TWO_ZONES: [&str; 4] = ["x/a", "x/b", "y/c", "y/d"];

fn raise(cluster: &mut Cluster) {
    cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
}

fn on(servers: &[&str]) -> Cluster {
    let mut cluster = machines::cluster_on(servers);
    raise(&mut cluster);
    cluster
}

fn extent(cluster: &Cluster, at: ExtentAt) -> Extent {
    query::extent(&cluster.store, at).expect("no fault").expect("it exists")
}

fn stop(cluster: &mut Cluster, servers: &[u64]) {
    for &id in servers {
        cluster.must(command::ServerDown { server_id: ServerId(id), epoch: Epoch(1), incarnation: None }.into());
    }
}

fn start(cluster: &mut Cluster, servers: &[u64]) {
    for &id in servers {
        let server = query::server(&cluster.store, ServerId(id)).expect("no fault").expect("it is known");
        let (uuid, url, zone) = (server.uuid, server.url, server.zone);
        cluster.must(
            command::RegisterServer { uuid, url, zone, capacity: 0, last: None, next: None, doubts: false }.into(),
        );
    }
}

/// The servers on which the leader erases a copy once all garbage has lingered.
fn erasures(cluster: &Cluster, suspect: &[u64]) -> Vec<u64> {
    let suspect = suspect.iter().copied().map(ServerId).collect();
    let observed = LeaderObservations {
        now: cluster.time().plus_ms(1 << 32),
        room: 100,
        suspect,
        ..LeaderObservations::default()
    };
    let tasks = plan(&cluster.store, &observed).expect("no fault").tasks.into_iter();
    tasks
        .filter_map(|task| if let MaintenanceTask::Erase(copies) = task { Some(copies[0].server_id.0) } else { None })
        .collect()
}

/// Servers 3 and 4 have returned after an absence, during which repair released the copy on server 3.
fn after_an_absence(servers: &[&str]) -> (Cluster, ExtentAt) {
    let mut cluster = on(servers);
    let at = write(&mut cluster, &[1, 3]).expect("it is stored");
    stop(&mut cluster, &[3, 4]);
    repair(&mut cluster);
    assert_eq!(holders(&cluster, at), [1, 2]);
    start(&mut cluster, &[3, 4]);
    (cluster, at)
}

/// Proposes to keep the copy on server 1 and to replace all others by one on server 2.
fn move_to_second_server(cluster: &mut Cluster, at: ExtentAt) {
    let Extent { blob_id, placement_rev, .. } = extent(cluster, at);
    let slots = vec![ReplicaSlot::Kept(ServerId(1)), ReplicaSlot::Made(receipt(cluster, ServerId(2)))];
    cluster.must(command::Rehome { changes: vec![ReplicaSetChange { at, blob_id, placement_rev, slots }] }.into());
}

#[test]
fn a_margin_counts_disks_machines_and_zones() {
    let model = RedundancyModel::read(&on(&["x/a", "x/a", "x/b", "y/c"]).store).expect("no fault");
    assert_eq!(model.margin_on(&[1, 2, 3].map(ServerId)), Margin { disks: 3, machines: 2, zones: 1 });
    assert_eq!(model.target(), Margin { disks: 2, machines: 2, zones: 2 });
    assert!(!model.margin_on(&[]).is_readable());
}

#[test]
fn a_released_last_copy_is_kept_and_adopted_without_waiting() {
    for servers in [TWO_MACHINES, TWO_ZONES] {
        let (mut cluster, at) = after_an_absence(&servers);
        stop(&mut cluster, &[1, 2]);
        assert_eq!(erasures(&cluster, &[]), [0; 0]);
        let released = CopyAt { server_id: ServerId(3), blob_id: extent(&cluster, at).blob_id, copy_id: CopyId(1) };
        let judge = query::ErasureChecker::read(&cluster.store).expect("no fault");
        assert!(judge.needed_by(&cluster.store, released).expect("no fault").is_some());

        let view = ClusterView::read(&cluster.store, |_| BTreeSet::new()).expect("no fault");
        let view = view.waiting(GracePeriods { lone_ms: 60_000, out_ms: 600_000 }, cluster.time());
        let rescue =
            repair_plan(&cluster.store, &view, at, &extent(&cluster, at), None).expect("no fault").expect("a repair");
        assert_eq!((rescue.missing, rescue.targets[0], rescue.sources), (1, ServerId(3), vec![ServerId(3)]));
        repair(&mut cluster);
        assert_eq!(holders(&cluster, at), [3, 4]);
    }
}

#[test]
fn a_released_copy_that_adds_a_machine_or_zone_is_adopted_even_on_a_full_disk() {
    for servers in [TWO_MACHINES, TWO_ZONES] {
        let (mut cluster, at) = after_an_absence(&servers);
        set_full(&mut cluster, 3, true);
        set_full(&mut cluster, 4, true);
        assert_eq!(erasures(&cluster, &[]), [0; 0]);
        repair(&mut cluster);
        assert_eq!((holders(&cluster, at), erasures(&cluster, &[])), (vec![1, 3], vec![2, 3]));
    }
}

#[test]
fn a_drained_server_keeps_its_copy_while_the_recorded_ones_fail() {
    let mut cluster = on(&["a", "b", "c"]);
    write(&mut cluster, &[1, 3]).expect("it is stored");
    cluster.must(command::Drain { server_id: ServerId(3) }.into());
    repair(&mut cluster);
    assert_eq!((erasures(&cluster, &[]), erasures(&cluster, &[2])), (vec![3], vec![]));
    assert_eq!(query::holds_last_copies(&cluster.store, ServerId(3)), Ok(false));
    stop(&mut cluster, &[1, 2]);
    assert_eq!(query::holds_last_copies(&cluster.store, ServerId(3)), Ok(true));
}

#[test]
fn a_drain_waits_below_min_copies_machines() {
    for is_replaced in [true, false] {
        let mut cluster = on(&["a", "a", "b"]);
        cluster.change_policy(PolicyUpdate { min_copies: Some(2), ..PolicyUpdate::default() });
        let at = write(&mut cluster, &[1, 3]).expect("it is stored");
        cluster.must(command::Drain { server_id: ServerId(3) }.into());
        repair_extent(&mut cluster, at);
        move_to_second_server(&mut cluster, at);
        assert_eq!(holders(&cluster, at), [1, 3]);
        if is_replaced {
            join(&mut cluster, "b");
        } else {
            cluster.change_policy(PolicyUpdate { min_copies: Some(1), ..PolicyUpdate::default() });
        }
        repair(&mut cluster);
        assert_eq!(holders(&cluster, at), [1, if is_replaced { 4 } else { 2 }]);
    }
}

#[test]
fn a_move_gives_up_no_machine_or_zone_from_schema_3_on() {
    for servers in [TWO_MACHINES, TWO_ZONES] {
        for (mut cluster, expected) in [(on(&servers), [1, 3]), (machines::cluster_on(&servers), [1, 2])] {
            let at = write(&mut cluster, &[1, 3]).expect("it is stored");
            move_to_second_server(&mut cluster, at);
            assert_eq!(holders(&cluster, at), expected);
        }
    }
}

#[test]
fn lowering_copies_keeps_those_in_different_zones() {
    let mut cluster = on(&TWO_ZONES);
    cluster.change_policy(PolicyUpdate { copies: Some(3), ..PolicyUpdate::default() });
    let at = write(&mut cluster, &[1, 2, 4]).expect("three copies");
    cluster.change_policy(PolicyUpdate { copies: Some(2), ..PolicyUpdate::default() });
    repair(&mut cluster);
    assert_eq!(holders(&cluster, at), [1, 4]);
}

#[test]
fn copies_are_spread_over_zones_after_the_upgrade_to_schema_3() {
    let mut cluster = machines::cluster_on(&TWO_ZONES);
    let old = write(&mut cluster, &[1, 2]).expect("it is stored");
    raise(&mut cluster);
    let new = write(&mut cluster, &[1, 2]).expect("it is stored");
    assert_eq!(pending(&cluster), 1);
    repair(&mut cluster);
    assert_eq!((holders(&cluster, old), holders(&cluster, new)), (vec![1, 3], vec![1, 3]));
}

#[test]
fn a_plan_counts_the_extents_that_are_unreadable_already() {
    let mut cluster = on(&["a", "b", "c"]);
    write(&mut cluster, &[1, 2]).expect("it is stored");
    stop(&mut cluster, &[1, 2]);
    for away in [&[1, 2][..], &[2], &[3]] {
        let away = away.iter().copied().map(ServerId).collect();
        let page = query::absence(&cluster.store, &away, None).expect("no fault").expect("they are known");
        assert_eq!(page.unreadable, 1, "{away:?}");
    }
}

#[test]
fn a_damaged_copy_on_the_only_other_machine_does_not_block_a_drain() {
    let mut cluster = on(&["a", "a", "b", "c"]);
    let at = write(&mut cluster, &[3, 4]).expect("it is stored");
    let damaged = CopyAt { server_id: ServerId(3), blob_id: extent(&cluster, at).blob_id, copy_id: CopyId(1) };
    cluster.must(command::Report { copies: vec![damaged] }.into());
    cluster.must(command::Drain { server_id: ServerId(4) }.into());
    // While server 3 could not replace its copy, repair has put both new copies on one machine.
    let Extent { blob_id, placement_rev, .. } = extent(&cluster, at);
    let made = [1, 2].map(|id| ReplicaSlot::Made(receipt(&cluster, ServerId(id))));
    let slots = [made, [4, 3].map(|id| ReplicaSlot::Kept(ServerId(id)))].concat();
    cluster.must(command::Rehome { changes: vec![ReplicaSetChange { at, blob_id, placement_rev, slots }] }.into());
    assert_eq!(holders(&cluster, at), [1, 2, 4, 3]);
    repair(&mut cluster);
    assert_eq!(holders(&cluster, at), [1, 3]);
}
