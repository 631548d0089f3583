//! Versions, quota, limits and cost of patches and drafts.

use ringmaster_domain::posix::DRAFT_MS;
use ringmaster_domain::rows::{DefaultLock, ObjectLockMode, ObjectLockSettings};
use ringmaster_domain::terms::{ReplaceConditions, UploadPurpose};
use ringmaster_domain::{ReadStore, Sha256, Version};

use super::*;
use crate::cases::{backup, uploads};

fn write(cluster: &mut Cluster, writer: u64, offset: u64, length: u64) -> Result<(), RejectionKind> {
    let patch = command::Patch { writer, ..patch("/b/f", cluster.overwrite(offset, length)) };
    cluster.run(patch.into()).map(drop).map_err(|refused| refused.kind)
}

#[test]
fn one_version_remains_per_writer_unless_it_is_locked() {
    let default = Some(DefaultLock { mode: ObjectLockMode::Compliance, days: 1, years: 0 });
    let locked = BucketChange::ObjectLock(ObjectLockSettings { default });
    for (settings, sizes) in [(vec![ENABLED], vec![13, 12, 10]), (vec![ENABLED, locked], vec![13, 12, 11, 10])] {
        let mut cluster = with_bucket(ADA, settings);
        cluster.put_object("/b/f", 10);
        for (writer, offset) in [(1, 10), (1, 11), (2, 12)] {
            assert_eq!(write(&mut cluster, writer, offset, 1), Ok(()));
        }
        assert_eq!(cluster.sizes_of("f").into_iter().flatten().collect::<Vec<_>>(), sizes);
        assert_eq!(cluster.usage_of(ADA).0, 13);
        cluster.assert_consistent();
    }
}

#[test]
fn history_that_a_move_leaves_in_the_trash_is_charged_in_full() {
    let mut cluster = with_file();
    cluster.put_object("/b/g", 0);
    assert_eq!(write(&mut cluster, 0, 0, 1), Ok(()));
    let replace = Some(ReplaceConditions::default());
    cluster.step(command::Move { replace, as_version: true, ..command::Move::new(ADA, file("/b/f"), at("/b/g")) });
    assert_eq!(cluster.usage_of(ADA).0, 200);
}

#[test]
fn the_quota_limits_patches_and_drafts() {
    let mut cluster = with_file();
    cluster.step(command::SetQuota { user: ADA, max_bytes: Some(120), max_files: None });
    assert_eq!(write(&mut cluster, 0, 0, 10), Ok(()));
    assert_eq!(write(&mut cluster, 0, 0, 11), Err(RejectionKind::QuotaExceeded));
    assert_eq!(write(&mut cluster, 0, 110, 1), Err(RejectionKind::QuotaExceeded));
    let [first, second] = [(); 2].map(|()| {
        let draft = cluster.handle(open_draft("/b/f", false));
        command::PatchDraft { user: ADA, draft, edit: cluster.overwrite(100, 6) }
    });
    cluster.step(first);
    assert_eq!(cluster.refusal_of(second), RejectionKind::QuotaExceeded);
}

fn truncation(path: &str, size: u64) -> command::Patch {
    patch(path, ContentEdit { truncate: Some(size), ..no_edit() })
}

#[test]
fn data_that_truncated_files_keep_is_limited_until_it_is_deleted() {
    let mut cluster = with_bucket(ADA, vec![SUSPENDED]);
    cluster.step(command::SetQuota { user: ADA, max_bytes: Some(11 << 30), max_files: None });
    // The limit is 108 GiB.
    for path in (0..10).map(|number| format!("/b/{number}")) {
        cluster.put_object(&path, 10 << 30);
        cluster.step(truncation(&path, 1));
    }
    assert_eq!(cluster.usage_of(ADA).0, 10);
    cluster.put_object("/b/f", 10 << 30);
    let cut = truncation("/b/f", 1);
    let draft = cluster.handle(open_draft("/b/f", false));
    let cut_draft = command::PatchDraft { user: ADA, draft, edit: cut.edit.clone() };
    assert_eq!([cluster.refusal_of(cut.clone()), cluster.refusal_of(cut_draft)], [RejectionKind::QuotaExceeded; 2]);
    cluster.step(truncation("/b/0", 0));
    cluster.pass_time(DAY);
    cluster.step(cut);

    cluster.step(command::SetQuota { user: ADA, max_bytes: Some(100), max_files: None });
    assert_eq!(write(&mut cluster, 0, 1, 1), Err(RejectionKind::QuotaExceeded));
    cluster.step(truncation("/b/1", 0));
    cluster.step(command::SetQuota { user: ADA, max_bytes: Some(0), max_files: None });
    assert_eq!(write(&mut cluster, 0, 1, 1), Ok(()));
    cluster.assert_consistent();
}

