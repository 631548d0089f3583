//! Converts between the state machine's inodes and their JSON.

use ringmaster_directory::service::files::ChangedInode;
use ringmaster_domain::FileId;
use ringmaster_domain::posix::{ChildRef, Inode, InodeKind, Nanos, Posix, PosixChange};
use ringmaster_protocol::fs;

pub(crate) const fn posix(posix: &Posix) -> fs::Posix {
    let kind = match posix.kind {
        InodeKind::File => fs::InodeKind::File,
        InodeKind::Directory => fs::InodeKind::Directory,
        InodeKind::Symlink => fs::InodeKind::Symlink,
        InodeKind::Fifo => fs::InodeKind::Fifo,
        InodeKind::Socket => fs::InodeKind::Socket,
        InodeKind::CharDevice => fs::InodeKind::CharDevice,
        InodeKind::BlockDevice => fs::InodeKind::BlockDevice,
    };
    let Posix { mode, uid, gid, rdev, atime, mtime, ctime, .. } = *posix;
    fs::Posix { kind, mode, uid, gid, rdev, atime_ns: atime.0, mtime_ns: mtime.0, ctime_ns: ctime.0 }
}

pub(super) fn inode(inode: Inode) -> fs::Inode {
    fs::Inode {
        file_id: inode.file_id.0,
        name: inode.name,
        posix: posix(&inode.posix),
        size: inode.size,
        version: inode.posix.version.0,
        origin: inode.origin.0,
        writable: inode.writable,
        has_properties: inode.has_properties,
        subdirectories: inode.subdirectories,
    }
}

pub(super) fn changed(changed: ChangedInode) -> fs::Changed {
    fs::Changed { inode: inode(changed.inode), parents: changed.parents.into_iter().map(inode).collect() }
}

pub(super) const fn kind(kind: fs::InodeKind) -> InodeKind {
    match kind {
        fs::InodeKind::File => InodeKind::File,
        fs::InodeKind::Directory => InodeKind::Directory,
        fs::InodeKind::Symlink => InodeKind::Symlink,
        fs::InodeKind::Fifo => InodeKind::Fifo,
        fs::InodeKind::Socket => InodeKind::Socket,
        fs::InodeKind::CharDevice => InodeKind::CharDevice,
        fs::InodeKind::BlockDevice => InodeKind::BlockDevice,
    }
}

pub(super) fn posix_change(set: fs::PosixChange) -> PosixChange {
    let fs::PosixChange { mode, uid, gid, atime_ns, mtime_ns, ctime_ns } = set;
    PosixChange { mode, uid, gid, atime: atime_ns.map(Nanos), mtime: mtime_ns.map(Nanos), ctime: ctime_ns.map(Nanos) }
}

pub(super) fn child_ref(child: fs::Child) -> ChildRef {
    ChildRef { parent: FileId(child.parent), name: child.name }
}
