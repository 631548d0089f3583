//! Sweeps over all files terminate despite concurrent changes.

use ringmaster_domain::placement::BalanceMetric;
use ringmaster_domain::plan::{LeaderObservations, MaintenanceTask, SweepWindow};
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::{ClusterTime, Command, Epoch, ServerId, ServerUuid, command, plan, query};

use crate::cases::cluster::Cluster;
use crate::cases::uploads::maintenance::settle;

const FILES: usize = 100;

fn start() -> Command {
    command::StartSweep { kind: SweepKind::Copies }.into()
}

/// The sweep's next window, which covers a few files.
fn window(cluster: &Cluster) -> Option<SweepWindow> {
    let observed = LeaderObservations { now: ClusterTime(cluster.now), room: 1, ..LeaderObservations::default() };
    let tasks = plan(&cluster.store, &observed).expect("no fault in memory").tasks;
    tasks.into_iter().find_map(|task| if let MaintenanceTask::Walk(window) = task { Some(window) } else { None })
}

fn advance(window: SweepWindow) -> Command {
    let (kind, since, through) = (window.kind, window.since, window.through);
    let (done, short, owed) = (window.done, window.short, window.owed);
    command::AdvanceSweep { kind, since, through, done, short, owed }.into()
}

fn sweeps(cluster: &Cluster) -> usize {
    query::backlog(&cluster.store).expect("no fault in memory").sweeps.len()
}

fn filled() -> Cluster {
    let mut cluster = Cluster::new();
    for file in 0..FILES {
        cluster.write(&format!("/{file}"));
    }
    cluster
}

#[test]
fn sweep_ends_although_a_server_joins_at_every_step() {
    let mut cluster = filled();
    cluster.must(start());
    let mut passes = 0;
    for step in 0..60 {
        let window = window(&cluster).expect("the walk goes on");
        passes += usize::from(window.done);
        cluster.must(advance(window));
        cluster.server(100 + step);
        cluster.assert_consistent();
    }
    assert!(passes >= 3, "{passes} passes in 60 steps, each of up to 16 files");
    // Once no more servers join, the current pass and the queued pass finish, and no sweep remains.
    let mut steps = 0;
    while let Some(window) = window(&cluster) {
        cluster.must(advance(window));
        steps += 1;
        assert!(steps < 30, "the walk finds no end");
    }
    assert_eq!(sweeps(&cluster), 0);
}

#[test]
fn sweep_requested_during_a_sweep_runs_afterwards() {
    let mut cluster = filled();
    cluster.must(start());
    let first = window(&cluster).expect("the walk begins");
    cluster.must(start());
    // The window in flight is accepted, and the sweep continues from there.
    cluster.must(advance(first.clone()));
    let second = window(&cluster).expect("the walk goes on");
    assert_eq!((second.since, second.done), (first.since, false));
    assert!(second.through > first.through);
    cluster.must(advance(SweepWindow { done: true, ..second }));
    let again = window(&cluster).expect("another walk follows");
    assert!(again.since > first.since);
    assert_eq!(again.through, first.through);
    cluster.must(advance(SweepWindow { done: true, ..again }));
    assert_eq!(sweeps(&cluster), 0);

    cluster.must(start());
    cluster.must(start());
    cluster.must(command::StopSweep { kind: SweepKind::Copies }.into());
    assert!(window(&cluster).is_none(), "a walk that was stopped is not asked for");
    cluster.assert_consistent();
}

#[test]
fn files_lack_copies_from_the_moment_the_policy_rises() {
    let mut cluster = filled();
    cluster.server(3);
    let pending = |cluster: &Cluster| ringmaster_domain::query::backlog(&cluster.store).unwrap().pending();
    assert_eq!(pending(&cluster), 0);
    cluster.must(command::SetPolicy(ringmaster_domain::terms::Policy { copies: 3, ..Default::default() }).into());
    assert_eq!(pending(&cluster).to_string(), FILES.to_string());
}

