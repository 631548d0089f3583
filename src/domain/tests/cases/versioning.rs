//! Versioned buckets: the cases that `versioning_model` does not cover.

use ringmaster_domain::attributes::{NamedText, Tags, VersionAttributes};
use ringmaster_domain::rows::{Acl, BucketChange, Lifecycle, LifecycleRule, VersionId};
use ringmaster_domain::terms::VersionChange;
use ringmaster_domain::terms::{FileRef, LockProof, NewLock, Precondition};
use ringmaster_domain::{Outcome, Permission, Proposal, RejectionKind, Schema, Sha256, Table, admit, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};
use crate::cases::versioned::{DAY, ENABLED, SUSPENDED, delete, delete_object, of, with_bucket};

fn versioned() -> Cluster {
    with_bucket(ADA, vec![ENABLED])
}

fn set(path: &str, version: Option<VersionId>, change: VersionChange) -> command::SetVersion {
    command::SetVersion { user: ADA, at: at(path), folder: false, version, change }
}

#[test]
fn retention_limits_and_earlier_timers_do_not_apply() {
    let mut cluster = with_bucket(ADA, Vec::new());
    cluster.put_object("/b/k", 1);
    cluster.put_object("/b/k", 2);
    cluster.configure(ENABLED).expect("ada owns it");
    for size in 3..=12 {
        cluster.put_object("/b/k", size);
    }
    cluster.pass_time(400 * DAY);
    assert_eq!(cluster.sizes_of("k"), (1..=12).rev().map(Some).collect::<Vec<_>>());
    let null = cluster.version_of("/b/k", Some(VersionId::Null)).and_then(|found| found.stat.content);
    assert_eq!(null.map(|content| content.size), Some(2), "the version that was current is the null version");
}

#[test]
fn a_delete_marker_ends_shares_locks_and_bound_keys() {
    let mut cluster = versioned();
    cluster.put_object("/b/d/k", 1);
    let id = cluster.version_of("/b/d/k", None).expect("it exists").stat.file_id;
    cluster.share("/b/d/k", "bob");
    let (on_file, on_directory) =
        (cluster.bucket_key(1, Some("/b/d/k"), false), cluster.bucket_key(2, Some("/b/d"), false));
    cluster.step(command::Lock { user: ADA, file: file("/b/d/k"), lock: NewLock::plain(60_000, Sha256([4; 32])) });
    cluster.step(delete("/b/d", false));
    assert!(query::stat(&cluster.store, ADA, &FileRef::Id(id)).expect("no fault").is_err());
    assert_eq!([Table::Trash, Table::Grants, Table::Locks].map(|table| cluster.number_of_rows(table)), [0; 3]);

    cluster.put_object("/b/d/k", 2);
    assert_eq!(cluster.version_of("/b/d/k", None).expect("it is revived").stat.file_id, id);
    assert_eq!(cluster.sizes_of("d/k"), [Some(2), None, Some(1)]);
    for key in [on_file, on_directory] {
        let write = cluster.object("/b/d/k", 3, VersionAttributes::default());
        assert_eq!(cluster.refused_by(key, write), RejectionKind::NotFound);
    }
    let renewed = cluster.bucket_key(3, Some("/b/d"), false);
    let write = cluster.object("/b/d/k", 3, VersionAttributes::default());
    cluster.run_with_key(renewed, write).expect("a new key works");
}

#[test]
fn only_the_owner_with_manage_destroys_history() {
    let mut cluster = versioned();
    let id = cluster.put_object("/b/k", 1);
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    cluster.step(command::Share { user: ADA, file: file("/b"), with: "bob".to_owned(), permission: Permission::Write });

    assert_eq!(cluster.refused_by(plain, delete_object("/b/k", Some(id))), RejectionKind::Forbidden);
    assert_eq!(cluster.refused_by(plain, delete("/b", false)), RejectionKind::Forbidden);
    let by_bob = command::DeleteObject { user: BOB, at: of("ada", "/b/k"), ..delete_object("/b/k", Some(id)) };
    assert_eq!(cluster.refusal_of(by_bob), RejectionKind::Forbidden);
    let by_bob = command::Delete { user: BOB, file: FileRef::Path(of("ada", "/b/k")), ..delete("/b/k", true) };
    assert_eq!(cluster.refusal_of(by_bob), RejectionKind::Forbidden);

    cluster.run_with_key(plain, delete_object("/b/k", None)).expect("any write key adds a marker");
    cluster.run_with_key(manage, delete_object("/b/k", Some(id))).expect("the key has the right");
    assert_eq!(cluster.sizes_of("k"), [None]);

    let mut empty = versioned();
    let plain = empty.bucket_key(1, None, false);
    assert_eq!(empty.refused_by(plain, delete("/b", false)), RejectionKind::Forbidden);
}

