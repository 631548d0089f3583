//! Safe mode and the quarantine of orphans.

use ringmaster_domain::plan::{LeaderObservations, MaintenanceTask, plan};
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::{BlobId, Command, CopyAt, CopyId, Epoch, Outcome, RejectionKind, ServerId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at};

const SERVER: ServerId = ServerId(1);
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

fn quarantine(blobs: std::ops::Range<u128>, size: u64) -> Command {
    let orphans = blobs.map(|blob| command::OrphanCopy { blob_id: BlobId(blob), copy_id: CopyId(9), size }).collect();
    command::Quarantine { server_id: SERVER, orphans, needs_confirmation: false }.into()
}

fn reasons(cluster: &Cluster) -> Vec<SafeModeReason> {
    safe_mode::causes(&cluster.store).unwrap().iter().map(|cause| cause.reason).collect()
}

fn leave(cluster: &mut Cluster) {
    cluster.must(command::LeaveSafeMode { admin: ADA, accepted: reasons(cluster) }.into());
    assert_eq!(reasons(cluster), []);
}

fn erased(cluster: &Cluster, pressed: bool) -> usize {
    let (now, pressed) = (cluster.time(), pressed.then_some(SERVER).into_iter().collect());
    let planned =
        plan(&cluster.store, &LeaderObservations { now, pressed, unread_before: now, ..LeaderObservations::default() })
            .unwrap();
    planned.tasks.iter().map(|task| if let MaintenanceTask::Erase(copies) = task { copies.len() } else { 0 }).sum()
}

#[test]
fn every_file_is_examined_after_a_disagreement() {
    for (reason, sweeps) in [(SafeModeReason::Operator, 0), (SafeModeReason::ReplicasDisagree, 1)] {
        let mut cluster = Cluster::new();
        cluster.must(command::SetSafeMode::on(reason, "").into());
        leave(&mut cluster);
        assert_eq!(ringmaster_domain::query::backlog(&cluster.store).unwrap().sweeps.len(), sweeps);
    }
}

#[test]
fn an_orphan_is_kept_for_seven_days_unless_its_own_server_is_full() {
    let mut cluster = Cluster::new();
    cluster.must(quarantine(500..501, 10));
    cluster.now = 7 * DAY_MS - 1;
    assert_eq!([erased(&cluster, false), erased(&cluster, true)], [0, 0]);

    let mut full = cluster.clone();
    full.must(command::ServerFull { server_id: SERVER, epoch: Epoch(1), full: true }.into());
    assert_eq!(erased(&full, true), 1);
    full.must(command::SetSafeMode::on(SafeModeReason::Operator, "").into());
    assert_eq!(erased(&full, true), 0);

    cluster.now += 1;
    assert_eq!(erased(&cluster, false), 1);
}

#[test]
fn copy_of_a_blob_recorded_elsewhere_is_not_an_orphan() {
    let mut cluster = Cluster::new();
    cluster.write("/a");
    cluster.server(3);
    let servers = query::servers(&cluster.store).unwrap();
    let is_named = |blob: &BlobId| query::extent_of_blob(&cluster.store, &servers, *blob).unwrap().is_some();
    let blob_id = (0..10).map(BlobId).find(is_named).unwrap();
    let orphans = vec![command::OrphanCopy { blob_id, copy_id: CopyId(9), size: 1 }];
    let outcome =
        cluster.must(command::Quarantine { server_id: ServerId(3), orphans, needs_confirmation: false }.into());
    assert_eq!(outcome, Outcome::Progress { rows: 0, more: false });
}

#[test]
fn too_many_orphans_within_a_day_turn_safe_mode_on_until_they_are_accepted() {
    let mut cluster = Cluster::new();
    cluster.must(quarantine(500..564, 1));
    cluster.now += DAY_MS;
    cluster.must(quarantine(600..664, 1));
    assert_eq!(reasons(&cluster), []);
    cluster.must(quarantine(700..701, 1));
    assert_eq!(reasons(&cluster), [SafeModeReason::TooManyOrphans]);

    leave(&mut cluster);
    cluster.must(quarantine(600..665, 1));
    assert_eq!(reasons(&cluster), [], "64 of these were accepted");
    cluster.must(quarantine(800..801, 1 << 30));
    assert_eq!(reasons(&cluster), [SafeModeReason::TooManyOrphans]);
    cluster.assert_consistent();
}

