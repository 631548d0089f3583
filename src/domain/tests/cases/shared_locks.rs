//! Several shared locks on one entry.

use ringmaster_domain::terms::{FileRef, LockProof, NewLock, PathRef};
use ringmaster_domain::{Depth, Outcome, Permission, RejectionKind, Sha256, UserId, command, query};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const MAC: Sha256 = Sha256([4; 32]);
const LOCKED: RejectionKind = RejectionKind::Locked;

/// Ada's `/d/a`, in a directory that Bob may write to.
fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.write("/d/a");
    let share = command::Share { user: ADA, file: file("/d"), with: "bob".to_owned(), permission: Permission::Write };
    cluster.must(share.into());
    cluster
}

fn of_ada(path: &str) -> FileRef {
    FileRef::Path(PathRef { owner: Some("ada".to_owned()), ..at(path) })
}

fn shared(ttl_ms: u64) -> NewLock {
    NewLock { shared: true, ..NewLock::plain(ttl_ms, MAC) }
}

fn lock(cluster: &mut Cluster, user: UserId, path: &str, lock: NewLock) -> Result<LockProof, RejectionKind> {
    let outcome = cluster.run(command::Lock { user, file: of_ada(path), lock }.into()).map_err(|no| no.kind)?;
    let Outcome::Locked { fence, .. } = outcome else { panic!("{outcome:?}") };
    cluster.assert_consistent();
    Ok(LockProof { fence, mac_hash: MAC })
}

fn may_update(cluster: &mut Cluster, user: UserId, lock: Option<LockProof>) -> bool {
    let update = command::Update { user, file: of_ada("/d/a"), content: cluster.content(), precondition: None, lock };
    cluster.run(update.into()).is_ok()
}

fn holders(cluster: &Cluster) -> Vec<LockProof> {
    cluster.assert_consistent();
    let standing = query::lock_state(&cluster.store, ADA, &at("/d/a")).expect("no fault").expect("ada sees it");
    standing.locks.iter().map(|lock| lock.proof).collect()
}

fn expire_at(cluster: &mut Cluster, now: u64) {
    cluster.now = now;
    cluster.must(command::Expire { limit: 10 }.into());
}

#[test]
fn every_holder_may_write_and_each_lock_ends_by_itself() {
    let mut cluster = cluster();
    let [first, second, third] =
        [ADA, BOB, BOB].map(|user| lock(&mut cluster, user, "/d/a", shared(1000)).expect("they are compatible"));
    assert_eq!(lock(&mut cluster, ADA, "/d/a", NewLock::plain(1000, MAC)), Err(LOCKED));
    assert!(may_update(&mut cluster, ADA, Some(first)) && may_update(&mut cluster, BOB, Some(second)));
    assert!(!may_update(&mut cluster, ADA, None) && !may_update(&mut cluster, ADA, Some(second)));

    cluster.must(command::Renew { user: BOB, lock: second, ttl_ms: 5000 }.into());
    cluster.must(command::Unlock { user: ADA, lock: first }.into());
    assert_eq!(holders(&cluster), [second, third]);
    expire_at(&mut cluster, 1000);
    assert_eq!(holders(&cluster), [second]);
    assert!(!may_update(&mut cluster, BOB, Some(third)));
    expire_at(&mut cluster, 5000);
    assert!(holders(&cluster).is_empty());

    lock(&mut cluster, ADA, "/d/a", NewLock::plain(1000, MAC)).expect("nothing is locked");
    assert_eq!(lock(&mut cluster, BOB, "/d/a", shared(1000)), Err(LOCKED));
    assert_eq!(lock(&mut cluster, BOB, "/d", shared(1000)), Err(LOCKED));
}

#[test]
fn each_shared_lock_of_a_directory_has_its_own_depth() {
    let mut cluster = cluster();
    let shallow = lock(&mut cluster, ADA, "/d", NewLock { depth: Depth::Zero, ..shared(1000) }).expect("the first");
    let deep = lock(&mut cluster, BOB, "/d", shared(1000)).expect("it is compatible");
    assert!(may_update(&mut cluster, BOB, Some(deep)) && !may_update(&mut cluster, ADA, Some(shallow)));
    assert_eq!(lock(&mut cluster, ADA, "/d/a", NewLock::plain(1000, MAC)), Err(LOCKED));
    let own = lock(&mut cluster, ADA, "/d/a", shared(1000)).expect("it is compatible");
    assert!(may_update(&mut cluster, ADA, Some(own)));
    cluster.must(command::Unlock { user: BOB, lock: deep }.into());
    assert_eq!(holders(&cluster), [own]);
}

#[test]
fn shared_locks_are_limited_and_end_with_the_right_to_write() {
    let mut cluster = cluster();
    for _ in 0..15 {
        lock(&mut cluster, BOB, "/d/a", shared(1000)).expect("it is within the limit");
    }
    let own = lock(&mut cluster, ADA, "/d/a", shared(1000)).expect("the sixteenth");
    assert_eq!(lock(&mut cluster, ADA, "/d/a", shared(1000)), Err(LOCKED));
    cluster.must(command::Unshare { user: ADA, file: file("/d"), with: "bob".to_owned() }.into());
    assert_eq!(holders(&cluster), [own]);
    lock(&mut cluster, ADA, "/d/a", shared(1000)).expect("the void locks have made room");
    cluster.must(command::BreakLock { user: ADA, file: file("/d/a") }.into());
    assert!(holders(&cluster).is_empty());
}