#[test]
fn without_versioning_an_acl_ends_with_an_overwrite_or_a_move_to_another_bucket() {
    let mut cluster = with_bucket(ADA, Vec::new());
    let has_acl = |cluster: &Cluster, bucket, key, id| {
        let bucket_id = query::stat(&cluster.store, ADA, &file(bucket)).expect("no fault").expect("it exists").file_id;
        let content = cluster.version_of(&format!("{bucket}/{key}"), id).and_then(|found| found.stat.content);
        content.expect("it exists").attributes.is_some_and(|attributes| attributes.acl_in(bucket_id).is_some())
    };
    for path in ["/b/d/k", "/b/replaced"] {
        let write =
            cluster.object(path, 1, VersionAttributes { acl: Some(Acl::private(BOB)), ..VersionAttributes::default() });
        cluster.step(write);
    }
    cluster.relocate("/b/d", "/b/e").expect("the name is free");
    assert!(has_acl(&cluster, "/b", "e/k", None));
    cluster.relocate("/b/e", "/other/e").expect("the name is free");
    assert!(!has_acl(&cluster, "/other", "e/k", None));

    cluster.put_object("/b/replaced", 2);
    cluster.configure(ENABLED).expect("ada owns it");
    assert!(!has_acl(&cluster, "/b", "replaced", Some(cluster.all_versions("/b")[1].1)));
}

#[test]
fn exposing_old_versions_to_a_lifecycle_rule_needs_manage() {
    let mut cluster = versioned();
    let (old, current) = (cluster.put_object("/b/d/k", 1), cluster.put_object("/b/d/k", 2));
    let prefix = Some("tmp/".to_owned());
    let rule = LifecycleRule { enabled: true, prefix, noncurrent_days: Some(1), ..Default::default() };
    let to = Some(Lifecycle { rules: vec![rule], ..Default::default() }.with_ids());
    cluster.configure(BucketChange::Lifecycle { to }).expect("the rule is valid");
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    let tag = |id| set("/b/d/k", Some(id), VersionChange::Tags(Tags(Vec::new())));
    cluster.run_with_key(plain, tag(current)).expect("any write key tags the current version");
    assert_eq!(cluster.refused_by(plain, tag(old)), RejectionKind::Forbidden);
    let rename = command::Move::new(ADA, file("/b/d"), at("/b/tmp/d"));
    assert_eq!(cluster.refused_by(plain, rename.clone()), RejectionKind::Forbidden);
    cluster.run_with_key(manage, rename).expect("the key has the right");
}

#[test]
fn full_disks_admit_only_deletes_that_add_no_marker() {
    let mut cluster = versioned();
    let id = cluster.put_object("/b/live", 1);
    cluster.put_marker("/b/deleted");
    cluster.write("/plain/k");
    let is_admitted = |delete: command::DeleteObject| {
        let proposal = Proposal::new(delete.into());
        admit(&proposal.encode(), Schema::SECOND).expect("it is a proposal").frees_room
    };
    let unmarked = |path| command::DeleteObject { without_marker: true, ..delete_object(path, None) };
    assert!(!is_admitted(delete_object("/b/live", None)));
    assert!(is_admitted(delete_object("/b/live", Some(id))) && is_admitted(unmarked("/b/live")));
    for path in ["/b/live", "/b/deleted", "/b/absent"] {
        assert_eq!(cluster.refusal_of(unmarked(path)), RejectionKind::StorageFull, "{path}");
    }
    cluster.step(unmarked("/plain/k"));
    assert!(!cluster.is_live("/plain/k"));
}

#[test]
fn a_version_id_of_another_key_changes_nothing() {
    let mut cluster = versioned();
    let (own, other) = (cluster.put_object("/b/k", 1), cluster.put_object("/b/other", 2));
    let before = cluster.all_versions("/b");
    assert_eq!(cluster.step(delete_object("/b/k", Some(other))), Outcome::Version { id: Some(other), marker: false });
    let tags = VersionChange::Tags(Tags(Vec::new()));
    assert_eq!(cluster.refusal_of(set("/b/k", Some(other), tags)), RejectionKind::NotFound);
    let copy = command::CopyFile { version: Some(other), ..command::CopyFile::new(ADA, file("/b/k"), at("/b/c")) };
    assert_eq!(cluster.refusal_of(copy), RejectionKind::NotFound);
    let VersionId::Of(etag) = other else { panic!("versioning is enabled") };
    let precondition = Some(Precondition { exists: false, one_of: vec![etag] });
    let conditional = command::DeleteObject { precondition, ..delete_object("/b/k", Some(own)) };
    assert_eq!(cluster.refusal_of(conditional), RejectionKind::VersionConflict);
    assert_eq!(cluster.all_versions("/b"), before);
}

