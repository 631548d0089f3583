//! Per-directory retention of old versions and trash.

use ringmaster_domain::query::RetentionStat;
use ringmaster_domain::rows::Retention;
use ringmaster_domain::terms::{FileRef, Policy};
use ringmaster_domain::{
    ClusterTime, Command, FileId, Outcome, Permission, ReadStore, RejectionKind, Table, UserId, Version, command, query,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const DAY: u64 = 24 * 60 * 60 * 1000;

/// A cluster that keeps two versions for ten days, and deleted entries for five.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    let policy = Policy { versions_keep: 2, versions_ms: 10 * DAY, trash_ms: 5 * DAY, ..Policy::default() };
    cluster.must(command::SetPolicy(policy).into());
    cluster
}

fn set(
    path: &str,
    versions_keep: Option<u32>,
    versions_ms: Option<u64>,
    trash_ms: Option<u64>,
) -> command::SetRetention {
    command::SetRetention { user: ADA, directory: file(path), versions_keep, versions_ms, trash_ms }
}

fn rejection_kind(cluster: &mut Cluster, command: impl Into<Command>) -> RejectionKind {
    cluster.run(command.into()).expect_err("it is refused").kind
}

fn update(cluster: &mut Cluster, path: &str) {
    let content = cluster.content();
    let update = command::Update { user: ADA, file: file(path), content, precondition: None, lock: None };
    cluster.must(update.into());
}

/// The old versions of a file, with the days for which each is kept.
fn old_versions(cluster: &Cluster, path: &str) -> Vec<(u64, u64)> {
    let page = query::versions(&cluster.store, ADA, &file(path), None, 100).expect("no fault").expect("ada may");
    let days = |until: u64| (until - cluster.now) / DAY;
    page.versions.iter().filter_map(|old| Some((old.version.0, days(old.kept_until?.0)))).collect()
}

/// The entries in Ada's trash, with the days for which each is kept.
fn trash(cluster: &Cluster) -> Vec<(String, u64)> {
    let page = query::trash(&cluster.store, ADA, None, 100).expect("no fault").expect("an account");
    let row = |entry: query::TrashStat| (entry.path.to_string(), (entry.kept_until.0 - cluster.now) / DAY);
    page.entries.into_iter().map(row).collect()
}

fn retention_of(cluster: &Cluster, path: &str) -> RetentionStat {
    query::retention(&cluster.store, ADA, &file(path)).expect("no fault").expect("ada may")
}

fn rows(cluster: &Cluster) -> usize {
    cluster.store.scan(Table::Retention, &[], None, usize::MAX).expect("no fault").len()
}

fn reap(cluster: &mut Cluster) {
    while query::trash_pending(&cluster.store, cluster.time(), ClusterTime(0)).expect("no fault") {
        cluster.must(command::Reap { limit: 250, ..Default::default() }.into());
    }
}

#[test]
fn each_value_comes_from_the_nearest_directory_that_sets_it() {
    let mut cluster = cluster();
    for path in ["/a", "/d/a", "/d/e/a"] {
        cluster.write(path);
    }
    cluster.must(set("/d", Some(1), None, Some(30 * DAY)).into());
    cluster.must(set("/d/e", Some(0), Some(DAY), None).into());
    cluster.assert_consistent();
    let counts = |path| {
        let stat = retention_of(&cluster, path);
        (stat.versions_keep, stat.versions_ms / DAY, stat.trash_ms / DAY)
    };
    assert_eq!((counts("/"), counts("/a")), ((2, 10, 5), (2, 10, 5)), "what is above is left alone");
    assert_eq!((counts("/d"), counts("/d/a")), ((1, 10, 30), (1, 10, 30)));
    assert_eq!((counts("/d/e"), counts("/d/e/a")), ((0, 1, 30), (0, 1, 30)));
    let own = Retention { owner: ADA, versions_keep: Some(0), versions_ms: Some(DAY), trash_ms: None };
    assert_eq!((retention_of(&cluster, "/d/e").own, retention_of(&cluster, "/d/e/a").own), (own, Retention::default()));

    for _ in 0..3 {
        for path in ["/a", "/d/a", "/d/e/a"] {
            update(&mut cluster, path);
        }
        cluster.assert_consistent();
    }
    assert_eq!(old_versions(&cluster, "/a"), [(3, 10), (2, 10)]);
    assert_eq!(old_versions(&cluster, "/d/a"), [(3, 10)]);
    assert_eq!(old_versions(&cluster, "/d/e/a"), []);
    for path in ["/a", "/d/a", "/d/e/a"] {
        cluster.delete(path).expect("ada may");
    }
    assert_eq!(trash(&cluster), [("/a".to_owned(), 5), ("/d/a".to_owned(), 30), ("/d/e/a".to_owned(), 30)]);
    cluster.assert_consistent();
}

