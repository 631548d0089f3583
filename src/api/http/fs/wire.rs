//! Converts between the state machine's inodes and their JSON.

use ringmaster_directory::service::files::ChangedInode;
use ringmaster_domain::FileId;
use ringmaster_domain::posix::{ChildRef, Inode, InodeKind, PosixAttributes, PosixChange, UnixNanos};
use ringmaster_protocol::fs;

pub(crate) const fn posix(posix: &PosixAttributes) -> fs::PosixInfo {
    let kind = match posix.kind {
        InodeKind::File => fs::InodeKindName::File,
        InodeKind::Directory => fs::InodeKindName::Directory,
        InodeKind::Symlink => fs::InodeKindName::Symlink,
        InodeKind::Fifo => fs::InodeKindName::Fifo,
        InodeKind::Socket => fs::InodeKindName::Socket,
        InodeKind::CharDevice => fs::InodeKindName::CharDevice,
        InodeKind::BlockDevice => fs::InodeKindName::BlockDevice,
    };
    let PosixAttributes { mode, uid, gid, rdev, atime, mtime, ctime, .. } = *posix;
    fs::PosixInfo { kind, mode, uid, gid, rdev, atime_ns: atime.0, mtime_ns: mtime.0, ctime_ns: ctime.0 }
}

pub(super) fn inode(inode: Inode) -> fs::InodeInfo {
    fs::InodeInfo {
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

pub(super) fn changed(changed: ChangedInode) -> fs::InodeChangeResponse {
    fs::InodeChangeResponse { inode: inode(changed.inode), parents: changed.parents.into_iter().map(inode).collect() }
}

pub(super) const fn kind(kind: fs::InodeKindName) -> InodeKind {
    match kind {
        fs::InodeKindName::File => InodeKind::File,
        fs::InodeKindName::Directory => InodeKind::Directory,
        fs::InodeKindName::Symlink => InodeKind::Symlink,
        fs::InodeKindName::Fifo => InodeKind::Fifo,
        fs::InodeKindName::Socket => InodeKind::Socket,
        fs::InodeKindName::CharDevice => InodeKind::CharDevice,
        fs::InodeKindName::BlockDevice => InodeKind::BlockDevice,
    }
}

pub(super) fn posix_change(set: fs::PosixUpdate) -> PosixChange {
    let fs::PosixUpdate { mode, uid, gid, atime_ns, mtime_ns, ctime_ns } = set;
    PosixChange {
        mode,
        uid,
        gid,
        atime: atime_ns.map(UnixNanos),
        mtime: mtime_ns.map(UnixNanos),
        ctime: ctime_ns.map(UnixNanos),
    }
}

pub(super) fn child_ref(child: fs::ChildSelector) -> ChildRef {
    ChildRef { parent: FileId(child.parent), name: child.name }
}