#[test]
fn surplus_copies_do_not_hide_missing_ones() {
    let set_copies = |cluster: &mut Cluster, copies| {
        cluster.must(command::SetPolicy(ringmaster_domain::terms::Policy { copies, ..Default::default() }).into());
    };
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.server(3);
    cluster.write("/three");
    set_copies(&mut cluster, 3);
    settle(&mut cluster, BalanceMetric::Files);
    set_copies(&mut cluster, 1);
    cluster.write("/one");
    set_copies(&mut cluster, 2);
    let pending = |cluster: &Cluster| query::backlog(&cluster.store).expect("no fault in memory").pending();
    assert_eq!(copies(&cluster).iter().sum::<u64>(), 4);
    assert_eq!(pending(&cluster), 1);
    settle(&mut cluster, BalanceMetric::Files);
    assert_eq!(pending(&cluster), 0);
}

#[test]
fn a_stale_first_copy_does_not_hide_a_missing_one() {
    let down = |epoch| command::ServerDown { server_id: ServerId(1), epoch: Epoch(epoch), incarnation: None }.into();
    let mut cluster = Cluster::new();
    cluster.server(3);
    cluster.write("/file");
    cluster.must(down(1));
    cluster.server(1);
    cluster.must(down(2));
    cluster.must(command::SetPolicy(ringmaster_domain::terms::Policy { copies: 3, ..Default::default() }).into());
    let upkeep = query::backlog(&cluster.store).unwrap();
    assert_eq!((upkeep.to_replace, upkeep.to_raise), (1, 1));
}

#[test]
fn sole_copies_move_to_a_new_server_only_on_request() {
    let mut cluster = Cluster::new();
    cluster.must(command::SetPolicy(ringmaster_domain::terms::Policy { copies: 1, ..Default::default() }).into());
    (0..FILES).for_each(|file| drop(cluster.write(&format!("/{file}"))));
    cluster.server(3);
    settle(&mut cluster, BalanceMetric::Files);
    assert_eq!(copies(&cluster), [100, 0, 0]);
    rebalance(&mut cluster, BalanceMetric::Files);
    assert!(copies(&cluster).iter().all(|count| (32..=34).contains(count)), "{:?}", copies(&cluster));
}

#[test]
fn a_rebalance_relieves_a_full_server() {
    let mut cluster = filled();
    cluster.must(command::ServerFull { server_id: ServerId(1), epoch: Epoch(1), full: true }.into());
    cluster.server(3);
    cluster.server(4);
    rebalance(&mut cluster, BalanceMetric::Files);
    let copies = copies(&cluster);
    assert!(copies[0] <= 26 && copies.iter().sum::<u64>() == 200, "{copies:?}");
}

#[test]
fn a_full_server_keeps_its_files_when_all_others_share_a_machine() {
    let mut cluster = filled();
    cluster.must(command::ServerFull { server_id: ServerId(1), epoch: Epoch(1), full: true }.into());
    let (uuid, url, zone) = (ServerUuid(3), "http://server2:1".to_owned(), "a".to_owned());
    cluster
        .must(command::RegisterServer { uuid, url, zone, capacity: 0, last: None, next: None, doubts: false }.into());
    rebalance(&mut cluster, BalanceMetric::Files);
    assert_eq!(copies(&cluster)[0], 100);
}

#[test]
fn rebalance_by_capacity_relieves_a_small_server_and_stops() {
    let mut cluster = Cluster::unused();
    cluster.signup("ada");
    for (number, capacity) in [(1, 1 << 38), (2, 1 << 24), (3, 1 << 38), (4, 1 << 38)] {
        let (uuid, url, zone) = (ServerUuid(number), format!("http://server{number}"), String::new());
        cluster
            .must(command::RegisterServer { uuid, url, zone, capacity, last: None, next: None, doubts: false }.into());
    }
    (0..FILES).for_each(|file| drop(cluster.write(&format!("/{file}"))));
    rebalance(&mut cluster, BalanceMetric::Room);
    let after = copies(&cluster);
    assert!(after[1] <= 1 && after.iter().sum::<u64>() == 200, "{after:?}");
    rebalance(&mut cluster, BalanceMetric::Room);
    assert_eq!(copies(&cluster), after);
}

fn rebalance(cluster: &mut Cluster, by: BalanceMetric) {
    cluster.must(command::StartSweep { kind: SweepKind::Balance }.into());
    settle(cluster, by);
}

/// The number of copies on each server.
fn copies(cluster: &Cluster) -> Vec<u64> {
    query::servers(&cluster.store).expect("no fault in memory").iter().map(|server| server.named()).collect()
}