#[test]
fn root_retention_applies_only_to_its_own_tree() {
    let mut cluster = cluster();
    cluster.must(set("/", Some(0), Some(0), Some(0)).into());
    cluster.write("/a");
    update(&mut cluster, "/a");
    assert_eq!(old_versions(&cluster, "/a"), []);
    cluster.delete("/a").expect("ada may");
    assert_eq!(trash(&cluster), []);
    let bobs = query::retention(&cluster.store, BOB, &file("/")).expect("no fault").expect("his own");
    assert_eq!(bobs.versions_keep, 2);
    // The cluster's policy applies again once the settings are cleared.
    cluster.must(set("/", None, None, None).into());
    assert_eq!((rows(&cluster), retention_of(&cluster, "/").trash_ms), (0, 5 * DAY));
    cluster.must(set("/", None, None, None).into());
    cluster.assert_consistent();
}

/// Retention also applies when an old version is restored, and to writers in another user's tree.
#[test]
fn version_restore_uses_the_retention_of_the_files_directory() {
    let mut cluster = cluster();
    cluster.write("/d/a");
    update(&mut cluster, "/d/a");
    let share = command::Share { user: ADA, file: file("/d"), with: "bob".to_owned(), permission: Permission::Write };
    cluster.must(share.into());
    cluster.must(set("/d", Some(9), Some(90 * DAY), None).into());
    let theirs = FileRef::Path(ringmaster_domain::terms::PathRef { owner: Some("ada".to_owned()), ..at("/d/a") });
    let by_id = FileRef::Id(retention_of(&cluster, "/d/a").file_id);
    for reference in [theirs.clone(), by_id.clone()] {
        let back =
            command::RestoreVersion { user: BOB, file: reference, version: Version(1), precondition: None, lock: None };
        cluster.must(back.into());
    }
    assert_eq!(old_versions(&cluster, "/d/a"), [(3, 90), (2, 90), (1, 10)], "what is kept already keeps its time");
    let delete = command::Delete {
        user: BOB,
        file: by_id,
        recursive: false,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    cluster.must(delete.into());
    assert_eq!(trash(&cluster), [("/d/a".to_owned(), 5)]);
    // A writer can read the effective retention, but cannot set it.
    let of_others = command::SetRetention { user: BOB, directory: theirs, ..set("/", Some(1), None, None) };
    assert_eq!(rejection_kind(&mut cluster, of_others.clone()), RejectionKind::NotFound);
    let directory = FileRef::Path(ringmaster_domain::terms::PathRef { owner: Some("ada".to_owned()), ..at("/d") });
    let seen = query::retention(&cluster.store, BOB, &directory).expect("no fault").expect("bob may write there");
    assert_eq!((seen.versions_keep, seen.own.versions_keep), (9, Some(9)));
    assert_eq!(
        rejection_kind(&mut cluster, command::SetRetention { directory, ..of_others }),
        RejectionKind::Forbidden
    );
}

/// A deletion fixes `until` for the whole subtree, from the effective retention of the deleted directory.
#[test]
fn deleted_directory_ignores_retention_of_subdirectories() {
    let mut cluster = cluster();
    cluster.write("/d/e/a");
    cluster.write("/t/a");
    cluster.must(set("/d", None, None, Some(365 * DAY)).into());
    cluster.must(set("/d/e", Some(1), None, Some(DAY)).into());
    cluster.must(set("/t", None, None, Some(0)).into());
    let id = retention_of(&cluster, "/d").file_id;
    cluster.delete("/d").expect("ada may");
    cluster.delete("/t").expect("ada may");
    assert_eq!(trash(&cluster), [("/d".to_owned(), 365)], "what is kept for no time is gone at once");
    cluster.assert_consistent();
    reap(&mut cluster);
    assert_eq!(rows(&cluster), 2, "those in the trash keep theirs, and come back with them");
    assert_eq!(query::retentions(&cluster.store, ADA).expect("no fault").expect("an account"), []);
    cluster.must(command::RestoreTrashed { user: ADA, file_id: id, to: None }.into());
    let listed = query::retentions(&cluster.store, ADA).expect("no fault").expect("an account");
    let listed: Vec<_> = listed.iter().map(|stat| (stat.path.to_string(), stat.own.trash_ms)).collect();
    assert_eq!(listed, [("/d".to_owned(), Some(365 * DAY)), ("/d/e".to_owned(), Some(DAY))]);
    cluster.assert_consistent();

    // The retention row is deleted with its directory, either immediately or by the reaper.
    let forever = |path: &str| command::Delete {
        user: ADA,
        file: file(path),
        recursive: true,
        precondition: None,
        lock: None,
        permanently: true,
        break_locks: false,
    };
    cluster.must(forever("/d/e/a").into());
    cluster.must(forever("/d/e").into());
    assert_eq!(rows(&cluster), 1);
    cluster.write("/d/more");
    cluster.must(forever("/d").into());
    assert_eq!(rows(&cluster), 1, "not reaped yet");
    cluster.assert_consistent();
    reap(&mut cluster);
    assert_eq!(rows(&cluster), 0);
    cluster.assert_consistent();
}

#[test]
fn moved_directory_keeps_its_retention_and_moved_file_inherits() {
    let mut cluster = cluster();
    cluster.write("/long/a");
    cluster.write("/plain/b");
    cluster.must(set("/long", None, None, Some(50 * DAY)).into());
    cluster.relocate("/long/a", "/plain/a").expect("the place is free");
    assert_eq!(retention_of(&cluster, "/plain/a").trash_ms, 5 * DAY);
    cluster.relocate("/plain", "/long/plain").expect("the place is free");
    assert_eq!(retention_of(&cluster, "/long/plain/b").trash_ms, 50 * DAY);
    cluster.relocate("/long", "/other").expect("the place is free");
    assert_eq!(retention_of(&cluster, "/other/plain/b").trash_ms, 50 * DAY);
    // A copy is a new file.
    cluster.must(command::CopyFile::new(ADA, file("/other/plain/b"), at("/copy")).into());
    assert_eq!(retention_of(&cluster, "/copy").trash_ms, 5 * DAY);
    cluster.assert_consistent();
}

/// After the limit is lowered, updates drop the surplus versions in bounded steps.
#[test]
fn lower_values_count_from_the_next_update_on() {
    let mut cluster = cluster();
    cluster.write("/d/a");
    cluster.must(set("/d", Some(20), None, None).into());
    for _ in 0..20 {
        update(&mut cluster, "/d/a");
    }
    assert_eq!(old_versions(&cluster, "/d/a").len(), 20);
    cluster.must(set("/d", Some(3), None, None).into());
    assert_eq!(old_versions(&cluster, "/d/a").len(), 20, "nothing goes by itself");
    for left in [13, 6, 3] {
        update(&mut cluster, "/d/a");
        assert_eq!(old_versions(&cluster, "/d/a").len(), left);
        cluster.assert_consistent();
    }
    // If no version is kept, the replaced content frees quota for the new content.
    cluster.must(set("/d", None, Some(0), None).into());
    let used = query::usage(&cluster.store, ADA).expect("no fault").bytes;
    cluster.must(command::SetQuota { user: ADA, max_bytes: Some(used), max_files: None }.into());
    let precheck = query::precheck_update(&cluster.store, ADA, &file("/d/a"), None, None, &[], 10).expect("no fault");
    assert_eq!(precheck.map_err(|rejection| rejection.kind), Ok(10));
    update(&mut cluster, "/d/a");
    cluster.must(set("/d", None, None, None).into());
    let precheck = query::precheck_update(&cluster.store, ADA, &file("/d/a"), None, None, &[], 30).expect("no fault");
    assert_eq!(precheck.map_err(|rejection| rejection.kind), Err(RejectionKind::QuotaExceeded));
    cluster.assert_consistent();
}

/// The long-lived versions are older than many versions that have expired since.
#[test]
fn surplus_versions_are_pruned_across_expired_ones() {
    let mut cluster = cluster();
    cluster.write("/d/a");
    cluster.must(set("/d", Some(1000), Some(3000 * DAY), None).into());
    update(&mut cluster, "/d/a");
    update(&mut cluster, "/d/a");
    cluster.must(set("/d", Some(1000), Some(DAY), None).into());
    for _ in 0..500 {
        update(&mut cluster, "/d/a");
    }
    cluster.now += 2 * DAY;
    while let Outcome::Progress { more: true, .. } = cluster.must(command::Expire { limit: 500 }.into()) {}
    cluster.must(set("/d", Some(1000), Some(3000 * DAY), None).into());
    update(&mut cluster, "/d/a");
    update(&mut cluster, "/d/a");
    let numbers = |cluster: &Cluster| old_versions(cluster, "/d/a").into_iter().map(|old| old.0).collect::<Vec<_>>();
    assert_eq!(numbers(&cluster), [504, 503, 2, 1]);
    cluster.must(set("/d", Some(2), Some(3000 * DAY), None).into());
    update(&mut cluster, "/d/a");
    assert_eq!(numbers(&cluster), [505, 504]);
    update(&mut cluster, "/d/a");
    assert_eq!(numbers(&cluster), [506, 505]);
    cluster.assert_consistent();
}

#[test]
fn absurd_values_are_refused_and_change_nothing() {
    const TEN_YEARS: u64 = 10 * 365 * DAY;
    let mut cluster = cluster();
    cluster.write("/d/a");
    cluster.must(set("/d", Some(1), Some(1), Some(1)).into());
    for wrong in [
        set("/d", Some(100_001), None, None),
        set("/d", Some(u32::MAX), None, None),
        set("/d", None, Some(TEN_YEARS + 1), None),
        set("/d", None, None, Some(u64::MAX)),
        set("/d/a", Some(1), None, None),
    ] {
        let refused = cluster.run(wrong.clone().into()).expect_err("it is refused");
        assert_eq!(refused.kind, RejectionKind::InvalidRequest, "{wrong:?}");
        assert!(!refused.detail.is_empty());
    }
    assert_eq!(rejection_kind(&mut cluster, set("/no", Some(1), None, None)), RejectionKind::NotFound);
    let nobody = command::SetRetention { user: UserId(9), ..set("/d", Some(1), None, None) };
    assert_eq!(rejection_kind(&mut cluster, nobody), RejectionKind::Unauthenticated);
    assert_eq!(retention_of(&cluster, "/d").versions_ms, 1);
    cluster.must(set("/d", Some(100_000), Some(TEN_YEARS), Some(TEN_YEARS)).into());
    update(&mut cluster, "/d/a");
    cluster.delete("/d").expect("ada may");
    assert_eq!(trash(&cluster), [("/d".to_owned(), 3650)]);
    cluster.assert_consistent();
}

#[test]
fn directories_with_retention_are_limited() {
    let mut cluster = cluster();
    for number in 0..101 {
        cluster.mkdir(&format!("/{number:03}"));
    }
    for number in 0..100 {
        cluster.must(set(&format!("/{number:03}"), Some(1), None, None).into());
    }
    let refused = cluster.run(set("/100", Some(1), None, None).into()).expect_err("too many");
    assert_eq!(refused.kind, RejectionKind::QuotaExceeded);
    assert!(refused.detail.contains("retention rules"), "{}", refused.detail);
    // At the limit, existing settings can still be changed, and clearing them frees a slot.
    cluster.must(set("/007", Some(2), None, None).into());
    cluster.must(set("/007", None, None, None).into());
    cluster.must(set("/100", Some(1), None, None).into());
    assert_eq!(query::retentions(&cluster.store, ADA).expect("no fault").expect("an account").len(), 100);

    for user in 3..=12 {
        cluster.signup(&format!("user{user}"));
        let user = UserId(user);
        for number in 0..100 {
            let make = command::Mkdir { user, at: at(&format!("/{number}")), keeps_nothing: false };
            let Outcome::Stat(stat) = cluster.must(make.into()) else { panic!("a directory") };
            let directory = FileRef::Id(stat.file_id);
            let answer = cluster.run(command::SetRetention { user, directory, ..set("/", Some(1), None, None) }.into());
            let room = user.0 < 12;
            assert_eq!(
                answer.map(drop).map_err(|rejection| rejection.kind),
                if room { Ok(()) } else { Err(RejectionKind::QuotaExceeded) }
            );
        }
    }
    assert_eq!(rows(&cluster), 1000);
    cluster.assert_consistent();
}

/// Tests only `check`. The `faults` tests cover invalid rows in a restore.
#[test]
fn check_detects_retention_without_a_directory() {
    use ringmaster_domain::{Store as _, check};
    let mut cluster = cluster();
    let id = cluster.write("/a").file_id;
    cluster.mkdir("/d");
    cluster.must(set("/d", Some(1), None, None).into());
    let (_, value) = cluster.store.scan(Table::Retention, &[], None, 1).expect("no fault").remove(0);
    for id in [id, FileId(99)] {
        let mut store = cluster.store.clone();
        store.put(Table::Retention, &id.0.to_be_bytes(), &value).expect("no fault");
        let broken = check(&store).expect("no fault");
        assert_eq!(broken.iter().map(|found| found.invariant).collect::<Vec<_>>(), ["retention_is_of_directories"]);
    }
}
