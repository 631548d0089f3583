//! The POSIX commands.

use ringmaster_domain::posix::UnixNanos;
use ringmaster_domain::rows::{DefaultLock, ObjectLockMode, ObjectLockSettings};
use ringmaster_domain::terms::ReplaceConditions;

use super::*;

#[test]
fn names_follow_the_posix_rules() {
    let mut cluster = with_file();
    cluster.write("/b/full/g");
    cluster.step(cluster.make_inode("/b/empty", InodeKind::Directory));
    let refusals: [(Command, _); 12] = [
        (cluster.make_inode("/b/f", InodeKind::File).into(), RejectionKind::AlreadyExists),
        (cluster.make_inode("/b/f/g", InodeKind::File).into(), RejectionKind::InvalidRequest),
        (cluster.make_inode("/b/..", InodeKind::File).into(), RejectionKind::InvalidPath),
        (cluster.make_inode("/b/link", InodeKind::Symlink).into(), RejectionKind::InvalidRequest),
        (cluster.unlink("/b/f", true).into(), RejectionKind::InvalidRequest),
        (cluster.unlink("/b/empty", false).into(), RejectionKind::InvalidRequest),
        (cluster.unlink("/b/full", true).into(), RejectionKind::NotEmpty),
        (cluster.rename("/b/empty", "/b/full").into(), RejectionKind::NotEmpty),
        (cluster.rename("/b/f", "/b/empty").into(), RejectionKind::AlreadyExists),
        (cluster.rename("/b/empty", "/b/f").into(), RejectionKind::AlreadyExists),
        (cluster.rename("/b", "/b/empty").into(), RejectionKind::InvalidRequest),
        (
            command::Rename { no_replace: true, ..cluster.rename("/b/f", "/b/full/g") }.into(),
            RejectionKind::AlreadyExists,
        ),
    ];
    for (command, kind) in refusals {
        assert_eq!(cluster.refusal_of(command.clone()), kind, "{command:?}");
    }
    let id = cluster.inode("/b/f").file_id;
    cluster.step(cluster.rename("/b/f", "/b/full/g"));
    cluster.step(cluster.rename("/b/full", "/b/empty"));
    assert_eq!(cluster.inode("/b/empty/g").file_id, id);
    cluster.write("/b/implicit/g");
    cluster.step(command::Unlink { time: Some(UnixNanos(7)), ..cluster.unlink("/b/implicit/g", false) });
    assert_eq!(cluster.inode("/b/implicit").posix.mtime, UnixNanos(7));

    let page = |after| {
        query::inodes(&cluster.store, ADA, cluster.inode("/b").file_id, after, 1)
            .expect("no fault")
            .expect("a directory")
    };
    assert_eq!(page("").next.as_deref(), Some("empty"));
    assert_eq!(page("empty"), query::InodePage { inodes: vec![cluster.inode("/b/implicit")], next: None });
}

#[test]
fn subdirectories_are_counted_for_every_api() {
    let mut cluster = with_file();
    let counts = |outcome| match outcome {
        Outcome::Inode { parents, .. } => parents.iter().map(|parent| parent.subdirectories).collect::<Vec<_>>(),
        other => panic!("{other:?} is not an inode"),
    };
    assert_eq!(cluster.inode("/b/f").subdirectories, None);
    cluster.write("/b/implicit/g");
    assert_eq!(counts(cluster.step(cluster.make_inode("/b/d", InodeKind::Directory))), [Some(2)]);
    assert_eq!(counts(cluster.step(cluster.rename("/b/d", "/b/implicit/d"))), [Some(1), Some(1)]);
    assert_eq!(cluster.restored_copy().inode("/b/implicit").subdirectories, Some(1));
    assert_eq!(counts(cluster.step(cluster.unlink("/b/implicit/d", true))), [Some(0)]);
    cluster.step(delete("/b/implicit", false));
    assert_eq!(cluster.inode("/b").subdirectories, Some(0));
}

#[test]
fn subdirectories_from_schema_1_are_unknown_until_their_parent_has_been_empty() {
    let mut cluster = Cluster::new();
    cluster.write("/old/f");
    cluster.raise_to_second_schema();
    cluster.step(cluster.make_inode("/old/d", InodeKind::Directory));
    assert_eq!(cluster.inode("/old").subdirectories, None);
    cluster.step(cluster.unlink("/old/d", true));
    cluster.step(cluster.unlink("/old/f", false));
    cluster.step(cluster.make_inode("/old/d", InodeKind::Directory));
    assert_eq!(cluster.inode("/old").subdirectories, Some(1));
}

