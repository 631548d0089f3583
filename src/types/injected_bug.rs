//! Bugs for the tests to catch.
//!
//! Injected bugs prove that the tests can fail. Each [`InjectedBug`] is a plausible mistake, and `is_injected` guards
//! the line that prevents it. A test injects one through the hidden key `test.plant`, and the tests listed for it in
//! `docs/develop/testing.md` must then fail. A process has at most one bug, for its entire lifetime. Without the
//! feature `injected-bugs`, `is_injected` is constantly false and the faulty paths are compiled out.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU8, Ordering};

/// A bug that tests can inject. Its name is the variant's name in snake case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// The Raft log is handed to the kernel but never synced.
    NoLogSync,
    /// Copies and receipts are accepted regardless of their server's epoch.
    NoEpochCheck,
    /// A placement change is applied even if the file's copies have changed since it was planned.
    NoPlacementRevCheck,
    /// A deletion removes any copy of the blob, ignoring the copy id.
    DeleteWithoutCopyId,
    /// No idempotency record is stored for an applied operation.
    LostOperationRecord,
    /// Each node uses its own wall clock when it applies an entry.
    WallClockInApply,
    /// A file leaves the repair queue before its repair is confirmed.
    EarlyDequeue,
    /// A node serves reads from its local state, without ReadIndex.
    ReadWithoutReadIndex,
    /// A snapshot is marked as installed, but its rows are not installed.
    TornSnapshotInstall,
    /// A query reads its first rows from one state and later rows from another.
    QueryOverTwoSnapshots,
    /// Any capability is accepted for any call.
    CapabilityNotChecked,
    /// A lock is treated as released at its deadline, although no log entry has expired it.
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
        Self::all().find(|bug| bug.name() == text).ok_or_else(|| {
            let names: Vec<_> = Self::all().map(Self::name).collect();
            format!("unknown injected bug \"{text}\": the valid names are {}", names.join(", "))
        })
    }
}

/// The number of the injected bug, or 0 for none.
static INJECTED: AtomicU8 = AtomicU8::new(0);

/// Injects a bug into this process. Call it before anything else runs.
pub fn set(bug: InjectedBug) {
    INJECTED.store(bug.number(), Ordering::Relaxed);
}

/// Whether a process of this build can have a bug.
pub const fn is_possible() -> bool {
    cfg!(feature = "injected-bugs")
}

/// Whether this process has the bug.
#[inline]
pub fn is_injected(bug: InjectedBug) -> bool {
    is_possible() && INJECTED.load(Ordering::Relaxed) == bug.number()
}
