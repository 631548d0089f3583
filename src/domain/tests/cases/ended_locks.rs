//! A lock that has ended stays ended, and its token creates nothing.

use ringmaster_domain::rows::OidcIdentity;
use ringmaster_domain::terms::{FileRef, LockProof, NewLock, Operation, Policy, ReplaceConditions};
use ringmaster_domain::{
    Command, FileId, Outcome, Permission, Proposal, RejectionKind, Sha256, UserId, command, query,
};

use crate::cases::cluster::{ADA, BOB, Cluster, at, file};

const LOCKED: Result<(), RejectionKind> = Err(RejectionKind::Locked);

fn cluster() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.raise_to_second_schema();
    cluster
}

fn lock(cluster: &mut Cluster, user: UserId, id: FileId) -> LockProof {
    let mac_hash = Sha256([4; 32]);
    let lock = command::Lock { user, file: FileRef::Id(id), lock: NewLock::plain(3_600_000, mac_hash) };
    let Outcome::Locked { fence, .. } = cluster.must(lock.into()) else { panic!("a lock") };
    LockProof { fence, mac_hash }
}

/// Runs a command of Ada's that presents a lock token.
fn run_with_token(cluster: &mut Cluster, token: LockProof, command: Command) -> Result<(), RejectionKind> {
    cluster.now += 1;
    let operation = Operation {
        user: ADA,
        id: format!("at {}", cluster.now),
        fingerprint: Sha256([1; 32]),
        until: None,
        from: String::new(),
        shown: vec![token],
        keeps_parents: false,
    };
    let proposal = Proposal { operation: Some(operation), ..Proposal::new(command) };
    cluster.propose(proposal).map(drop).map_err(|rejection| rejection.kind)
}

#[test]
fn the_token_of_an_ended_lock_creates_nothing() {
    let mut cluster = cluster();
    cluster.must(command::SetPolicy(Policy::default()).into());
    let (deleted, other) = (cluster.write("/a").file_id, cluster.write("/other").file_id);
    cluster.write("/source");
    cluster.write("/existing");
    let (ended, held) = (lock(&mut cluster, ADA, deleted), lock(&mut cluster, ADA, other));
    cluster.must(command::BreakLock { user: ADA, file: file("/a") }.into());
    cluster.delete("/a").expect("it is not locked");
    let copy = |to| command::CopyFile::new(ADA, file("/source"), at(to));
    let changes: [Command; 5] = [
        command::Write::new(ADA, at("/new"), cluster.content()).into(),
        copy("/copy").into(),
        command::CopyFile { replace: Some(ReplaceConditions::default()), ..copy("/existing") }.into(),
        command::RestoreTrashed { user: ADA, file_id: deleted, to: None }.into(),
        command::Move::new(ADA, file("/source"), at("/moved")).into(),
    ];
    for change in changes {
        assert_eq!(run_with_token(&mut cluster, ended, change.clone()), LOCKED, "{change:?}");
        assert_eq!(run_with_token(&mut cluster, held, change), Ok(()), "a valid token of another file does no harm");
    }
    cluster.assert_consistent();
}

fn share(path: &str, with: &str) -> Command {
    command::Share { user: ADA, file: file(path), with: with.to_owned(), permission: Permission::Write }.into()
}

fn unshare(with: &str) -> Command {
    command::Unshare { user: ADA, file: file("/d"), with: with.to_owned() }.into()
}

fn identity() -> OidcIdentity {
    OidcIdentity { issuer: "https://login.example.org".to_owned(), subject: "bob".to_owned() }
}

fn provider_lists(groups: &[&str]) -> Command {
    let groups = groups.iter().map(|name| (*name).to_owned()).collect();
    command::HeedIssuer { identity: identity(), admin: false, groups }.into()
}

/// Bob may write `/d` as a member of `team`, according to an identity provider.
fn with_team() -> Cluster {
    let mut cluster = cluster();
    cluster.mkdir("/d");
    cluster.group("team", &[]);
    cluster.must(command::LinkIdentity { user: BOB, identity: identity() }.into());
    cluster.must(provider_lists(&["team"]));
    cluster.must(share("/d", "team"));
    cluster
}

