//! The leases of mounts, and the advisory locks that they hold. A mount renews its lease periodically, and loses its
//! locks when the lease expires.

use crate::record::declare::record;
use crate::{AccessKey, ClusterTime, FileId, Schema};

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Lease as "lease" {
        /// The access key that opened the lease, and the only one that can use it. If it is `None`, only requests
        /// without an access key can.
        pub key: Option<AccessKey> = 1,
        pub expires_at: ClusterTime = 2,
        /// The files on which it holds locks, sorted. They may have been deleted.
        pub files: Vec<FileId> = 3,
        /// Each renewal checks the permissions of only some locked files. These are the files still to be checked. If
        /// there are none, the next renewal starts again with all files.
        pub unchecked: Vec<FileId> = 80 since Schema::THIRD,
        /// The lease cannot be used any more, and `Expire` releases its remaining locks.
        pub has_ended: bool = 81 since Schema::THIRD,
    }
}

record! {
    /// An advisory lock on the bytes `start..end`. It excludes other locks, never reads or writes.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct RangeLock as "range lock" {
        pub lease: u64 = 1,
        /// The client's name for the process or open file that holds it.
        pub holder: u64 = 2,
        /// Taken by `flock`. Such locks and those of `fcntl` do not affect each other.
        pub flock: bool = 3,
        pub start: u64 = 4,
        pub end: u64 = 5,
        pub exclusive: bool = 6,
        pub pid: u32 = 7,
    }
}

impl RangeLock {
    pub(crate) fn has_holder_of(&self, other: &Self) -> bool {
        (self.lease, self.holder, self.flock) == (other.lease, other.holder, other.flock)
    }

    pub(crate) fn conflicts_with(&self, other: &Self) -> bool {
        let overlaps = self.flock == other.flock && self.start < other.end && other.start < self.end;
        overlaps && (self.exclusive || other.exclusive) && !self.has_holder_of(other)
    }
}

record! {
    /// All advisory locks on one file.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub struct RangeLocks as "range locks" {
        pub locks: Vec<RangeLock> = 1,
    }
}
