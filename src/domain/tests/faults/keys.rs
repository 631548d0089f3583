//! Runs every command with access keys that do not allow it.

use std::collections::BTreeSet;

use ringmaster_domain::terms::{FileRef, PathRef};
use ringmaster_domain::{
    AccessKey, ClusterTime, Command, CommandResult, FilePath, Permission, Proposal, RejectionKind, StampedProposal,
    UserId, WallTime, command,
};

use crate::faults::commands::{COMMAND_COUNT, command, command_index, with_live_handles};
use crate::faults::fixture::Fixture;
use crate::faults::populated;
use crate::faults::source::Source;

const USERS: u64 = 3;

/// The scopes of each user's keys.
#[derive(Clone, Copy)]
enum KeyKind {
    /// Read everything.
    Reading,
    /// Change everything, in a directory that no other command names.
    Elsewhere,
    /// Change everything.
    Everywhere,
}

fn key(user: u64, kind: KeyKind) -> AccessKey {
    AccessKey(u128::from(1000 + user * 10) + kind as u128)
}

/// Three users with a key of each kind.
fn with_keys() -> Fixture {
    let mut fixture = populated();
    // Use up the low ids first, because generated commands refer to them.
    for number in 0..10 {
        let path = FilePath::parse(&format!("/filler/{number}")).expect("the path is valid");
        fixture
            .run(command::Mkdir { user: UserId(1), at: PathRef { owner: None, path }, keeps_nothing: false }.into())
            .expect("it is free");
    }
    for user in 1..=USERS {
        let path = FilePath::parse("/elsewhere").expect("the path is valid");
        let at = PathRef { owner: None, path };
        fixture
            .run(command::Mkdir { user: UserId(user), at: at.clone(), keeps_nothing: false }.into())
            .expect("it is free");
        for kind in [KeyKind::Reading, KeyKind::Elsewhere, KeyKind::Everywhere] {
            let (bound_to, permission) = match kind {
                KeyKind::Reading => (None, Permission::Read),
                KeyKind::Elsewhere => (Some(FileRef::Path(at.clone())), Permission::Write),
                KeyKind::Everywhere => (None, Permission::Write),
            };
            let make = command::MakeKey {
                user: UserId(user),
                access_key: key(user, kind),
                name: "test".to_owned(),
                bound_to,
                permission,
                sealed: vec![1],
                ttl_ms: None,
                terms: None,
                manage: false,
                imported_id: None,
            };
            fixture.run(make.into()).expect("there is room");
        }
    }
    fixture
}

fn run_by(fixture: &mut Fixture, key: AccessKey, command: Command) -> CommandResult {
    let (at, wall) = (ClusterTime(fixture.now), WallTime(fixture.now));
    fixture.apply(&StampedProposal { at, wall, proposal: Proposal { key: Some(key), ..Proposal::new(command) } })
}

/// Any key may open a lease of its own, and a reader may subscribe.
fn allows(kind: KeyKind, command: &Command) -> bool {
    matches!(
        (kind, command),
        (_, Command::RenewLease(command::RenewLease { lease: None, .. })) | (KeyKind::Reading, Command::Subscribe(_))
    )
}

/// Every command, with arbitrary fields, is sent with the keys of all users and then without a key. A key that does not
/// allow the command must change nothing.
#[test]
fn no_command_goes_beyond_its_access_key() {
    let mut seed = 7_u64;
    let mut bytes = move || {
        let mut byte = || {
            seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (seed >> 56) as u8
        };
        (0..64).map(|_| byte()).collect::<Vec<u8>>()
    };
    let mut accepted_without_key = BTreeSet::new();
    for _ in 0..1500 {
        let mut fixture = with_keys();
        for _ in 0..40 {
            let made = with_live_handles(command(&mut Source::new(&bytes())), &fixture.counting);
            let before = fixture.counting.store.clone();
            for user in 1..=USERS {
                let kinds = [KeyKind::Reading, KeyKind::Elsewhere, KeyKind::Everywhere];
                let bounded = if made.is_for_programs() { &kinds[..2] } else { &kinds[..] };
                for kind in bounded.iter().filter(|kind| !allows(**kind, &made)) {
                    let answer = run_by(&mut fixture, key(user, *kind), made.clone());
                    assert!(fixture.counting.store == before, "{made:?} has changed something: {answer:?}");
                    if !made.is_for_programs() {
                        let kind = answer.expect_err("no program does this").kind;
                        assert!(matches!(kind, RejectionKind::Forbidden | RejectionKind::Unauthenticated), "{made:?}");
                    }
                }
            }
            if fixture.run(made.clone()).is_ok() {
                accepted_without_key.insert(command_index(&made));
            }
        }
    }
    // The test proves little unless the commands are accepted without a key.
    let missing: Vec<_> = (0..COMMAND_COUNT).filter(|index| !accepted_without_key.contains(index)).collect();
    assert!(missing.len() < COMMAND_COUNT / 4, "never taken in person: {missing:?}");
}