#[test]
fn settings_belong_to_one_version_and_a_copy_inherits_no_acl() {
    let mut cluster = versioned();
    let write =
        cluster.object("/b/k", 1, VersionAttributes { acl: Some(Acl::private(BOB)), ..VersionAttributes::default() });
    cluster.step(write);
    let old = cluster.version_of("/b/k", None).expect("it exists").id;
    let marker = cluster.put_marker("/b/k");
    let tags = vec![NamedText { name: "a".to_owned(), value: "b".to_owned() }];
    let tag = |version| set("/b/k", version, VersionChange::Tags(Tags(tags.clone())));
    assert_eq!(cluster.refusal_of(tag(None)), RejectionKind::NotFound);
    assert_eq!(cluster.refusal_of(tag(Some(marker))), RejectionKind::InvalidRequest);
    cluster.step(tag(Some(old)));
    let takeover = set("/b/k", Some(old), VersionChange::Acl { acl: None });
    assert_eq!(cluster.refusal_of(takeover), RejectionKind::VersionConflict, "the object's owner stays");

    let copy = |version| command::CopyFile { version, ..command::CopyFile::new(ADA, file("/b/k"), at("/b/c")) };
    assert_eq!(cluster.refusal_of(copy(None)), RejectionKind::NotFound);
    assert_eq!(cluster.refusal_of(copy(Some(marker))), RejectionKind::InvalidRequest);
    cluster.step(copy(Some(old)));
    let copied = cluster.version_of("/b/c", None).and_then(|found| found.stat.content?.attributes);
    assert_eq!(copied, VersionAttributes { tags, versioned: true, ..VersionAttributes::default() }.kept());
}

#[test]
fn a_recursive_delete_marks_a_large_tree_in_bounded_steps() {
    for setting in [ENABLED, SUSPENDED] {
        let mut cluster = with_bucket(ADA, vec![setting]);
        for number in 0..300 {
            cluster.write(&format!("/b/d/{}/{number}", number % 3));
        }
        cluster.mkdir("/b/d/empty");
        let mac_hash = Sha256([4; 32]);
        let lock = command::Lock { user: ADA, file: file("/b/d"), lock: NewLock::plain(60_000, mac_hash) };
        let Outcome::Locked { fence, .. } = cluster.step(lock) else { panic!("not locked") };
        let lock = Some(LockProof { fence, mac_hash });
        assert!(cluster.repeat_until_done(command::Delete { lock, ..delete("/b/d", false) }) > 2);
        assert!(!cluster.is_live("/b/d"));
        assert_eq!(cluster.all_versions("/b").iter().filter(|version| version.2.is_none()).count(), 300);
        assert_eq!(cluster.number_of_rows(Table::Trash), 0);
        cluster.mkdir("/b/d");
        cluster.assert_consistent();
    }
}

#[test]
fn a_file_with_many_shares_is_marked_in_steps() {
    let mut cluster = versioned();
    cluster.put_object("/b/k", 1);
    for number in 0..101 {
        cluster.signup(&format!("user{number}"));
        cluster.share("/b/k", &format!("user{number}"));
    }
    assert_eq!(cluster.refusal_of(delete_object("/b/k", None)), RejectionKind::InvalidRequest);
    assert_eq!(cluster.repeat_until_done(delete("/b/k", false)), 2);
    assert_eq!(cluster.sizes_of("k"), [None, Some(1)]);
}

#[test]
fn a_bucket_with_history_is_not_empty_and_the_reaper_removes_all_of_it() {
    let mut cluster = versioned();
    let entries = cluster.number_of_rows(Table::Entries);
    for path in ["/b/a", "/b/a/x/y", "/b/a.txt"] {
        for size in 1..=12 {
            cluster.put_object(path, size);
        }
        cluster.put_marker(path);
    }
    let only_the_bucket = command::Delete { recursive: false, ..delete("/b", false) };
    assert_eq!(cluster.refusal_of(only_the_bucket), RejectionKind::NotEmpty);

    let (id, before) =
        (cluster.version_of("/b/a", None).expect("it has a marker").stat.file_id, cluster.all_versions("/b"));
    cluster.step(delete("/b", false));
    let trash = query::trash(&cluster.store, ADA, None, 10).expect("no fault").expect("it is ada's");
    let restore = |to| command::RestoreTrashed { user: ADA, file_id: trash.entries[0].file_id, to };
    assert_eq!(cluster.refusal_of(restore(Some(at("/nested/b").path))), RejectionKind::InvalidRequest);
    cluster.step(restore(None));
    assert_eq!(cluster.all_versions("/b"), before);
    assert_eq!(cluster.version_of("/b/a", None).map(|found| found.stat.file_id), Some(id));

    cluster.put_object("/b/a/live", 1);
    cluster.step(delete("/b", true));
    cluster.pass_time(0);
    assert_eq!(cluster.number_of_rows(Table::Entries), entries - 1);
    let tables = [Table::DeletedNames, Table::Versions, Table::Contents, Table::Buckets];
    assert_eq!(tables.map(|table| cluster.number_of_rows(table)), [0; 4]);
}

