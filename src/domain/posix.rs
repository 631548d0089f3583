//! POSIX attributes, and the argument types of the commands that a mount uses. Attributes are stored for clients and
//! never grant access.

use std::ops::Range;

use super::record::declare::{numbered, record};
use super::record::{FieldPayload, RecordValue, RecordWriter, WireType};
use super::terms::NewExtent;
use super::{Fault, FileId, Version, WallTime};

/// The most writes and holes in one patch. Each rewrites one path of the content's tree, about 60 rows in a fragmented
/// file.
pub const MAX_PATCH_RANGES: usize = 16;
/// The most data in one patch, which is stored as one blob.
pub const MAX_PATCH_BYTES: u64 = 64 << 20;
/// The maximum number of slices (the ranges of stored data that make up a patched file) that one compaction replaces.
pub const MAX_COMPACTED_SLICES: usize = 1024;
/// Linux's limit for the target of a symbolic link.
pub const MAX_LINK_BYTES: u64 = 4095;
/// A lease, under which a mount holds its advisory locks, ends after this time without renewal.
pub const LEASE_MS: u64 = 30_000;
/// A draft, which is a private copy of a file's content, ends after this time without a patch.
pub const DRAFT_MS: u64 = 10 * 60_000;

/// Nanoseconds since the Unix epoch: the years 1678 to 2261.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct UnixNanos(pub i64);

impl From<WallTime> for UnixNanos {
    fn from(time: WallTime) -> Self {
        Self(i64::try_from(time.0).unwrap_or(i64::MAX).saturating_mul(1_000_000))
    }
}

impl UnixNanos {
    /// `None` before 1970.
    pub(crate) fn to_wall(self) -> Option<WallTime> {
        u64::try_from(self.0).ok().map(|nanos| WallTime(nanos / 1_000_000))
    }
}

impl RecordValue for UnixNanos {
    const WIRE: WireType = u64::WIRE;

    fn put(&self, out: &mut RecordWriter) {
        self.0.cast_unsigned().put(out);
    }

    fn take(payload: FieldPayload<'_>) -> Result<Self, Fault> {
        u64::take(payload).map(|bits| Self(bits.cast_signed()))
    }
}

numbered! {
    /// To the other APIs, every kind but a directory is a file. A symbolic link's content is its target.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum InodeKind as "kind of inode" {
        File = 1,
        Directory = 2,
        Symlink = 3,
        Fifo = 4,
        Socket = 5,
        CharDevice = 6,
        BlockDevice = 7,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct PosixAttributes as "POSIX attributes" {
        pub kind: InodeKind = 1,
        /// The twelve permission bits. Where this or an id is `None`, the client chooses.
        pub mode: Option<u32> = 2,
        pub uid: Option<u32> = 3,
        pub gid: Option<u32> = 4,
        pub rdev: u32 = 5,
        pub atime: UnixNanos = 6,
        pub mtime: UnixNanos = 7,
        pub ctime: UnixNanos = 8,
        /// The version that the kind and the times describe; 0 for a directory. See `Entry::posix`.
        pub version: Version = 9,
    }
}

record! {
    /// The attributes that a command sets. `ctime` defaults to the time of the commit.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
    pub struct PosixChange as "change of POSIX attributes" {
        pub mode: Option<u32> = 1,
        pub uid: Option<u32> = 2,
        pub gid: Option<u32> = 3,
        pub atime: Option<UnixNanos> = 4,
        pub mtime: Option<UnixNanos> = 5,
        pub ctime: Option<UnixNanos> = 6,
    }
}

record! {
    /// An entry as a mount sees it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Inode as "inode" {
        pub file_id: FileId = 1,
        pub name: String = 2,
        pub posix: PosixAttributes = 3,
        pub size: u64 = 4,
        /// See `PatchLineage::origin`; 0 for a directory.
        pub origin: Version = 5,
        pub writable: bool = 6,
        pub has_properties: bool = 7,
        /// The number of subdirectories. `None` for a file, and if it is unknown: schema 1 did not count them, and
        /// counting starts only once a directory is empty.
        pub subdirectories: Option<u64> = 8,
    }
}

record! {
    /// A name in a directory, wherever that directory has been moved.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ChildRef as "name in a directory" {
        pub parent: FileId = 1,
        pub name: String = 2,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct ByteRange as "range of bytes" {
        pub offset: u64 = 1,
        pub length: u64 = 2,
    }
}

impl ByteRange {
    pub const fn range(self) -> Range<u64> {
        self.offset..self.offset.saturating_add(self.length)
    }
}

record! {
    /// A change of some bytes. The fields take effect in their order.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct ContentEdit as "edit" {
        /// The new size, smaller or larger.
        pub truncate: Option<u64> = 1,
        /// Ranges that become zeros. They do not extend the content.
        pub holes: Vec<ByteRange> = 2,
        /// The destinations of consecutive parts of `data`.
        pub writes: Vec<ByteRange> = 3,
        /// A shorter content grows to this size.
        pub extend: u64 = 4,
        /// The number of bytes at the end of `data` that are appended.
        pub append: u64 = 5,
        pub data: Option<NewExtent> = 6,
        /// The content may not grow beyond this: the proposing node's `limits.max_file_bytes`.
        pub max_size: u64 = 7,
    }
}