fn locks_of_bob(cluster: &Cluster) -> usize {
    query::locks(&cluster.store, BOB, None, 1000).expect("no fault").expect("an account").locks.len()
}

#[test]
fn no_way_of_regaining_permission_revives_a_lock() {
    let disable = |disabled| -> Command {
        command::SetAccount { user: ADA, username: "bob".to_owned(), disabled: Some(disabled), admin: None }.into()
    };
    let relocate = |from, to| -> Command {
        command::Move { break_locks: true, ..command::Move::new(ADA, file(from), at(to)) }.into()
    };
    let join =
        command::SetGroupMember { user: ADA, group: "team".to_owned(), username: "bob".to_owned(), manager: false };
    let cases = [
        (command::RemoveGroup { user: ADA, name: "team".to_owned() }.into(), share("/d", "bob")),
        (provider_lists(&[]), provider_lists(&["team"])),
        (provider_lists(&[]), join.into()),
        (unshare("team"), share("/", "team")),
        (disable(true), disable(false)),
        (relocate("/d/e", "/e"), relocate("/e", "/d/e")),
    ];
    for (loss, gain) in cases {
        let mut cluster = with_team();
        let id = cluster.write("/d/e/a").file_id;
        let token = lock(&mut cluster, BOB, id);
        cluster.must(loss);
        let unlocked = cluster.run(command::Unlock { user: BOB, lock: token }.into());
        assert_eq!(unlocked.map(drop).map_err(|rejection| rejection.kind), LOCKED, "it has ended");
        cluster.must(gain.clone());
        assert_eq!(locks_of_bob(&cluster), 0, "{gain:?}");
        lock(&mut cluster, BOB, id);
        cluster.must(share("/d", "bob"));
        assert_eq!(locks_of_bob(&cluster), 1, "a further permission ends nothing");
        cluster.assert_consistent();
    }
}

#[test]
fn the_most_locks_that_a_user_can_hold_all_end() {
    for regains in [true, false] {
        let mut cluster = with_team();
        for number in 0..1000 {
            let id = cluster.write(&format!("/d/{number}")).file_id;
            lock(&mut cluster, BOB, id);
        }
        let elsewhere = cluster.write("/elsewhere").file_id;
        cluster.must(share("/elsewhere", "bob"));
        cluster.must(unshare("team"));
        if regains {
            cluster.must(share("/d", "team"));
        }
        // Ended locks do not count towards the limit.
        lock(&mut cluster, BOB, elsewhere);
        assert_eq!(locks_of_bob(&cluster), 1);
        cluster.assert_consistent();
    }
}

/// Has a user lock this many new files in `/d`.
fn lock_many(cluster: &mut Cluster, user: UserId, count: usize) {
    for number in 0..count {
        let id = cluster.write(&format!("/d/{}-{number}", user.0)).file_id;
        lock(cluster, user, id);
    }
}

#[test]
fn ended_locks_do_not_block_changes_of_folders() {
    let mut cluster = with_team();
    cluster.mkdir("/other");
    lock_many(&mut cluster, BOB, 300);
    assert_eq!(
        cluster.delete("/other").map(drop).map_err(|rejection| rejection.kind),
        LOCKED,
        "too many locks are in force"
    );
    cluster.must(unshare("team"));
    cluster.delete("/other").expect("nothing is locked");
    cluster.relocate("/d", "/e").expect("nothing is locked");
    cluster.assert_consistent();
}

#[test]
fn one_command_deletes_at_most_a_thousand_ended_locks() {
    let mut cluster = with_team();
    cluster.signup("cyd");
    cluster.must(share("/d", "cyd"));
    lock_many(&mut cluster, BOB, 1000);
    // The group has taken the id 3.
    lock_many(&mut cluster, UserId(4), 1);
    cluster.must(unshare("team"));
    cluster.must(unshare("cyd"));
    let refused = cluster.run(share("/d", "team")).expect_err("1,001 locks would have to be deleted");
    assert_eq!(refused.kind, RejectionKind::TooManyRequests);
    cluster.must(share("/d", "cyd"));
    cluster.must(share("/d", "team"));
    assert_eq!(locks_of_bob(&cluster), 0);
    cluster.assert_consistent();
}
