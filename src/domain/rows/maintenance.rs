//! The rows of background work: garbage, holds, queued repairs and sweeps.

use super::ReplacedMarker;
use crate::record::Schema;
use crate::record::declare::{numbered, record};
use crate::{ClusterTime, ExtentAt};

record! {
    /// A copy whose bytes are to be deleted. Its key names server, blob and copy.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GarbageRow as "garbage row" {
        pub since: ClusterTime = 1,
        pub deleted_at: Option<ClusterTime> = 2,
        /// The size of the copy if it is an orphan in quarantine, which an inventory found unreferenced. `None` if a
        /// command such as a delete made it garbage.
        pub orphan_bytes: Option<u64> = 3 since Schema::SECOND,
        pub replaced: Option<ReplacedMarker> = 60 since Schema::THIRD,
        /// The orphan may stem from an unnoticed rollback, so it stays until an admin has confirmed the index.
        pub needs_confirmation: bool = 61 since Schema::THIRD,
    }
}

numbered! {
    /// Why an extent needs a repair that no sweep would find.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum RepairReason as "repair reason" {
        /// The number of copies differs from the policy: there were too few servers at the commit, or the sweep after a
        /// policy change could not adjust it. Also used if the copies share a machine although another machine could
        /// take one.
        ShortWrite = 1,
        /// A copy failed its checksums.
        BadCopy = 2,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct QueuedRepair as "repair" {
        pub reason: RepairReason = 1,
        pub since: ClusterTime = 2,
    }
}

numbered! {
    /// A background scan of all extents, for work that cannot be found through the file servers' copy counters.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
    pub enum SweepKind as "sweep" {
        /// `copies` was changed: missing copies are added and surplus copies removed.
        Copies = 1,
        /// Rebalancing: copies move from fuller to emptier servers, and backups to their primaries' successors.
        Balance = 2,
    }
}

impl SweepKind {
    pub const ALL: [Self; 2] = [Self::Copies, Self::Balance];
}

record! {
    /// The progress of a sweep.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Sweep as "sweep" {
        pub since: ClusterTime = 1,
        /// The last extent that was examined.
        pub through: Option<ExtentAt> = 2,
        /// Some extent could not get its copies, because there are too few servers or one is full.
        pub short: bool = 3,
        /// The sweep is idle: it was stopped, or another pass would achieve nothing until a server joins.
        pub resting: bool = 4,
        /// The sweep was requested again after it began, so another pass follows.
        pub again: bool = 5 since Schema::FIRST,
        /// `copies` changed before an earlier change was complete, so some files may have too many copies and others
        /// too few.
        pub mixed: bool = 6 since Schema::SECOND,
    }
}

record! {
    /// Suspends the deletion of garbage until it expires or is released.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GarbageHold as "hold" {
        pub since: ClusterTime = 1,
        pub expires_at: ClusterTime = 2,
    }
}
