//! The attributes of an entry, their age, and their form for the kernel.

use std::sync::LazyLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use fuser::{FileAttr, FileType, INodeNo};
use ringmaster_protocol::fs::{InodeInfo, InodeKindName, PosixInfo, PosixUpdate};
use rustix::process::{getegid, geteuid};
use tokio::time::Instant;

/// How long attributes are cached: the documented staleness bound of one second, less a margin for the kernel's coarse
/// clock.
pub(crate) const TTL: Duration = Duration::from_millis(950);
pub(crate) const SET_GID: u32 = 0o2000;
const SET_UID: u32 = 0o4000;
/// The buffer size that programs are advised to use. Every `write` is a round trip to this process.
const IO_BYTES: u32 = 128 << 10;

/// The uid and gid of entries without a stored owner: those of this process.
static DEFAULT_OWNER: LazyLock<(u32, u32)> = LazyLock::new(|| (geteuid().as_raw(), getegid().as_raw()));

#[derive(Clone, Copy, Debug)]
pub(crate) struct InodeAttributes {
    pub file_id: u64,
    pub posix: PosixInfo,
    pub size: u64,
    pub version: u64,
    pub origin: u64,
    pub writable: bool,
    pub has_properties: bool,
    pub linked: bool,
    /// The link count. For a directory, 1 means that its subdirectories are not counted, as on ext4.
    pub links: u32,
    /// The time that orders responses: when the request was sent if it was a query, or when it completed if it was a
    /// change. A slow query thus never overwrites the result of a change.
    pub as_of: Instant,
}

impl InodeAttributes {
    pub(crate) fn new(inode: &InodeInfo, as_of: Instant) -> Self {
        let InodeInfo { file_id, posix, size, version, origin, writable, has_properties, .. } = *inode;
        let links = inode.subdirectories.and_then(|count| u32::try_from(count).ok()?.checked_add(2)).unwrap_or(1);
        Self { file_id, posix, size, version, origin, writable, has_properties, linked: true, links, as_of }
    }

    pub(crate) fn is_newer_than(&self, other: &Self) -> bool {
        (self.version, self.as_of) > (other.version, other.as_of)
    }

    pub(crate) fn is_directory(&self) -> bool {
        self.posix.kind == InodeKindName::Directory
    }

    pub(crate) fn mode(&self) -> u32 {
        let default = if self.is_directory() { 0o755 } else { 0o644 };
        self.posix.mode.unwrap_or(if self.writable { default } else { default & 0o555 })
    }

    /// The mode after a write by an unprivileged user, if that changes it.
    pub(crate) fn unprivileged_mode(&self) -> Option<u32> {
        let mode = self.mode();
        let cleared = if mode & 0o010 == 0 { SET_UID } else { SET_UID | SET_GID };
        (mode & cleared != 0).then_some(mode & !cleared)
    }

    pub(crate) fn gid(&self) -> u32 {
        self.posix.gid.unwrap_or(DEFAULT_OWNER.1)
    }

    pub(crate) fn apply(&mut self, set: &PosixUpdate) {
        let old = self.posix;
        self.posix = PosixInfo {
            mode: set.mode.or(old.mode),
            uid: set.uid.or(old.uid),
            gid: set.gid.or(old.gid),
            atime_ns: set.atime_ns.unwrap_or(old.atime_ns),
            mtime_ns: set.mtime_ns.unwrap_or(old.mtime_ns),
            ctime_ns: set.ctime_ns.unwrap_or(old.ctime_ns),
            ..old
        };
    }

    pub(crate) fn for_kernel(&self, ino: u64) -> FileAttr {
        FileAttr {
            ino: INodeNo(ino),
            size: self.size,
            blocks: self.size.div_ceil(512),
            atime: to_time(self.posix.atime_ns),
            mtime: to_time(self.posix.mtime_ns),
            ctime: to_time(self.posix.ctime_ns),
            crtime: UNIX_EPOCH,
            kind: match self.posix.kind {
                InodeKindName::File => FileType::RegularFile,
                InodeKindName::Directory => FileType::Directory,
                InodeKindName::Symlink => FileType::Symlink,
                InodeKindName::Fifo => FileType::NamedPipe,
                InodeKindName::Socket => FileType::Socket,
                InodeKindName::CharDevice => FileType::CharDevice,
                InodeKindName::BlockDevice => FileType::BlockDevice,
            },
            perm: (self.mode() & 0o7777) as u16,
            nlink: if self.linked { self.links } else { 0 },
            uid: self.posix.uid.unwrap_or(DEFAULT_OWNER.0),
            gid: self.gid(),
            rdev: self.posix.rdev,
            blksize: IO_BYTES,
            flags: 0,
        }
    }
}

fn to_time(nanos: i64) -> SystemTime {
    let distance = Duration::from_nanos(nanos.unsigned_abs());
    if nanos < 0 { UNIX_EPOCH - distance } else { UNIX_EPOCH + distance }
}

/// Converts to nanoseconds since the Unix epoch, clamped to the range of an `i64`.
pub(crate) fn to_nanos(time: SystemTime) -> i64 {
    let nanos = |distance: Duration| i64::try_from(distance.as_nanos()).unwrap_or(i64::MAX);
    time.duration_since(UNIX_EPOCH).map_or_else(|before| -nanos(before.duration()), nanos)
}