#[test]
fn an_unidentified_orphan_is_not_erased_once_its_blob_is_recorded_there() {
    let mut cluster = Cluster::new();
    let content = cluster.content();
    let copy = CopyAt { server_id: SERVER, blob_id: content.blob_id, copy_id: CopyId(0) };
    cluster.must(command::Condemn { copies: vec![copy] }.into());
    let mut unrecorded = cluster.clone();
    cluster.must(command::Write::new(ADA, at("/a"), content).into());
    (cluster.now, unrecorded.now) = (DAY_MS, DAY_MS);
    assert_eq!([erased(&unrecorded, false), erased(&cluster, false)], [1, 0]);
    assert_eq!(query::copy_state(&cluster.store, copy).unwrap(), query::CopyState::Unknown);
    let planned =
        plan(&cluster.store, &LeaderObservations { now: cluster.time(), ..LeaderObservations::default() }).unwrap();
    assert!(planned.tasks.contains(&MaintenanceTask::Propose(command::Deleted { copies: vec![copy] }.into())));
}

#[test]
fn nothing_is_condemned_in_safe_mode() {
    let mut cluster = Cluster::new();
    cluster.must(command::SetSafeMode::on(SafeModeReason::Operator, "").into());
    let copies = vec![CopyAt { server_id: SERVER, blob_id: BlobId(500), copy_id: CopyId(1) }];
    assert_eq!(cluster.must(command::Condemn { copies }.into()), Outcome::Progress { rows: 0, more: false });
}

#[test]
fn leaving_safe_mode_needs_an_admin_to_accept_every_cause() {
    let mut cluster = Cluster::new();
    let by_bob = command::SetSafeMode { admin: Some(BOB), ..command::SetSafeMode::on(SafeModeReason::Operator, "") };
    assert_eq!(cluster.run(by_bob.into()).unwrap_err().kind, RejectionKind::Forbidden);
    cluster.must(command::SetSafeMode::on(SafeModeReason::Operator, "é".repeat(2_000)).into());
    let accepted = reasons(&cluster);
    let refused = cluster.run(command::LeaveSafeMode { admin: BOB, accepted: accepted.clone() }.into());
    assert_eq!(refused.unwrap_err().kind, RejectionKind::Forbidden);

    cluster.must(command::SetSafeMode::on(SafeModeReason::ReplicasDisagree, "").into());
    let refused = cluster.run(command::LeaveSafeMode { admin: ADA, accepted }.into());
    assert_eq!(refused.unwrap_err().kind, RejectionKind::VersionConflict);
    leave(&mut cluster);
    assert_eq!(safe_mode::era(&cluster.store).unwrap(), 0, "no rewind was accepted");
}

#[test]
fn an_accepted_rewind_begins_an_era_above_that_of_the_file_servers() {
    let mut cluster = Cluster::new();
    let report = command::ReportRewind { server_id: SERVER, era: 0, index: 5, seen_era: 3, seen_index: 1 };
    cluster.must(report.clone().into());
    assert_eq!(reasons(&cluster), [SafeModeReason::DirectoryBehind]);
    leave(&mut cluster);
    assert_eq!(safe_mode::era(&cluster.store).unwrap(), 4);
    cluster.must(report.into());
    assert_eq!(reasons(&cluster), [], "a late report is void");
}

#[test]
fn the_quarantine_starts_again_when_safe_mode_is_turned_off() {
    let mut cluster = Cluster::new();
    cluster.must(quarantine(500..600, 1));
    cluster.now = 30 * DAY_MS;
    leave(&mut cluster);
    cluster.now += 7 * DAY_MS - 1;
    assert_eq!(erased(&cluster, false), 0);
    cluster.now += 1;
    assert_eq!(erased(&cluster, false), 100);
}

#[test]
fn an_orphan_from_before_a_restart_stays_until_an_admin_confirms_the_index() {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster.must(command::RaiseSchema { to: command::TargetSchema(ringmaster_domain::Schema::THIRD) }.into());
    leave(&mut cluster);
    let orphans = vec![command::OrphanCopy { blob_id: BlobId(500), copy_id: CopyId(9), size: 1 }];
    cluster.must(command::Quarantine { server_id: SERVER, orphans, needs_confirmation: true }.into());
    cluster.must(command::ServerFull { server_id: SERVER, epoch: Epoch(1), full: true }.into());
    cluster.now = 100 * DAY_MS;
    assert_eq!([erased(&cluster, false), erased(&cluster, true)], [0, 0]);
    leave(&mut cluster);
    assert_eq!(erased(&cluster, false), 1);
}
