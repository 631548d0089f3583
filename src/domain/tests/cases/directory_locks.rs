//! Directory locks: their coverage, and their cost in a tree that has none.

use ringmaster_domain::rows::Property;
use ringmaster_domain::terms::{FileRef, LockProof, NewContent, NewLock, Operation, PathRef};
use ringmaster_domain::{
    Command, CommandResult, Depth, Fence, Outcome, Permission, Proposal, RejectionKind, Sha256, Table, UserId, command,
    query,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const MAC: Sha256 = Sha256([4; 32]);

fn new_lock(depth: Depth) -> NewLock {
    NewLock { depth, note: "ada's laptop".to_owned(), ..NewLock::plain(60_000, MAC) }
}

fn try_lock(cluster: &mut Cluster, user: UserId, path: &str, depth: Depth) -> Result<LockProof, RejectionKind> {
    let file = FileRef::Path(PathRef { owner: Some("ada".to_owned()), ..at(path) });
    match cluster.run(command::Lock { user, file, lock: new_lock(depth) }.into()) {
        Ok(Outcome::Locked { fence, .. }) => Ok(LockProof { fence, mac_hash: MAC }),
        Ok(other) => panic!("a lock was answered {other:?}"),
        Err(rejection) => Err(rejection.kind),
    }
}

fn lock(cluster: &mut Cluster, path: &str, depth: Depth) -> LockProof {
    try_lock(cluster, ADA, path, depth).expect("nobody has locked it")
}

/// A write that creates a file and locks it.
fn lock_new(path: &str, content: NewContent, depth: Depth) -> command::Write {
    command::Write { locked: Some(new_lock(depth)), ..command::Write::new(ADA, at(path), content) }
}

/// Runs a command whose request presents these lock tokens.
fn run_with_tokens(
    cluster: &mut Cluster,
    user: UserId,
    tokens: &[LockProof],
    command: impl Into<Command>,
) -> CommandResult {
    cluster.now += 1;
    let id = format!("at {}", cluster.now);
    let fingerprint = Sha256([1; 32]);
    let operation = Operation {
        user,
        id,
        fingerprint,
        until: None,
        from: String::new(),
        shown: tokens.to_vec(),
        keeps_parents: false,
    };
    cluster.propose(Proposal { operation: Some(operation), ..Proposal::new(command.into()) })
}

/// Commands that change the names in `/d`, `/d` itself, or entries below it.
fn changes(cluster: &mut Cluster) -> Vec<(&'static str, Command)> {
    let user = ADA;
    let moved = |from: &str, to: &str| command::Move::new(user, file(from), at(to));
    let delete = |path: &str| command::Delete {
        user,
        file: file(path),
        recursive: true,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    let set_property = |path: &str| command::SetProperties {
        user,
        file: file(path),
        set: vec![Property { name: "a".to_owned(), value: "b".to_owned() }],
        remove: Vec::new(),
        precondition: None,
        lock: None,
    };
    let contents: Vec<_> = (0..4).map(|_| cluster.content()).collect();
    let [one, two, three, four] = contents.try_into().expect("four");
    let update =
        |path: &str, content| command::Update { user, file: file(path), content, precondition: None, lock: None };
    vec![
        ("names", command::Write::new(user, at("/d/new"), one).into()),
        ("names", command::Mkdir { user, at: at("/d/dir"), keeps_nothing: false }.into()),
        ("names", command::CopyFile::new(user, file("/f"), at("/d/copy")).into()),
        ("names", moved("/f", "/d/f").into()),
        ("names", moved("/d/a", "/elsewhere").into()),
        ("names", delete("/d/a").into()),
        ("names", lock_new("/d/locked", two, Depth::Zero).into()),
        ("itself", set_property("/d").into()),
        ("itself", delete("/d").into()),
        ("itself", moved("/d", "/e").into()),
        ("below", update("/d/a", three).into()),
        ("below", set_property("/d/a").into()),
        ("below", command::Write::new(user, at("/d/sub/new"), four).into()),
        ("below", delete("/d/sub/b").into()),
    ]
}

fn tree() -> Cluster {
    let mut cluster = Cluster::new();
    for path in ["/f", "/d/a", "/d/sub/b", "/other/c"] {
        cluster.write(path);
    }
    cluster
}

#[test]
fn changing_a_locked_directory_needs_its_token() {
    for (depth, free) in [(Depth::Zero, "below"), (Depth::Infinity, "nothing")] {
        let mut cluster = tree();
        let token = lock(&mut cluster, "/d", depth);
        let other = lock(&mut cluster, "/other", Depth::Infinity);
        let changes = changes(&mut cluster);
        for (what, command) in changes {
            let before = cluster.clone();
            let wanted = (what != free).then_some(RejectionKind::Locked);
            for tokens in [&[][..], &[other], &[LockProof { mac_hash: Sha256([5; 32]), ..token }]] {
                let result = run_with_tokens(&mut cluster, ADA, tokens, command.clone());
                assert_eq!(result.err().map(|rejection| rejection.kind), wanted, "{depth:?}: {command:?}");
                cluster.assert_consistent();
                cluster = before.clone();
            }
            let result = run_with_tokens(&mut cluster, ADA, &[other, token], command.clone());
            if depth == Depth::Infinity && matches!(&command, Command::Write(write) if write.locked.is_some()) {
                // The directory's lock already covers new entries, so the new lock conflicts.
                assert_eq!(result.expect_err("it is").kind, RejectionKind::Locked);
            } else {
                result.unwrap_or_else(|rejection| panic!("{command:?}: {rejection:?}"));
            }
            cluster.assert_consistent();
            cluster = before;
        }
    }
}

#[test]
fn token_is_invalid_for_another_user() {
    let mut cluster = tree();
    let share = command::Share { user: ADA, file: file("/"), with: "bob".to_owned(), permission: Permission::Write };
    cluster.must(share.into());
    let token = lock(&mut cluster, "/d", Depth::Infinity);
    let spot = PathRef { owner: Some("ada".to_owned()), ..at("/d/his") };
    let write = command::Write::new(BOB, spot, cluster.content());
    assert_eq!(
        run_with_tokens(&mut cluster, BOB, &[token], write).expect_err("it is ada's").kind,
        RejectionKind::Locked
    );
}

#[test]
fn overlapping_locks_conflict() {
    let locked = Err(RejectionKind::Locked);
    let mut cluster = tree();
    lock(&mut cluster, "/d/sub/b", Depth::Zero);
    assert_eq!(try_lock(&mut cluster, ADA, "/d", Depth::Infinity), locked, "something below is locked");
    lock(&mut cluster, "/d", Depth::Zero);
    assert_eq!(try_lock(&mut cluster, ADA, "/d", Depth::Zero), locked, "twice");
    lock(&mut cluster, "/d/a", Depth::Zero);
    lock(&mut cluster, "/other", Depth::Infinity);
    assert_eq!(try_lock(&mut cluster, ADA, "/other/c", Depth::Zero), locked, "it is in a directory that is");
    assert_eq!(try_lock(&mut cluster, ADA, "/", Depth::Infinity), locked);
    cluster.assert_consistent();

    cluster.now += 60_000;
    cluster.must(command::Expire { limit: 10 }.into());
    cluster.assert_consistent();
    let root = lock(&mut cluster, "/", Depth::Infinity);
    let write = command::Write::new(ADA, at("/x/y/z"), cluster.content());
    assert_eq!(cluster.run(write.clone().into()).expect_err("all is locked").kind, RejectionKind::Locked);
    run_with_tokens(&mut cluster, ADA, &[root], write).expect("it is the lock's token");
    cluster.must(command::Unlock { user: ADA, lock: root }.into());
    cluster.write("/free");
    assert!(cluster.store.rows().all(|(table, ..)| table != Table::LockedDirectories));
    cluster.assert_consistent();
}

#[test]
fn a_lock_on_a_new_name_makes_an_empty_file_in_one_commit() {
    let mut cluster = Cluster::new();
    let content = cluster.content();
    let new = lock_new("/d/new", content, Depth::Infinity);
    let Outcome::Stat(stat) = cluster.must(new.clone().into()) else { panic!("a file") };
    let held = stat.lock.expect("it is locked");
    assert_eq!((held.owner.as_str(), held.note.as_str(), held.depth), ("ada", "ada's laptop", None));
    assert_eq!(cluster.run(new.into()).expect_err("it is there").kind, RejectionKind::AlreadyExists);
    let update = |content, lock| command::Update { user: ADA, file: file("/d/new"), content, precondition: None, lock };
    let content = cluster.content();
    let refused = cluster.run(update(content, None).into()).expect_err("it is locked");
    assert_eq!(refused.kind, RejectionKind::Locked);
    let content = cluster.content();
    let token = LockProof { fence: held.fence, mac_hash: MAC };
    cluster.must(update(content, Some(token)).into());
    cluster.assert_consistent();
}

#[test]
fn move_ends_locks_except_those_of_ancestors() {
    let mut cluster = tree();
    let above = lock(&mut cluster, "/", Depth::Zero);
    let own = lock(&mut cluster, "/d", Depth::Zero);
    lock(&mut cluster, "/d/sub/b", Depth::Zero);
    let moved = command::Move { lock: Some(own), ..command::Move::new(ADA, file("/d"), at("/e")) };
    assert_eq!(cluster.run(moved.clone().into()).expect_err("the root is locked").kind, RejectionKind::Locked);
    run_with_tokens(&mut cluster, ADA, &[above], moved).expect("both are shown");
    let held = query::locks(&cluster.store, ADA, None, 10).expect("no fault").expect("ada").locks;
    assert_eq!(held.iter().map(|lock| lock.fence).collect::<Vec<_>>(), [above.fence]);
    cluster.assert_consistent();
}

#[test]
fn a_locked_directory_stays_when_it_is_empty() {
    let mut cluster = tree();
    // The directory is implicit: it was created only as a parent.
    let token = lock(&mut cluster, "/d/sub", Depth::Infinity);
    let delete = command::Delete {
        user: ADA,
        file: file("/d/sub/b"),
        recursive: false,
        precondition: None,
        lock: None,
        permanently: false,
        break_locks: false,
    };
    run_with_tokens(&mut cluster, ADA, &[token], delete).expect("it is the lock's token");
    let held = query::locks(&cluster.store, ADA, None, 10).expect("no fault").expect("ada").locks;
    assert_eq!(held.iter().map(|lock| lock.path.to_string()).collect::<Vec<_>>(), ["/d/sub"]);
    cluster.assert_consistent();
}

#[test]
fn directory_locks_are_limited_per_user() {
    let mut cluster = Cluster::new();
    for number in 0..101 {
        cluster.mkdir(&format!("/{number}"));
    }
    for number in 0..100 {
        lock(&mut cluster, &format!("/{number}"), Depth::Infinity);
    }
    assert_eq!(try_lock(&mut cluster, ADA, "/100", Depth::Zero), Err(RejectionKind::TooManyRequests));
    cluster.write("/file");
    lock(&mut cluster, "/file", Depth::Zero);
}

/// The set of locked directories is held in memory, so lock rows are read only for those directories.
#[test]
fn unlocked_directories_cost_no_lock_reads() {
    let cost = |cluster: &mut Cluster, path: &str| {
        cluster.write(path);
        cluster.reads
    };
    let mut cluster = tree();
    cluster.write("/d/sub/first");
    let before = cost(&mut cluster, "/d/sub/one");
    lock(&mut cluster, "/other", Depth::Infinity);
    assert_eq!(cost(&mut cluster, "/d/sub/two"), before, "another directory is locked");
    lock(&mut cluster, "/d", Depth::Zero);
    assert_eq!(cost(&mut cluster, "/d/sub/three"), before, "it holds for other names");
}

#[test]
fn directory_lock_ends_with_write_access_or_the_directory() {
    let mut cluster = tree();
    let share = |permission| command::Share { user: ADA, file: file("/d"), with: "bob".to_owned(), permission };
    cluster.must(share(Permission::Write).into());
    try_lock(&mut cluster, BOB, "/d", Depth::Infinity).expect("he may write there");
    assert_eq!(cluster.delete("/d").expect_err("bob has it").kind, RejectionKind::Locked);
    cluster.must(share(Permission::Read).into());
    cluster.write("/d/free");
    lock(&mut cluster, "/d", Depth::Zero);
    let broken = command::BreakLock { user: ADA, file: file("/d") };
    cluster.must(broken.into());
    let gone = lock(&mut cluster, "/d/sub", Depth::Infinity);
    let delete = command::Delete {
        user: ADA,
        file: file("/d/sub"),
        recursive: true,
        precondition: None,
        lock: Some(gone),
        permanently: true,
        break_locks: false,
    };
    cluster.must(delete.into());
    assert_eq!(
        cluster.run(command::Unlock { user: ADA, lock: gone }.into()).expect_err("it went with it").kind,
        RejectionKind::Locked
    );
    assert!(gone.fence > Fence(0));
    cluster.assert_consistent();
}
