//! Ids, version numbers, cursors and patches after a recovery, a restore or a rollback.

use ringmaster_domain::query::FeedReadResult;
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{Schema, ServerId, Version, WallTime, recovery};

use super::*;
use crate::cases::backup;

/// A day in 2027.
const TODAY: u64 = 1_800_000_000_000;

pub(super) fn raised(mut cluster: Cluster, schema: Schema) -> Cluster {
    for to in Schema::SECOND.0..=schema.0 {
        cluster.must(command::RaiseSchema { to: command::TargetSchema(Schema(to)) }.into());
    }
    cluster
}

fn report(seen_era: u64) -> command::ReportRewind {
    command::ReportRewind { server_id: ServerId(1), era: 0, index: 1, seen_era, seen_index: 2 }
}

fn rolled_back(snapshot: &Cluster, schema: Schema, now: u64) -> Cluster {
    let mut cluster = raised(snapshot.clone(), schema);
    cluster.now = now;
    cluster.step(report(0));
    cluster
}

fn restored(old: &Cluster, schema: Schema, now: u64) -> Cluster {
    let mut new = raised(backup::new_cluster(), schema);
    new.now = now;
    old.restored_into(new)
}

/// The next version of `/b/f` and the next file id.
fn next_ids(mut cluster: Cluster) -> [u64; 2] {
    cluster.step(patch("/b/f", no_edit()));
    [cluster.current_content("/b/f").unwrap().version.0, cluster.mkdir("/new").0]
}

#[test]
fn returning_to_one_state_twice_repeats_no_id_from_schema_3_on() {
    for (schema, is_fresh) in [(Schema::SECOND, false), (Schema::THIRD, true)] {
        // The second state has a floor that is only a moment old.
        for state in [with_file(), restored(&with_file(), schema, TODAY)] {
            for return_to in [rolled_back, restored] {
                let lost = next_ids(state.clone());
                let [first, second] = [1, 2].map(|ms| next_ids(return_to(&state, schema, TODAY + ms)));
                assert_eq!([0, 1].map(|id| lost[id] < first[id] && first[id] < second[id]), [is_fresh; 2]);
            }
        }
    }
}

#[test]
fn two_recoveries_with_the_same_generation_counter_repeat_no_id_whatever_the_clock_shows() {
    for clock in [0, TODAY, 3 * TODAY] {
        let [first, second] = [1, 2].map(|ms| {
            let mut cluster = raised(with_file(), Schema::THIRD);
            recovery::begin_generation(&mut cluster.store, 1, WallTime(clock + ms), SafeModeReason::Recovered, "")
                .unwrap();
            next_ids(cluster)
        });
        assert!((0..2).all(|id| 1 << 32 < first[id] && first[id] < second[id] && second[id] < 1 << 52));
    }
}

#[test]
fn ids_rise_although_the_clock_was_set_back_between_two_rollbacks() {
    let mut first = rolled_back(&with_file(), Schema::THIRD, TODAY);
    first.step(command::LeaveSafeMode { admin: ADA, accepted: vec![SafeModeReason::DirectoryBehind] });
    let mut second = rolled_back(&with_file(), Schema::THIRD, TODAY - DAY);
    let report = report(safe_mode::era(&first.store).unwrap());
    second.step(report.clone());
    let ids = next_ids(second.clone());
    second.step(report);
    assert_eq!(next_ids(second), ids, "a repeated report changes nothing");
    assert!(next_ids(first) < ids);
}

#[test]
fn a_rollback_that_is_detected_at_schema_2_gets_its_floor_with_the_upgrade() {
    let cluster = raised(rolled_back(&with_file(), Schema::SECOND, TODAY), Schema::THIRD);
    assert!(next_ids(cluster).iter().all(|id| *id > TODAY));
}

#[test]
fn the_id_of_a_lost_version_names_no_new_version_or_marker() {
    let mut snapshot = with_bucket(ADA, vec![ENABLED]);
    snapshot.put_object("/b/f", 1);
    let lost = snapshot.clone().put_object("/b/f", 2);
    let mut cluster = rolled_back(&snapshot, Schema::THIRD, TODAY);
    assert_ne!(cluster.clone().put_marker("/b/f"), lost);
    assert_ne!(cluster.put_object("/b/f", 3), lost);
    assert!(cluster.version_of("/b/f", Some(lost)).is_none());
    for version in [1, 2] {
        cluster.put_object("/b/new", 1);
        assert_eq!(cluster.current_content("/b/new").unwrap().version, Version(version));
    }
}

#[test]
fn a_long_history_is_pruned_across_the_floor() {
    let mut snapshot = with_file();
    snapshot.step(command::SetPolicy(Policy { versions_keep: 70, ..Policy::default() }));
    let mut cluster = rolled_back(&snapshot, Schema::THIRD, TODAY);
    for size in 1..=75 {
        cluster.put_object("/b/f", size);
    }
    assert_eq!(cluster.number_of_rows(Table::Versions), 70);
}

#[test]
fn a_rollback_ends_cursors_and_drafts_from_schema_3_on() {
    let mut snapshot = with_file();
    snapshot.step(command::Subscribe { user: ADA, file: file("/") });
    let draft = Some(snapshot.handle(open_draft("/b/f", false)));
    let changes = |it: &Cluster, from| query::changes(&it.store, ADA, &file("/"), from, it.time(), 9).unwrap().unwrap();
    let FeedReadResult::Page(page) = changes(&snapshot, None) else { panic!("the feed is missing") };
    for (schema, ends) in [(Schema::SECOND, false), (Schema::THIRD, true)] {
        let mut cluster = rolled_back(&snapshot, schema, 1);
        assert_eq!(changes(&cluster, Some(page.position)) == FeedReadResult::Expired, ends);
        assert_eq!(cluster.run(command::Patch { draft, ..patch("/b/f", no_edit()) }.into()).is_err(), ends);
    }
}

#[test]
fn a_patch_that_builds_on_a_lost_version_is_refused() {
    let based_on = |version| command::Patch { seen: vec![version], ..patch("/b/f", no_edit()) };
    let mut cluster = rolled_back(&with_file(), Schema::THIRD, TODAY);
    assert_eq!(cluster.refusal_of(based_on(Version(2))), RejectionKind::VersionConflict);
    for _writer in 0..3 {
        cluster.step(based_on(Version(1)));
    }
    assert_eq!(cluster.refusal_of(based_on(Version(2))), RejectionKind::VersionConflict);
    let shared_by_two_writers = cluster.current_content("/b/f").unwrap().version;
    cluster.step(based_on(shared_by_two_writers));
    cluster.step(based_on(shared_by_two_writers));
}

#[test]
fn the_recorded_position_of_an_absent_server_stands_still() {
    let mut cluster = raised(with_file(), Schema::THIRD);
    for index in [5, 9, 7] {
        cluster.step(command::NotePositions { era: 0, index, servers: vec![ServerId(1)] });
    }
    let positions = safe_mode::sent_positions(&cluster.store).unwrap();
    assert_eq!(positions.values().map(|sent| sent.index).collect::<Vec<_>>(), [9, 5]);
}