#[test]
fn a_link_survives_copies_renames_and_restores_but_not_an_overwrite() {
    let mut cluster = with_bucket(ADA, vec![ENABLED]);
    let (data, set) =
        (Some(cluster.extent(5)), PosixChange { uid: Some(7), mtime: Some(UnixNanos(-1)), ..PosixChange::default() });
    cluster.step(command::MakeInode { data, set, ..cluster.make_inode("/link", InodeKind::Symlink) });
    cluster.step(command::CopyFile::new(ADA, file("/link"), at("/b/copy")));
    cluster.step(cluster.rename("/b/copy", "/b/link"));
    let posix = cluster.restored_copy().inode("/b/link").posix;
    assert_eq!((posix.kind, posix.uid, posix.mtime), (InodeKind::Symlink, Some(7), UnixNanos(-1)));
    assert_eq!(cluster.refusal_of(patch("/b/link", no_edit())), RejectionKind::InvalidRequest);
    cluster.put_object("/b/link", 9);
    assert_eq!(cluster.inode("/b/link").posix.kind, InodeKind::File);
}

#[test]
fn an_implicit_directory_cannot_replace_its_only_file() {
    let mut cluster = with_file();
    cluster.write("/b/d/f");
    let moved = command::Move {
        replace: Some(ReplaceConditions::default()),
        ..command::Move::new(ADA, file("/b/d"), at("/b/d/f"))
    };
    assert_eq!(cluster.refusal_of(moved), RejectionKind::InvalidRequest);
}

fn chmod(user: UserId, mode: u32) -> command::SetInode {
    command::SetInode {
        user,
        file: adas("/b/f"),
        set: PosixChange { mode: Some(mode), ..PosixChange::default() },
        lock: None,
    }
}

#[test]
fn an_overwrite_keeps_the_mode_without_set_id_bits() {
    let mut cluster = with_file();
    assert_eq!(cluster.refusal_of(chmod(ADA, 0o10000)), RejectionKind::InvalidRequest);
    cluster.step(chmod(ADA, 0o6755));
    cluster.put_object("/b/f", 9);
    assert_eq!(cluster.inode("/b/f").posix.mode, Some(0o755));
}

#[test]
fn a_new_time_reaches_the_other_apis_unless_the_version_is_locked() {
    let default = Some(DefaultLock { mode: ObjectLockMode::Compliance, days: 1, years: 0 });
    let locked = BucketChange::ObjectLock(ObjectLockSettings { default });
    for (settings, shown) in [(vec![ENABLED], Some(7)), (vec![ENABLED, locked], None)] {
        let mut cluster = with_bucket(ADA, settings);
        cluster.put_object("/b/f", 1);
        let set = PosixChange { mtime: Some(UnixNanos(7_000_000)), ..PosixChange::default() };
        cluster.step(command::SetInode { set, ..chmod(ADA, 0) });
        assert_eq!(cluster.inode("/b/f").posix.mtime, UnixNanos(7_000_000));
        let attributes = cluster.current_content("/b/f").expect("a file").attributes;
        assert_eq!(attributes.and_then(|it| it.mtime).map(|time| time.0), shown);
    }
}

#[test]
fn access_follows_shares_and_bucket_policies_but_not_modes() {
    let mut cluster = with_file();
    cluster.step(chmod(ADA, 0o777));
    let commands: [Command; 6] = [
        chmod(BOB, 0).into(),
        command::Patch { user: BOB, ..patch("/b/f", no_edit()) }.into(),
        command::OpenDraft { user: BOB, ..open_draft("/b/f", false) }.into(),
        command::MakeInode { user: BOB, ..cluster.make_inode("/b/g", InodeKind::Fifo) }.into(),
        command::Rename { user: BOB, ..cluster.rename("/b/f", "/b/g") }.into(),
        command::Unlink { user: BOB, ..cluster.unlink("/b/f", false) }.into(),
    ];
    let refusals =
        |cluster: &Cluster| commands.clone().map(|command| cluster.clone().run(command).err().map(|it| it.kind));
    let no = Some(RejectionKind::Forbidden);
    assert_eq!(refusals(&cluster), [Some(RejectionKind::NotFound); 6]);
    cluster.share("/b", "bob");
    assert_eq!(refusals(&cluster), [no; 6]);
    cluster.step(command::Share { user: ADA, file: file("/b"), with: "bob".to_owned(), permission: Permission::Write });
    assert_eq!(refusals(&cluster), [None; 6]);
    cluster.deny("putobject", "b/*");
    assert_eq!(refusals(&cluster), [no, no, no, no, no, None]);
    cluster.deny("deleteobject", "b/*");
    assert_eq!(refusals(&cluster), [None, None, None, None, no, no]);
    cluster.deny("getobject", "b/*");
    assert_eq!(refusals(&cluster), [no, no, no, None, no, no]);
    cluster.deny("listbucket", "b");
    assert!(query::inodes(&cluster.store, BOB, cluster.inode("/b").file_id, "", 9).expect("no fault").is_err());
    assert!(query::changes(&cluster.store, BOB, &adas("/b"), None, cluster.time(), 9).expect("no fault").is_err());
}
