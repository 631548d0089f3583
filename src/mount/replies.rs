//! Translates the results of operations into FUSE replies.

use bytes::Bytes;
use fuser::{
    Errno, FileHandle, Generation, ReplyAttr, ReplyCreate, ReplyData, ReplyDirectoryPlus, ReplyEmpty, ReplyEntry,
    ReplyLock, ReplyOpen, ReplyStatfs, ReplyWrite, ReplyXattr,
};
use nix::libc;
use ringmaster_protocol::fs::{LockType, RangeLockInfo};
use ringmaster_types::path::MAX_COMPONENT_BYTES;

use crate::Result;
use crate::volume::{InodeReply, OpenReply, ReaddirEntry, StatfsUsage};

/// The inode generation can be constant, because an inode number is not reused while the kernel knows it.
const GENERATION: Generation = Generation(0);
/// The unit of `statfs`.
const BLOCK: u32 = 4096;

pub(crate) trait Respond: Send + 'static {
    type Value: Send;

    fn respond(self, result: Result<Self::Value>);
}

/// Implements `Respond` for one reply type. It is a macro because the reply types of `fuser` share no trait for sending
/// an error.
macro_rules! respond {
    ($type:ty, |$reply:pat_param, $value:ident: $of:ty| $send:expr) => {
        impl Respond for $type {
            type Value = $of;

            fn respond(self, result: Result<$of>) {
                match (self, result) {
                    ($reply, Ok($value)) => $send,
                    (reply, Err(errno)) => reply.error(errno),
                }
            }
        }
    };
}

respond!(ReplyEmpty, |reply, _done: ()| reply.ok());
respond!(ReplyData, |reply, bytes: Bytes| reply.data(&bytes));
respond!(ReplyWrite, |reply, bytes: u32| reply.written(bytes));
respond!(ReplyAttr, |reply, entry: InodeReply| reply.attr(&entry.ttl, &entry.attr()));
respond!(ReplyEntry, |reply, entry: InodeReply| reply.entry(&entry.ttl, &entry.attr(), GENERATION));
respond!(ReplyOpen, |reply, opened: OpenReply| reply.opened(FileHandle(opened.handle), opened.flags));

respond!(ReplyCreate, |reply, created: (InodeReply, OpenReply)| {
    let (entry, opened) = created;
    reply.created(&entry.ttl, &entry.attr(), GENERATION, FileHandle(opened.handle), opened.flags);
});

respond!(ReplyDirectoryPlus, |mut reply, entries: Vec<ReaddirEntry>| {
    for ReaddirEntry { next, name, entry } in entries {
        let attr = entry.attr();
        if reply.add(attr.ino, next, name, &entry.ttl, &attr, GENERATION) {
            break;
        }
    }
    reply.ok();
});

respond!(ReplyStatfs, |reply, space: StatfsUsage| {
    let (blocks, free) = (space.bytes / u64::from(BLOCK), space.free_bytes / u64::from(BLOCK));
    reply.statfs(blocks, free, free, space.files, space.free_files, BLOCK, MAX_COMPONENT_BYTES as u32, BLOCK);
});

respond!(ReplyLock, |reply, conflict: Option<RangeLockInfo>| match conflict {
    None => reply.locked(0, 0, libc::F_UNLCK, 0),
    Some(lock) => {
        let kind = if lock.kind == LockType::Shared { libc::F_RDLCK } else { libc::F_WRLCK };
        reply.locked(lock.start, lock.end.saturating_sub(1).min(i64::MAX.cast_unsigned()), kind, lock.pid);
    }
});

/// The reply and the size of the caller's buffer. A size of 0 asks for the required size.
impl Respond for (ReplyXattr, u32) {
    type Value = Vec<u8>;

    fn respond(self, result: Result<Vec<u8>>) {
        let (reply, capacity) = self;
        match result {
            Ok(bytes) if capacity == 0 => reply.size(bytes.len() as u32),
            Ok(bytes) if bytes.len() <= capacity as usize => reply.data(&bytes),
            Ok(_) => reply.error(Errno::ERANGE),
            Err(errno) => reply.error(errno),
        }
    }
}
