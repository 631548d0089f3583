//! Locks on files and directories.

use super::*;
use crate::rows::{DepthRow, Lock};
use crate::terms::NewLock;
use crate::{Depth, LockSeed};

pub(super) fn rows(golden: &mut GoldenRecords) {
    let lock = Lock {
        owner: UserId(1),
        mac_hash: digest(4),
        fence: Fence(8),
        ttl_ms: 60_000,
        expires_at: ClusterTime(9),
        wall_expires_at: WallTime(10),
        tree: UserId(2),
        seed: LockSeed(5),
        depth: None,
        note: "<a/>".to_owned(),
        shared: false,
        others: Vec::new(),
    };
    golden.add("row.lock", &lock);
    let shared = Lock { shared: true, ..lock };
    golden.add("row.lock.shared", &Lock { others: vec![Lock { fence: Fence(9), ..shared.clone() }], ..shared });
    golden.add("row.locked_directory", &DepthRow(Depth::Zero));
}

pub(super) fn commands(golden: &mut GoldenRecords) {
    let user = UserId(1);
    golden.command(
        "lock",
        Command::Lock(command::Lock { user, file: FileRef::Id(FileId(12)), lock: NewLock::plain(60_000, digest(4)) }),
    );
    let lock =
        NewLock { seed: LockSeed(5), depth: Depth::Zero, note: "<a/>".to_owned(), ..NewLock::plain(60_000, digest(4)) };
    let locked = command::Write { locked: Some(lock), ..command::Write::new(user, at(), new_content()) };
    golden.command("write.locked", locked.into());
    let lock = NewLock { shared: true, ..NewLock::plain(60_000, digest(4)) };
    golden.command("lock.shared", command::Lock { user, file: FileRef::Id(FileId(12)), lock }.into());
    let moved = command::Move { as_version: true, ..command::Move::new(user, FileRef::Id(FileId(12)), at()) };
    golden.command("move.as_version", moved.into());
    golden.command("renew", Command::Renew(command::Renew { user, lock: proof(), ttl_ms: 60_000 }));
    golden.command("unlock", Command::Unlock(command::Unlock { user, lock: proof() }));
}
