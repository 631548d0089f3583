//! The result of measuring redundancy.

use crate::ExtentAt;
use crate::query::MaintenanceBacklog;
use crate::redundancy::Margin;
use crate::tables::MAX_COPIES;

/// Some extents, and the files that they belong to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataAmount {
    /// The files for which the extents were stored. An upload in progress counts as a file; a file that a user has
    /// copied counts once, because the duplicate shares its extents.
    pub files: u64,
    /// The size of the extents, one copy each.
    pub bytes: u64,
}

/// How much data has less redundancy than the policy's target. The default value says that nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedundancyReport {
    /// Whether all data was measured with the present servers and policy. Otherwise more data may be under-replicated
    /// than is reported.
    pub is_current: bool,
    /// The under-replicated data, indexed by its number of valid copies. A file is counted under the extent that has
    /// the fewest.
    pub by_copies: [DataAmount; MAX_COPIES as usize + 1],
    /// Unreadable data that an admin has written off. It is part of no other field.
    pub written_off: DataAmount,
    /// The bytes that repair must copy to bring all readable data to the target.
    pub bytes_to_copy: u64,
    /// A lower bound for the number of failures that would make any extent unreadable.
    pub weakest: Margin,
    /// A few of the under-replicated extents.
    pub examples: Vec<ExtentAt>,
}

impl RedundancyReport {
    pub const fn unreadable(&self) -> DataAmount {
        self.by_copies[0]
    }

    pub const fn last_copy(&self) -> DataAmount {
        self.by_copies[1]
    }

    /// The data that can be read, but is on fewer disks, machines or zones than the target.
    pub fn endangered(&self) -> DataAmount {
        self.by_copies[1..].iter().fold(DataAmount::default(), |sum, amount| DataAmount {
            files: sum.files + amount.files,
            bytes: sum.bytes.saturating_add(amount.bytes),
        })
    }

    /// The number of pending repairs. It is 0 only if nothing is queued and no file was found to be under-replicated.
    pub fn pending(&self, maintenance: &MaintenanceBacklog) -> u64 {
        match maintenance.pending() {
            0 => self.short_files(),
            queued => queued,
        }
    }

    /// The files that are unreadable or endangered.
    pub fn short_files(&self) -> u64 {
        self.by_copies.iter().map(|amount| amount.files).sum()
    }
}
