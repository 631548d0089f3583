//! Bugs for the tests to catch.
//!
//! A suite that finds nothing says little unless it is known what it would have found. Each [`InjectedBug`] is a mistake that
//! somebody could have made, at the place where it would have been made: `is_injected` guards the line that prevents it. A
//! test plants one, by the hidden key `test.plant`, and the tests that are there for it have to fail;
//! `docs/develop/testing.md` says which do. A process has one bug at most, from its start to its end. Only a build with the feature
//! `plants` can have one: in any other `is_injected` is false when it is compiled, and nothing is left of what it guards.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU8, Ordering};

/// A bug. Its name is the variant's in snake case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// The Raft log is handed to the kernel but never synced.
    NoLogSync,
    /// A copy counts, and a receipt is taken, whatever epoch of its server it comes from.
    NoEpochCheck,
    /// A change of a file's copies takes effect on copies that it was not made for.
    NoPlacementRevCheck,
    /// A deletion takes whichever copy of the blob it finds.
    DeleteWithoutCopyId,
    /// Nobody remembers that an operation took effect.
    LostOperationRecord,
    /// Each node enters the time of its own clock.
    WallClockInApply,
    /// A file is off the list of repairs before its repair is known to hold.
    EarlyDequeue,
    /// A node answers with whatever it has applied.
    ReadWithoutReadIndex,
    /// A snapshot's mark is installed, and its rows are not.
    TornSnapshotInstall,
    /// A query sees one state when it looks at the first rows and another at the next.
    QueryOverTwoSnapshots,
    /// A capability is good for any call.
    CapabilityNotChecked,
    /// A lock is open when its time is over, though no entry of the log has ended it.
    LockExpiredByTheClock,
    /// A file server acknowledges a blob file without syncing its contents.
    #[doc(hidden)]
    NoBlobSync,
    /// A file server acknowledges a blob file without syncing the directory that it was renamed into.
    #[doc(hidden)]
    NoBlobDirectorySync,
    /// A file server acknowledges a packed copy without syncing its segment.
    #[doc(hidden)]
    NoPackSync,
    /// A directory node loses one row while it applies a log entry.
    #[doc(hidden)]
    ApplyDropsRow,
}

impl InjectedBug {
    /// The first twelve bugs. Its length is part of the public API, so [`Self::all`] is the complete list.
    pub const ALL: [Self; 12] = [
        Self::NoLogSync,
        Self::NoEpochCheck,
        Self::NoPlacementRevCheck,
        Self::DeleteWithoutCopyId,
        Self::LostOperationRecord,
        Self::WallClockInApply,
        Self::EarlyDequeue,
        Self::ReadWithoutReadIndex,
        Self::TornSnapshotInstall,
        Self::QueryOverTwoSnapshots,
        Self::CapabilityNotChecked,
        Self::LockExpiredByTheClock,
    ];

    /// The bugs that are not in [`Self::ALL`].
    const ADDITIONAL: &[Self] = &[Self::NoBlobSync, Self::NoBlobDirectorySync, Self::NoPackSync, Self::ApplyDropsRow];

    /// Every bug that can be injected.
    #[doc(hidden)]
    pub fn all() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(Self::ADDITIONAL.iter().copied())
    }

    pub const fn name(self) -> &'static str {
        match self {
            Self::NoLogSync => "no_log_sync",
            Self::NoEpochCheck => "no_epoch_check",
            Self::NoPlacementRevCheck => "no_placement_rev_check",
            Self::DeleteWithoutCopyId => "delete_without_copy_id",
            Self::LostOperationRecord => "lost_operation_record",
            Self::WallClockInApply => "wall_clock_in_apply",
            Self::EarlyDequeue => "early_dequeue",
            Self::ReadWithoutReadIndex => "read_without_read_index",
            Self::TornSnapshotInstall => "torn_snapshot_install",
            Self::QueryOverTwoSnapshots => "query_over_two_snapshots",
            Self::CapabilityNotChecked => "capability_not_checked",
            Self::LockExpiredByTheClock => "lock_expired_by_the_clock",
            Self::NoBlobSync => "no_blob_sync",
            Self::NoBlobDirectorySync => "no_blob_directory_sync",
            Self::NoPackSync => "no_pack_sync",
            Self::ApplyDropsRow => "apply_drops_row",
        }
    }

    const fn number(self) -> u8 {
        self as u8 + 1
    }
}

impl fmt::Display for InjectedBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for InjectedBug {
    type Err = String;

    /// # Errors
    /// When no bug has that name; the message lists them.
    fn from_str(text: &str) -> Result<Self, String> {
        Self::all().find(|plant| plant.name() == text).ok_or_else(|| {
            let names: Vec<_> = Self::all().map(Self::name).collect();
            format!("unknown injected bug \"{text}\": the valid names are {}", names.join(", "))
        })
    }
}

/// The number of the bug, 0 where there is none.
static PLANTED: AtomicU8 = AtomicU8::new(0);

/// Plants a bug in this process, before anything else runs.
pub fn set(plant: InjectedBug) {
    PLANTED.store(plant.number(), Ordering::Relaxed);
}

/// Whether a process of this build can have a bug.
pub const fn is_possible() -> bool {
    cfg!(feature = "injected-bugs")
}

/// Whether this process has the bug.
#[inline]
pub fn is_injected(plant: InjectedBug) -> bool {
    is_possible() && PLANTED.load(Ordering::Relaxed) == plant.number()
}
