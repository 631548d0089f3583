//! The result of measuring redundancy.

use crate::ExtentAt;
use crate::query::MaintenanceBacklog;
use crate::redundancy::Margin;
use crate::tables::MAX_COPIES;

/// Some extents, and the files that they belong to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataAmount {
    /// The files for which the extents were stored. An upload in progress counts as a file; a copy of a file does not.
    pub files: u64,
    /// The size of the extents, one copy each.
    pub bytes: u64,
}

/// The default value says that nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RedundancyReport {
    /// Whether all data was measured under the present conditions. Otherwise more may be short than is reported.
    pub is_current: bool,
    /// The data that is short of the target, by the number of copies that count. A file counts with its weakest extent.
    pub by_copies: [DataAmount; MAX_COPIES as usize + 1],
    /// Unreadable data that an admin has written off. It is part of no other field.
    pub written_off: DataAmount,
    /// The bytes that repair must copy to bring all readable data to the target.
    pub bytes_to_copy: u64,
    /// A lower bound for the margin of every extent.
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

    /// The pending repairs, which are 0 only if nothing is queued and no file was found short.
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
