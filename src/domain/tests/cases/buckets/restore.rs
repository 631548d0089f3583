//! A restore brings back settings, names, delete markers and object locks.

use ringmaster_domain::attributes::RetainUntil;
use ringmaster_domain::rows::{AccessKeyRow, Lifecycle, LifecycleCursor, LifecycleRule, VersionId};
use ringmaster_domain::terms::{Etag, ReplaceConditions, RestoredRow};
use ringmaster_domain::{Sha256, Store, WallTime, check, safe_mode};
use ringmaster_types::record::Record as _;

use super::*;
use crate::cases::backup::{new_cluster, new_content_for, put, restore, rows_of, seal};

const BACKUP: Sha256 = Sha256([5; 32]);
const YEAR: u64 = 365 * 24 * 60 * 60 * 1000;

fn write(cluster: &mut Cluster, path: &str, attributes: VersionAttributes) -> VersionId {
    let content = NewContent { attributes: attributes.kept(), ..cluster.content() };
    let write =
        command::Write { replace: Some(ReplaceConditions::default()), ..command::Write::new(ADA, at(path), content) };
    cluster.must(write.into());
    let stat = query::stat(&cluster.store, ADA, &file(path)).expect("no fault").expect("it was written");
    VersionId::Of(Etag { file_id: stat.file_id, version: stat.content.expect("it is a file").version })
}

fn delete_object(path: &str, version: Option<VersionId>) -> Command {
    command::DeleteObject {
        user: ADA,
        at: at(path),
        version,
        precondition: None,
        bypass_governance: true,
        without_marker: false,
        origin: None,
    }
    .into()
}

fn retained(date: u64) -> VersionAttributes {
    VersionAttributes {
        retain_until: Some(RetainUntil::new(ObjectLockMode::Compliance, WallTime(date))),
        ..VersionAttributes::default()
    }
}

/// A new cluster that has all contents of `old`, and the rows that it still needs.
fn begin(old: &Cluster, now: u64) -> (Cluster, Vec<RestoredRow>) {
    let mut new = new_cluster();
    new.raise_to_second_schema();
    new.now = now;
    let (rows, contents) = rows_of(&old.store);
    for row in &contents {
        let content = new_content_for(&mut new, &row.1);
        new.must(put(BACKUP, row, content));
    }
    (new, rows)
}

fn restored(old: &Cluster, now: u64) -> Cluster {
    let (mut new, rows) = begin(old, now);
    new.must(restore(BACKUP, rows.clone(), old));
    new.must(restore(BACKUP, rows, old));
    new.must(seal(BACKUP, old));
    new.assert_consistent();
    new
}

fn with_settings() -> Cluster {
    let mut old = cluster();
    old.must(create(BOB, "site", vec![public(BOB), cors("*", "GET"), tags(0..3)]));
    old.must(attach(CYD, "site", true));
    old.must(create(CYD, "gone", vec![public(CYD), BucketChange::Acl { to: None }, BucketChange::Unpublish]));
    let block = PublicAccessBlock { block_public_policy: true, ..Default::default() };
    old.must(command::SetPublicAccessBlock { user: ADA, block }.into());
    old
}

#[test]
fn settings_names_and_reservations_are_restored() {
    let old = with_settings();
    let new = restored(&old, 7);
    for table in [Table::BucketDocuments, Table::BucketNames] {
        let all = |cluster: &Cluster| cluster.store.scan(table, &[], None, usize::MAX).expect("no fault");
        assert_eq!(all(&new), all(&old), "{table:?}");
    }
    let mut expected = resolve(&old, Some(CYD), "site").expect("it is attached");
    expected.settings.revision = 7;
    assert_eq!(resolve(&new, Some(CYD), "site"), Some(expected));
}

#[test]
fn restored_lifecycle_rules_wait_in_safe_mode() {
    let mut old = with_settings();
    let is_safe = |new: Cluster| !safe_mode::causes(&new.store).expect("no fault").is_empty();
    assert!(!is_safe(restored(&old, 0)));
    let rule = LifecycleRule { enabled: true, expire_days: Some(30), ..LifecycleRule::default() };
    old.must(set(
        BOB,
        "site",
        BucketChange::Lifecycle { to: Some(Lifecycle { rules: vec![rule], ..Default::default() }.with_ids()) },
    ));
    assert!(is_safe(restored(&old, YEAR)));
}

