//! Locks after a loss of permission, indirect changes of locked files, and stale lock tokens.

use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef};
use ringmaster_domain::{Command, Fence, FileId, Outcome, Permission, RejectionKind, Sha256, UserId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const MAC: Sha256 = Sha256([4; 32]);

fn rejection_kind(cluster: &mut Cluster, command: impl Into<Command>) -> RejectionKind {
    cluster.run(command.into()).expect_err("it is refused").kind
}

fn share(cluster: &mut Cluster, path: &str, permission: Permission) {
    let share = command::Share { user: ADA, file: file(path), with: "bob".to_owned(), permission };
    cluster.must(share.into());
}

fn lock(cluster: &mut Cluster, user: UserId, id: FileId) -> LockProof {
    let lock = command::Lock { user, file: FileRef::Id(id), lock: NewLock::plain(60_000, MAC) };
    match cluster.must(lock.into()) {
        Outcome::Locked { fence, .. } => LockProof { fence, mac_hash: MAC },
        other => panic!("a lock was answered {other:?}"),
    }
}

fn update(cluster: &mut Cluster, user: UserId, id: FileId, lock: Option<LockProof>) -> Result<(), RejectionKind> {
    let content = cluster.content();
    let update = command::Update { user, file: FileRef::Id(id), content, precondition: None, lock };
    cluster.run(update.into()).map(drop).map_err(|rejection| rejection.kind)
}

fn id_of(cluster: &Cluster, path: &str) -> FileId {
    query::stat(&cluster.store, ADA, &file(path)).expect("no fault").expect("it is there").file_id
}

fn current_fence(cluster: &Cluster, path: &str) -> Option<Fence> {
    let stat = query::stat(&cluster.store, ADA, &file(path)).expect("no fault").expect("it is there");
    stat.lock.map(|lock| lock.fence)
}

#[test]
fn presented_token_must_match_an_active_lock() {
    let mut cluster = Cluster::new();
    let id = cluster.write("/a").file_id;
    let never = LockProof { fence: Fence(1), mac_hash: MAC };
    assert_eq!(update(&mut cluster, ADA, id, Some(never)), Err(RejectionKind::Locked));
    let token = lock(&mut cluster, ADA, id);
    update(&mut cluster, ADA, id, Some(token)).expect("it is the lock's");
    // The lock expires, and the file is updated without a token.
    cluster.now += 60_000;
    cluster.must(command::Expire { limit: 10 }.into());
    update(&mut cluster, ADA, id, None).expect("nothing is locked");
    let late = [
        command::Move { lock: Some(token), ..command::Move::new(ADA, file("/a"), at("/b")) }.into(),
        delete("/a", false, Some(token)).into(),
        command::RestoreVersion {
            user: ADA,
            file: file("/a"),
            version: ringmaster_domain::Version(1),
            precondition: None,
            lock: Some(token),
        }
        .into(),
    ];
    assert_eq!(update(&mut cluster, ADA, id, Some(token)), Err(RejectionKind::Locked));
    for command in late {
        let command: Command = command;
        assert_eq!(rejection_kind(&mut cluster, command), RejectionKind::Locked);
    }
    let asked = query::access(&cluster.store, ADA, id, query::AccessMode::Write, Some(&token)).expect("no fault");
    assert!(!asked.allowed, "services are told the same");
    cluster.assert_consistent();
}

fn delete(path: &str, break_locks: bool, lock: Option<LockProof>) -> command::Delete {
    let (precondition, permanently) = (None, false);
    command::Delete { user: ADA, file: file(path), recursive: true, precondition, lock, permanently, break_locks }
}

#[test]
fn lock_ends_permanently_with_write_access() {
    type Loss = fn(&mut Cluster);
    let losses: [Loss; 3] = [
        |cluster| {
            let unshare = command::Unshare { user: ADA, file: file("/d"), with: "bob".to_owned() };
            cluster.must(unshare.into());
        },
        |cluster| share(cluster, "/d", Permission::Read),
        |cluster| drop(cluster.relocate("/d/a", "/elsewhere").expect_err("it is locked")),
    ];
    for (position, lose) in losses.into_iter().enumerate() {
        let mut cluster = Cluster::new();
        let id = cluster.write("/d/a").file_id;
        share(&mut cluster, "/d", Permission::Write);
        let token = lock(&mut cluster, BOB, id);
        assert_eq!(update(&mut cluster, ADA, id, None), Err(RejectionKind::Locked));
        lose(&mut cluster);
        if position == 2 {
            assert_eq!(current_fence(&cluster, "/d/a"), Some(token.fence), "the right is there, and so is the lock");
            continue;
        }
        assert_eq!(current_fence(&cluster, "/d/a"), None);
        assert!(query::locks(&cluster.store, BOB, None, 10).expect("no fault").expect("bob").locks.is_empty());
        update(&mut cluster, ADA, id, None).expect("it is locked no more");
        share(&mut cluster, "/d", Permission::Write);
        assert_eq!(update(&mut cluster, BOB, id, Some(token)), Err(RejectionKind::Locked), "it does not come back");
        let mine = lock(&mut cluster, ADA, id);
        assert!(mine.fence > token.fence);
        cluster.assert_consistent();
    }
}

#[test]
fn a_new_grant_does_not_revive_a_lock_on_a_directory() {
    type Loss = fn(&mut Cluster);
    let losses: [Loss; 3] = [
        |cluster| drop(cluster.must(command::Unshare { user: ADA, file: file("/d"), with: "bob".to_owned() }.into())),
        |cluster| share(cluster, "/d", Permission::Read),
        |cluster| {
            let file = FileRef::Id(id_of(cluster, "/d"));
            cluster.must(command::LeaveShare { user: BOB, file, group: None }.into());
        },
    ];
    for lose in losses {
        let mut cluster = Cluster::new();
        cluster.raise_to_second_schema();
        let id = cluster.write("/d/e/a").file_id;
        share(&mut cluster, "/d", Permission::Write);
        let directory = id_of(&cluster, "/d/e");
        let token = lock(&mut cluster, BOB, directory);
        lose(&mut cluster);
        update(&mut cluster, ADA, id, None).expect("it is locked no more");
        share(&mut cluster, "/d", Permission::Write);
        assert_eq!(current_fence(&cluster, "/d/e"), None);
        assert_eq!(update(&mut cluster, BOB, id, Some(token)), Err(RejectionKind::Locked));
        cluster.assert_consistent();
    }
}

#[test]
fn a_directory_stays_while_others_hold_locks_below_it() {
    let mut cluster = Cluster::new();
    let id = cluster.write("/d/e/a").file_id;
    cluster.write("/d/b");
    cluster.write("/other/c");
    share(&mut cluster, "/d/e", Permission::Write);
    let token = lock(&mut cluster, BOB, id);
    let refusal = cluster.delete("/d").expect_err("bob works there");
    assert!(refusal.kind == RejectionKind::Locked && refusal.detail.contains("e/a"), "{refusal:?}");
    assert_eq!(cluster.relocate("/d", "/f").expect_err("bob works there").kind, RejectionKind::Locked);
    cluster.delete("/other").expect("nobody works there");
    cluster.assert_consistent();
    // A writer who is not the owner cannot break a lock.
    share(&mut cluster, "/", Permission::Write);
    let spot = PathRef { owner: Some("ada".to_owned()), ..at("/f") };
    let from = FileRef::Path(PathRef { owner: Some("ada".to_owned()), ..at("/d") });
    let theirs = command::Move { break_locks: true, ..command::Move::new(BOB, from, spot) };
    assert_eq!(rejection_kind(&mut cluster, theirs), RejectionKind::Forbidden);
    let moved = command::Move { break_locks: true, ..command::Move::new(ADA, file("/d"), at("/f")) };
    cluster.must(moved.into());
    assert_eq!(current_fence(&cluster, "/f/e/a"), Some(token.fence), "a lock goes along with its file");
    cluster.must(delete("/f", true, None).into());
    assert_eq!(update(&mut cluster, BOB, id, Some(token)), Err(RejectionKind::NotFound));
    cluster.assert_consistent();
}

#[test]
fn an_owner_and_an_admin_can_break_a_lock() {
    let mut cluster = Cluster::new();
    cluster.signup("cyd");
    let cyd = UserId(3);
    let id = cluster.write("/a").file_id;
    share(&mut cluster, "/a", Permission::Write);
    let token = lock(&mut cluster, BOB, id);
    let broken = |user, file| command::BreakLock { user, file };
    assert_eq!(rejection_kind(&mut cluster, broken(BOB, FileRef::Id(id))), RejectionKind::Forbidden);
    assert_eq!(rejection_kind(&mut cluster, broken(cyd, FileRef::Id(id))), RejectionKind::NotFound);
    cluster.must(broken(ADA, file("/a")).into());
    assert_eq!(
        rejection_kind(&mut cluster, broken(ADA, file("/a"))),
        RejectionKind::NotFound,
        "there is none any more"
    );
    assert_eq!(update(&mut cluster, BOB, id, Some(token)), Err(RejectionKind::Locked));
    // As an admin, Ada can break a lock in Bob's tree although she has no access to it.
    let content = cluster.content();
    let write = command::Write::new(BOB, at("/mine"), content);
    let Outcome::Stat(stat) = cluster.must(write.into()) else { panic!("a file") };
    lock(&mut cluster, BOB, stat.file_id);
    let theirs = FileRef::Path(PathRef { owner: Some("bob".to_owned()), ..at("/mine") });
    cluster.must(broken(ADA, theirs).into());
    cluster.assert_consistent();
}
