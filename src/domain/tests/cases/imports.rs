//! Imported versions keep their dates, are added once, and gain no exemption from object lock.

use ringmaster_domain::attributes::{ImportOrigin, ImportPredecessor, VersionAttributes};
use ringmaster_domain::rows::{BucketChange, DefaultLock, ObjectLockMode, ObjectLockSettings, VersionId};
use ringmaster_domain::{Permission, RejectionKind, Schema, WallTime, command};

use crate::cases::backup;
use crate::cases::cluster::{ADA, BOB, Cluster, at, file};
use crate::cases::versioned::{DAY, ENABLED, SUSPENDED, delete_object, of, with_bucket};

const KEY: &str = "/b/d/k";

fn bucket(settings: Vec<BucketChange>) -> Cluster {
    let mut cluster = with_bucket(ADA, settings);
    cluster.step(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) });
    cluster.pass_time(100 * DAY);
    cluster
}

/// An origin that follows the key's latest version.
fn origin(cluster: &Cluster, date: u64, is_null: bool) -> Option<ImportOrigin> {
    let follows = cluster.version_of(KEY, None).map(|latest| ImportPredecessor {
        version: (latest.id != VersionId::Null).then_some(latest.etag.version),
        modified_at: latest.stat.modified_at,
    });
    Some(ImportOrigin { modified_at: WallTime(date), etag: "ab-2".to_owned(), is_null, follows, receipt: None })
}

fn write(cluster: &mut Cluster, date: u64, is_null: bool) -> command::Write {
    let origin = origin(cluster, date, is_null);
    cluster.object(KEY, 1, VersionAttributes { origin, ..VersionAttributes::default() })
}

fn marker(cluster: &Cluster, date: u64) -> command::DeleteObject {
    command::DeleteObject { origin: origin(cluster, date, false), ..delete_object(KEY, None) }
}

fn dates(cluster: &Cluster) -> Vec<u64> {
    let date = |id| cluster.version_of(KEY, Some(id)).expect("it is listed").stat.modified_at.0;
    cluster.all_versions("/b").into_iter().map(|(_, id, _)| date(id)).collect()
}

#[test]
fn versions_and_markers_keep_their_dates_and_are_added_once() {
    for settings in [vec![ENABLED], vec![ENABLED, SUSPENDED]] {
        let mut cluster = bucket(settings);
        for (date, is_marker) in (1..).zip([true, false, false, true, true, false]) {
            let (late_write, late_marker) = (write(&mut cluster, date, false), marker(&cluster, date));
            if is_marker {
                cluster.step(late_marker.clone());
            } else {
                let first = write(&mut cluster, date, false);
                cluster.step(first);
            }
            assert_eq!(cluster.is_live(KEY), !is_marker);
            assert_eq!(cluster.refusal_of(late_write), RejectionKind::VersionConflict);
            assert_eq!(cluster.refusal_of(late_marker), RejectionKind::VersionConflict);
        }
        assert_eq!(dates(&cluster), [6, 5, 4, 3, 2, 1]);

        let mut empty = backup::new_cluster();
        empty.raise_to_second_schema();
        empty.must(command::RaiseSchema { to: command::TargetSchema(Schema::THIRD) }.into());
        assert_eq!(dates(&cluster.restored_into(empty)), [6, 5, 4, 3, 2, 1]);
    }
}

#[test]
fn an_import_neither_replaces_nor_revives_a_changed_key() {
    for settings in [Vec::new(), vec![ENABLED]] {
        let mut cluster = bucket(settings);
        for date in [1, 2] {
            let next = write(&mut cluster, date, true);
            cluster.step(next);
            assert_eq!(dates(&cluster), [date]);
        }
        let (replacing, reviving) = (write(&mut cluster, 3, true), write(&mut cluster, 3, true));
        cluster.put_object(KEY, 9);
        assert_eq!(cluster.refusal_of(replacing), RejectionKind::VersionConflict);
        cluster.step(delete_object(KEY, None));
        assert_eq!(cluster.refusal_of(reviving), RejectionKind::VersionConflict);
    }
}

#[test]
fn only_the_owner_with_manage_states_an_origin() {
    let mut cluster = bucket(vec![ENABLED]);
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    cluster.step(command::Share { user: ADA, file: file("/b"), with: "bob".to_owned(), permission: Permission::Write });
    let [by_plain, by_bob, by_manage] = [(); 3].map(|()| write(&mut cluster, 1, false));
    let deletion = marker(&cluster, 1);
    assert_eq!(cluster.refused_by(plain, by_plain), RejectionKind::Forbidden);
    assert_eq!(cluster.refused_by(plain, deletion), RejectionKind::Forbidden);
    let by_bob = command::Write { user: BOB, at: of("ada", KEY), ..by_bob };
    assert_eq!(cluster.refusal_of(by_bob), RejectionKind::Forbidden);
    cluster.run_with_key(manage, by_manage).expect("the key has the right");

    cluster.run_with_key(plain, command::CopyFile::new(ADA, file(KEY), at("/b/copy"))).expect("a copy has no origin");
    assert_ne!(cluster.version_of("/b/copy", None).expect("it was copied").stat.modified_at, WallTime(1));
}

#[test]
fn a_stated_date_does_not_shorten_the_default_lock() {
    let default = Some(DefaultLock { mode: ObjectLockMode::Compliance, days: 30, years: 0 });
    let mut cluster = bucket(vec![ENABLED, BucketChange::ObjectLock(ObjectLockSettings { default })]);
    let old = write(&mut cluster, 1, true);
    cluster.step(old);
    cluster.pass_time(29 * DAY);
    assert_eq!(cluster.refusal_of(delete_object(KEY, Some(VersionId::Null))), RejectionKind::Forbidden);
    let replacing = write(&mut cluster, 2, true);
    assert_eq!(cluster.refusal_of(replacing), RejectionKind::Forbidden);
}

#[test]
fn a_repeated_write_does_not_revive_an_erased_key() {
    let mut cluster = bucket(Vec::new());
    let origin = origin(&cluster, 1, true).map(|origin| ImportOrigin { receipt: Some(7), ..origin });
    let attributes = VersionAttributes { origin, ..VersionAttributes::default() };
    let first = cluster.object(KEY, 1, attributes.clone());
    cluster.step(first);
    cluster.step(delete_object(KEY, None));
    cluster.pass_time(6 * DAY);
    let repeated = cluster.object(KEY, 1, attributes);
    assert_eq!(cluster.refusal_of(repeated), RejectionKind::VersionConflict);
}