#[test]
fn a_restore_that_lacks_any_row_of_a_bucket_is_not_sealed() {
    let old = with_settings();
    let (_, rows) = begin(&old, 0);
    let is_of_buckets = |row: &RestoredRow| row.table.name().starts_with("bucket") || row.key == b"public_access_block";
    for lost in rows.iter().filter(|row| is_of_buckets(row)) {
        let (mut new, mut rows) = begin(&old, 0);
        rows.retain(|row| row != lost);
        // Without a bucket's row, its documents are refused already.
        let _ = new.run(restore(BACKUP, rows, &old));
        assert_eq!(refused(&mut new, seal(BACKUP, &old)), RejectionKind::InvalidRequest, "{lost:?}");
    }
}

#[test]
fn a_cluster_of_the_first_schema_refuses_rows_of_the_second() {
    let old = with_settings();
    let rows = rows_of(&old.store).0;
    let refusal = new_cluster().run(restore(BACKUP, rows, &old)).expect_err("it is refused");
    assert!(refusal.detail.contains("upgrade"), "{refusal:?}");
}

#[test]
fn locked_versions_stay_locked_and_markers_stay_markers() {
    let mut old = cluster();
    old.now = 5 * YEAR;
    old.must(create(ADA, "vault", vec![ENABLE, LOCK]));
    let hidden = write(&mut old, "vault/deep/a", retained(35 * YEAR));
    old.must(delete_object("vault/deep/a", None));
    let held = write(&mut old, "vault/b", VersionAttributes { legal_hold: Some(true), ..VersionAttributes::default() });
    let free = write(&mut old, "vault/b", VersionAttributes::default());
    let current = write(&mut old, "vault/b", retained(35 * YEAR));

    // A year has passed by the wall clock, and cluster time has stood still meanwhile.
    let mut new = restored(&old, 6 * YEAR);
    assert!(query::stat(&new.store, ADA, &file("vault/deep/a")).expect("no fault").is_err(), "the marker hides it");
    let locked = [("vault/deep/a", hidden), ("vault/b", current)];
    // The deadline in cluster time has a tolerance of one second.
    for now in [6 * YEAR, 20 * YEAR, 36 * YEAR - 1001] {
        new.now = now;
        new.must(command::Expire { limit: 250 }.into());
        for (path, version) in locked {
            assert_eq!(refused(&mut new, delete_object(path, Some(version))), RejectionKind::Forbidden, "{path} {now}");
        }
    }
    assert_eq!(rows_of(&new.store).1.len(), 4, "no version has expired");
    new.now = 36 * YEAR + 1;
    for (path, version) in locked.into_iter().chain([("vault/b", free)]) {
        new.must(delete_object(path, Some(version)));
    }
    assert_eq!(refused(&mut new, delete_object("vault/b", Some(held))), RejectionKind::Forbidden);
    new.assert_consistent();
}

#[test]
fn check_finds_a_missing_row_from_either_side() {
    let old = with_settings();
    for (table, invariant) in [
        (Table::Buckets, "bucket_documents_match_their_buckets"),
        (Table::Buckets, "bucket_names_lead_to_their_buckets"),
        (Table::BucketDocuments, "buckets_have_their_documents"),
        (Table::BucketNames, "buckets_have_their_names"),
        (Table::BucketNames, "bucket_names_are_counted"),
    ] {
        let mut store = old.store.clone();
        for (key, _) in old.store.scan(table, &[], None, usize::MAX).expect("no fault") {
            store.delete(table, &key).expect("no fault");
        }
        assert!(check(&store).expect("no fault").iter().any(|found| found.invariant == invariant), "{invariant}");
    }
}

#[test]
fn check_finds_a_stray_lifecycle_cursor_and_an_invalid_key() {
    let mut old = with_settings();
    make_key(&mut old, BOB, 1, None, true);
    let (key, value) = old.store.scan(Table::AccessKeys, &[], None, 1).expect("no fault").remove(0);
    let row = AccessKeyRow::from_bytes(&value).expect("it is a key");
    let imported = AccessKeyRow { imported_id: Some("other".to_owned()), ..row.clone() };
    let read_only = AccessKeyRow { permission: Permission::Read, ..row };
    let cursor = [&b"lifecycle.cursor."[..], &7_u64.to_be_bytes()].concat();
    for (table, key, value, invariant) in [
        (Table::Meta, &cursor, LifecycleCursor::default().to_bytes(), "lifecycle_cursors_have_their_rules"),
        (Table::AccessKeys, &key, imported.to_bytes(), "imported_keys_are_stored_under_their_ids"),
        (Table::AccessKeys, &key, read_only.to_bytes(), "only_write_keys_have_the_manage_right"),
    ] {
        let mut store = old.store.clone();
        store.put(table, key, &value).expect("no fault");
        assert!(check(&store).expect("no fault").iter().any(|found| found.invariant == invariant), "{invariant}");
    }
}