#[test]
fn a_source_stops_counting_when_its_last_slice_is_gone() {
    let mut cluster = with_file();
    let source = cluster.current_content("/b/f").expect("a file").content_id;
    let is_counted = |cluster: &Cluster| {
        query::content(&cluster.store, source).expect("no fault").expect("the file keeps it").counted.is_some()
    };
    let (draft, edit) = (cluster.handle(open_draft("/b/f", false)), cluster.overwrite(10, 1));
    cluster.step(command::PatchDraft { user: ADA, draft, edit });
    assert!(is_counted(&cluster));
    cluster.step(command::CloseDraft { user: ADA, draft });
    cluster.pass_time(DAY);
    assert!(!is_counted(&cluster));
}

#[test]
fn counted_rows_are_not_restored_under_the_first_schema() {
    let (mut old, mut new, backup) = (with_file(), backup::new_cluster(), Sha256([5; 32]));
    let content_id = old.current_content("/b/f").expect("a file").content_id;
    assert_eq!(write(&mut old, 0, 10, 1), Ok(()));
    let usage = backup::rows_of(&old.store).0.into_iter().filter(|row| row.table == Table::Usage).collect();
    let row = old.store.get(Table::Contents, &content_id.0.to_be_bytes()).expect("no fault").expect("a row");
    let commands: [Command; 3] = [
        backup::restore(backup, usage, &old),
        uploads::begin(content_id, UploadPurpose::Restore { backup, row: row.clone() }).into(),
        command::RestoreContent { backup, content_id, row, content: new.content() }.into(),
    ];
    for command in commands {
        let detail = new.run(command).expect_err("it is refused").detail;
        assert!(detail.contains("newer release"), "{detail}");
    }
}

#[test]
fn copies_that_compaction_leaves_in_old_versions_are_limited() {
    let mut cluster = with_bucket(ADA, vec![ENABLED]);
    cluster.step(command::SetQuota { user: ADA, max_bytes: Some(65 << 20), max_files: None });
    cluster.put_object("/b/f", 64 << 20);
    let refused = (0..1100).find(|_| {
        let compaction = cluster.compaction("/b/f", &(0..64 << 20));
        cluster.must(compaction.into());
        write(&mut cluster, 0, 64 << 20, 1) == Err(RejectionKind::QuotaExceeded)
    });
    assert_eq!(refused, Some(1024 + 4));
    cluster.assert_consistent();
}

#[test]
fn invalid_and_stale_patches_change_nothing() {
    let mut cluster = with_file();
    cluster.put_object("/b/f", 100);
    let before = cluster.store.clone();
    for (edit, kind) in [
        (cluster.overwrite(1 << 40, 1), RejectionKind::TooLarge),
        (cluster.overwrite(u64::MAX, 2), RejectionKind::TooLarge),
        (cluster.overwrite(0, 0), RejectionKind::InvalidRequest),
        (cluster.overwrite(0, 65 << 20), RejectionKind::InvalidRequest),
        (ContentEdit { append: 1, ..cluster.overwrite(0, 1) }, RejectionKind::InvalidRequest),
        (
            ContentEdit { holes: vec![ByteRange { offset: 0, length: 1 }; 17], ..no_edit() },
            RejectionKind::InvalidRequest,
        ),
    ] {
        assert_eq!(cluster.refusal_of(patch("/b/f", edit)), kind);
    }
    let stale = command::Patch { origin: Some(Version(1)), ..patch("/b/f", no_edit()) };
    assert_eq!(cluster.refusal_of(stale), RejectionKind::VersionConflict);
    assert!(cluster.store == before);
}

#[test]
fn compaction_keeps_the_etag_and_yields_to_overlapping_patches() {
    let mut cluster = with_file();
    assert_eq!(write(&mut cluster, 0, 10, 1), Ok(()));
    let [apart, overlapping] = [0..50, 50..100].map(|range| cluster.compaction("/b/f", &range));
    assert_eq!(write(&mut cluster, 0, 60, 1), Ok(()));
    let tag = |cluster: &Cluster| cluster.current_content("/b/f")?.attributes?.md5;
    let before = tag(&cluster).expect("the tag is stored");
    cluster.step(apart.clone());
    assert_eq!([apart, overlapping].map(|stale| cluster.refusal_of(stale)), [RejectionKind::StaleState; 2]);
    assert_eq!(tag(&cluster), Some(before));
    assert!(query::file_extents(&cluster.store, ADA, &file("/b/f"), None, 5).expect("no fault").is_err());
    assert_eq!(write(&mut cluster, 0, 60, 1), Ok(()));
    assert_ne!(tag(&cluster), Some(before));
}