#[test]
fn directories_move_only_within_their_bucket_and_to_free_names() {
    let mut cluster = versioned();
    for path in ["/b/d/live", "/b/d/gone", "/b/old/k", "/plain/d/k"] {
        cluster.put_object(path, 1);
    }
    cluster.put_marker("/b/d/gone");
    cluster.put_marker("/b/old/k");
    for (from, to, kind) in [
        ("/b/d", "/plain/e", RejectionKind::InvalidRequest),
        ("/plain/d", "/b/e", RejectionKind::InvalidRequest),
        ("/b", "/plain/b", RejectionKind::InvalidRequest),
        ("/b/d", "/b/old", RejectionKind::AlreadyExists),
    ] {
        assert_eq!(cluster.relocate(from, to).map_err(|refusal| refusal.kind), Err(kind), "{from} to {to}");
    }
    cluster.relocate("/b/d", "/b/old/d").expect("the name is free");
    assert_eq!(cluster.sizes_of("old/d/gone"), [None, Some(1)]);
    cluster.assert_consistent();
}

#[test]
fn a_file_that_crosses_the_boundary_leaves_its_history_behind() {
    let mut cluster = versioned();
    cluster.put_object("/b/k", 1);
    cluster.put_object("/b/k", 2);
    cluster.relocate("/b/k", "/plain/k").expect("files may move");
    assert_eq!(cluster.all_versions("/plain"), [("k".to_owned(), VersionId::Null, Some(2))]);
    cluster.relocate("/plain/k", "/b/k").expect("files may move");
    assert_eq!(cluster.sizes_of("k"), [Some(2), None, Some(2), Some(1)]);
    assert!(!cluster.is_live("/plain/k"));
    cluster.assert_consistent();
}

#[test]
fn an_heir_receives_deleted_names_and_their_history() {
    let mut cluster = with_bucket(BOB, vec![ENABLED]);
    for path in ["/b/a", "/b/a/x", "/b/a.txt", "/b/z/y/x"] {
        let write = cluster.object(path, 1, VersionAttributes::default());
        cluster.step(command::Write { user: BOB, ..write });
        cluster.step(command::DeleteObject { user: BOB, ..delete_object(path, None) });
    }
    cluster.step(command::RemoveAccount { user: ADA, username: "bob".to_owned(), heir: Some("ada".to_owned()) });
    let early = cluster.object("/bob/b/a/x", 2, VersionAttributes::default());
    assert_eq!(cluster.refusal_of(early), RejectionKind::Locked, "the walk would miss a revived name");
    cluster.repeat_until_done(command::HandOver { limit: 10 });
    let (plain, manage) = (cluster.bucket_key(1, None, false), cluster.bucket_key(2, None, true));
    assert_eq!(cluster.refused_by(plain, delete("/bob", false)), RejectionKind::Forbidden, "it contains a history");
    cluster.clone().run_with_key(manage, delete("/bob", false)).expect("the key has the right");
    cluster.write("/plain/k");
    cluster.run_with_key(plain, delete("/plain", false)).expect("other directories need no special right");
    cluster.relocate("/bob/b", "/b").expect("it becomes a bucket again");
    cluster.put_object("/b/a/x", 2);
    assert_eq!(cluster.sizes_of("a/x"), [Some(2), None, Some(1)]);
    assert_eq!(cluster.version_of("/b/z/y/x", None).map(|found| found.stat.owner_id), Some(ADA));
}

#[test]
fn a_purged_folder_passes_the_check_before_it_is_reaped() {
    let mut cluster = with_bucket(ADA, vec![ENABLED]);
    for path in ["/b/d/kept", "/b/d/deleted", "/b/d/e/deleted"] {
        cluster.put_object(path, 1);
    }
    cluster.put_marker("/b/d/deleted");
    cluster.put_marker("/b/d/e/deleted");
    cluster.step(delete("/b/d", true));
    assert_eq!(cluster.number_of_rows(Table::DeletedNames), 3);
    cluster.pass_time(DAY);
    assert_eq!(cluster.number_of_rows(Table::DeletedNames), 0);
}
