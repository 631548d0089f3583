//! The interface to the database of one generation: RocksDB (`on_disk`), or its stand-in in the simulator (`model`).
//!
//! A write is atomic. After a power cut the database has the writes up to some point, including all before its last
//! checkpoint.

use std::path::Path;

use ringmaster_domain::{Fault, ReadStore, Table};
use ringmaster_rocks::Backlog;

/// A row to be put, or deleted where there is no value.
pub(crate) type Change = (Table, Vec<u8>, Option<Vec<u8>>);

/// Where a query goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Walk {
    Here,
    /// No further than to what is in memory: it fails where it would have to wait for the disk.
    Cached,
    /// It comes to each row once: what it reads must not drive out what others read again and again.
    Everywhere,
    /// For the simulator's checks, which see through simulated damage.
    Observer,
}

/// Whether the disk is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    Patient,
    /// What would have to wait for the disk, or reads hundreds of rows, fails, and has changed nothing.
    AtOnce,
}

/// How a database is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// It is created if it does not exist.
    Write,
    /// As `Write`, for a database with a damaged block: table files are neither checked nor compacted.
    Corrupt,
    /// Nothing in its folder changes.
    Read,
    /// As `Read`, but it may lack tables, so only `Table::Meta` may be read.
    Verify,
}

/// The rows of one generation.
pub(super) trait Rows: Send + Sync + 'static {
    /// One consistent state, for queries.
    fn view(&self, walk: Walk) -> Box<dyn ReadStore + '_>;

    /// The state of the moment of each read.
    fn latest(&self, pace: Pace) -> Box<dyn ReadStore + '_>;

    /// Not synced.
    fn write(&self, changes: &mut dyn Iterator<Item = Change>, pace: Pace) -> Result<(), Fault>;

    /// Makes a copy in `dir`, durably, of which a generation can be built, and gives it to be read. Others may
    /// write meanwhile: it is of one moment within the call. All that is in it is durable here, too, after the call.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn Rows>>;

    /// How often work in the background failed since the rows were opened.
    fn background_errors(&self) -> u64;

    fn backlog(&self) -> Backlog;

    /// Starts no further compaction while the database is open.
    fn stop_compactions(&self) {}

    /// Gives the keys from `first` to `last` a simulated checksum error.
    fn damage_block(&self, _: Table, _first: &[u8], _last: &[u8]) -> Result<(), Fault> {
        Err(Fault("only a simulated state can be damaged".to_owned()))
    }

    /// Whether there is a simulated checksum error.
    fn has_damaged_block(&self) -> bool {
        false
    }

    /// Writes a table's memtable to a file, where there are such things.
    #[cfg(test)]
    fn flush(&self, _: Table) {}

    /// Whether a scan for a table's first row passes over more than so many deletions, each with the row below it.
    #[cfg(test)]
    fn first_row_is_behind(&self, _: Table, _: u64) -> bool {
        false
    }
}