#[test]
fn a_draft_is_private_and_outlives_its_file_until_it_expires() {
    let mut cluster = with_file();
    let (draft, key) = (cluster.handle(open_draft("/b/f", false)), cluster.bucket_key(1, None, false));
    assert_eq!(cluster.refused_by(key, command::CloseDraft { user: ADA, draft }), RejectionKind::NotFound);
    assert_eq!(cluster.refusal_of(command::CloseDraft { user: BOB, draft }), RejectionKind::NotFound);
    cluster.step(delete("/b/f", true));
    for _ in 0..2 {
        cluster.pass_time(DRAFT_MS - 1);
        assert_eq!(
            cluster.step(command::PatchDraft { user: ADA, draft, edit: no_edit() }),
            Outcome::Handle { id: draft, size: 100 }
        );
    }
    cluster.pass_time(DRAFT_MS);
    assert_eq!(cluster.number_of_rows(Table::Contents), 0);
}

#[test]
fn a_pin_keeps_the_tree_of_a_deleted_file() {
    let mut cluster = with_file();
    (0..30).for_each(|offset| assert_eq!(write(&mut cluster, 1, offset, 1), Ok(())));
    let content_id = cluster.current_content("/b/f").expect("a file").content_id;
    cluster.step(delete("/b/f", true));
    for _ in 0..10 {
        cluster.step(command::PinContent { user: ADA, content_id, ttl_ms: 600_000 });
        cluster.pass_time(500_000);
    }
    assert_eq!(cluster.slices(content_id, &(0..100)).len(), 31);
    cluster.pass_time(DAY);
    assert_eq!(cluster.number_of_rows(Table::Contents), 0);
}

#[test]
fn a_restored_node_must_follow_its_sources() {
    let (mut old, mut new) = (with_file(), backup::new_cluster());
    assert_eq!(write(&mut old, 0, 10, 1), Ok(()));
    new.raise_to_second_schema();
    let node = backup::rows_of(&old.store).0.remove(0);
    assert_eq!(node.table, Table::Contents);
    assert_eq!(new.refusal_of(backup::restore(Sha256([5; 32]), vec![node], &old)), RejectionKind::InvalidRequest);
}

#[test]
fn rows_per_patch_stay_within_twice_those_of_the_first_thousand() {
    for appends in [true, false] {
        let (mut cluster, mut random, mut rows) = (with_file(), Random(1), Vec::new());
        cluster.put_object("/b/f", if appends { 0 } else { 10 << 30 });
        for number in 0..8000 {
            let block = if appends { number } else { random.below(10 << 18) };
            assert_eq!(write(&mut cluster, 1, block << 12, 4096), Ok(()));
            assert!(
                cluster.touched <= 100 && cluster.reads <= 150,
                "{} rows, {} reads",
                cluster.touched,
                cluster.reads
            );
            rows.push(cluster.touched);
        }
        let [first, last] = [&rows[..1000], &rows[7000..]].map(|rows| rows.iter().sum::<usize>());
        assert!(last < 2 * first, "{first} rows at first, {last} at last");
        cluster.must(patch("/b/f", ContentEdit { truncate: Some(5000), ..no_edit() }).into());
        assert!(cluster.touched + cluster.reads <= 100, "a truncation does not visit the slices that it drops");
    }
}

#[test]
fn compaction_waits_for_a_zone_that_is_down_from_schema_3_on() {
    use ringmaster_domain::{Epoch, Schema};
    for (schema, is_compacted) in [(Schema::SECOND, true), (Schema::THIRD, false)] {
        let mut cluster = with_file();
        cluster.step(command::RaiseSchema { to: command::TargetSchema(schema) });
        assert_eq!(write(&mut cluster, 0, 0, 1), Ok(()));
        let compaction = cluster.compaction("/b/f", &(0..100));
        crate::cases::machines::join(&mut cluster, "far/away");
        let server_id = query::servers(&cluster.store).expect("no fault").last().expect("it has joined").server_id;
        cluster.step(command::ServerDown { server_id, epoch: Epoch(1), incarnation: None });
        assert_eq!(cluster.run(compaction.into()).is_ok(), is_compacted);
    }
}
