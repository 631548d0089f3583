//! Locks on files and directories.

use super::*;
use crate::rows::{DepthRow, Lock};
use crate::terms::NewLock;
use crate::{Depth, LockSeed};

pub(super) fn rows(golden: &mut Golden) {
    golden.add(
        "row.lock",
        &Lock {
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
        },
    );
    golden.add("row.locked_directory", &DepthRow(Depth::Zero));
}

pub(super) fn commands(golden: &mut Golden) {
    let user = UserId(1);
    golden.command(
        "lock",
        Command::Lock(command::Lock { user, file: FileRef::Id(FileId(12)), lock: NewLock::plain(60_000, digest(4)) }),
    );
    let lock =
        NewLock { seed: LockSeed(5), depth: Depth::Zero, note: "<a/>".to_owned(), ..NewLock::plain(60_000, digest(4)) };
    let locked = command::Write { locked: Some(lock), ..command::Write::new(user, at(), new_content()) };
    golden.command("write.locked", locked.into());
    golden.command("renew", Command::Renew(command::Renew { user, lock: proof(), ttl_ms: 60_000 }));
    golden.command("unlock", Command::Unlock(command::Unlock { user, lock: proof() }));
}
