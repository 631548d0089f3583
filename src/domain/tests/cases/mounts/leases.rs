//! Advisory locks and their leases.

use std::collections::BTreeMap;

use ringmaster_domain::posix::LEASE_MS;
use ringmaster_domain::rows::RangeLock;

use super::*;

fn new_lease(cluster: &mut Cluster, user: UserId) -> u64 {
    cluster.handle(command::RenewLease { user, lease: None })
}

#[test]
fn random_locks_match_a_model_of_single_bytes() {
    let (mut cluster, mut random) = (with_file(), Random(1));
    let (file_id, mut leases) = (cluster.inode("/b/f").file_id, [(); 2].map(|()| new_lease(&mut cluster, ADA)));
    // (lease and holder, flock, byte) → exclusive
    let mut held: BTreeMap<((u64, u64), bool, u64), bool> = BTreeMap::new();
    for _ in 0..3000 {
        if random.below(60) == 0 {
            cluster.step(command::EndLease { user: ADA, lease: leases[0] });
            held.retain(|(owner, ..), _| owner.0 != leases[0]);
            leases = [leases[1], new_lease(&mut cluster, ADA)];
        }
        let (lease, holder, start) = (random.choose(&leases), random.below(2), random.below(16));
        let (end, [flock, exclusive, unlock]) =
            (start + 1 + random.below(6), [5, 2, 3].map(|odds| random.below(odds) == 0));
        let lock = RangeLock { lease, holder, flock, start, end, exclusive, pid: 1 };
        let conflicts = held.iter().any(|((owner, is_flock, byte), is_exclusive)| {
            *owner != (lease, holder)
                && *is_flock == flock
                && (start..end).contains(byte)
                && (exclusive || *is_exclusive)
        });
        let found = query::conflicting_lock(&cluster.store, ADA, file_id, &lock).expect("no fault").expect("a file");
        assert_eq!(found.is_some(), conflicts);
        let refusal = cluster.run(command::SetRangeLock { user: ADA, file_id, lock, unlock }.into()).err();
        assert_eq!(refusal.map(|it| it.kind), (conflicts && !unlock).then_some(RejectionKind::Locked));
        for key in (start..end).map(|byte| ((lease, holder), flock, byte)) {
            if unlock {
                held.remove(&key);
            } else if !conflicts {
                held.insert(key, exclusive);
            }
        }
    }
    cluster.pass_time(LEASE_MS);
    assert_eq!([Table::Leases, Table::RangeLocks].map(|table| cluster.number_of_rows(table)), [0; 2]);
}

#[test]
fn an_expired_lease_frees_its_locks_and_fences_its_patches() {
    let mut cluster = with_file();
    cluster.share("/b", "bob");
    let (file_id, [hers, his]) = (cluster.inode("/b/f").file_id, [ADA, BOB].map(|user| new_lease(&mut cluster, user)));
    let lock = |user, lease, exclusive| {
        let lock = RangeLock { lease, holder: 1, flock: false, start: 0, end: u64::MAX, exclusive, pid: 1 };
        command::SetRangeLock { user, file_id, lock, unlock: false }
    };
    let write = command::Patch { lease: Some(hers), ..patch("/b/f", no_edit()) };
    assert_eq!(cluster.refusal_of(lock(BOB, his, true)), RejectionKind::Forbidden);
    assert_eq!(cluster.refusal_of(lock(BOB, hers, false)), RejectionKind::VersionConflict);
    cluster.step(lock(ADA, hers, true));
    cluster.pass_time(LEASE_MS - 1);
    cluster.step(command::RenewLease { user: BOB, lease: Some(his) });
    cluster.step(write.clone());
    assert_eq!(cluster.refusal_of(lock(BOB, his, false)), RejectionKind::Locked);
    cluster.pass_time(1);
    cluster.step(lock(BOB, his, false));
    assert_eq!(cluster.refusal_of(write), RejectionKind::VersionConflict);
}

#[test]
fn a_lease_is_not_renewed_once_its_locks_exceed_its_users_access() {
    let share = |permission| command::Share { user: ADA, file: file("/b"), with: "bob".to_owned(), permission };
    let unshare = command::Unshare { user: ADA, file: file("/b"), with: "bob".to_owned() };
    // `None` deletes the file's folder.
    let changes: [(Option<Command>, bool, bool); 5] = [
        (Some(unshare.into()), false, false),
        (Some(command::Move::new(ADA, file("/b/f"), at("/private")).into()), false, false),
        (Some(share(Permission::Read).into()), true, false),
        (Some(share(Permission::Read).into()), false, true),
        (None, true, true),
    ];
    for (change, exclusive, is_renewed) in changes {
        let mut cluster = with_file();
        cluster.step(share(Permission::Write));
        let (file_id, lease) = (cluster.inode("/b/f").file_id, new_lease(&mut cluster, BOB));
        let lock = RangeLock { lease, holder: 1, flock: true, start: 0, end: u64::MAX, exclusive, pid: 1 };
        cluster.step(command::SetRangeLock { user: BOB, file_id, lock, unlock: false });
        match change.clone() {
            Some(change) => cluster.must(change),
            None => cluster.delete("/b").expect("it is deleted"),
        };
        cluster.pass_time(LEASE_MS / 2);
        let refusal = cluster.run(command::RenewLease { user: BOB, lease: Some(lease) }.into()).err();
        assert_eq!(refusal.map(|it| it.kind), (!is_renewed).then_some(RejectionKind::VersionConflict), "{change:?}");
        cluster.pass_time(LEASE_MS / 2);
        assert_eq!(cluster.number_of_rows(Table::RangeLocks) > 0, is_renewed, "{change:?}");
    }
}

#[test]
fn leases_and_drafts_are_limited_per_user() {
    let mut cluster = with_file();
    for (open, limit) in
        [(Command::from(command::RenewLease { user: ADA, lease: None }), 256), (open_draft("/b/f", true).into(), 512)]
    {
        assert_eq!((0..1000).take_while(|_| cluster.run(open.clone()).is_ok()).count(), limit);
        assert_eq!(cluster.refusal_of(open), RejectionKind::TooManyRequests);
    }
}
