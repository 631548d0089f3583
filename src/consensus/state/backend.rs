//! The interface to one database of the replicated state: RocksDB (`on_disk`), or its stand-in in the simulator
//! (`model`). Each installed snapshot creates a new such database, called a generation.
//!
//! A write is atomic. After a power cut the database has the writes up to some point, including all before its last
//! checkpoint.

use std::path::Path;

use ringmaster_domain::{Fault, ReadStore, Table};
use ringmaster_rocks::RocksBacklog;

/// A row to write, or to delete if the value is `None`.
pub(crate) type StateRowChange = (Table, Vec<u8>, Option<Vec<u8>>);

/// How a view uses the cache and the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateViewKind {
    Normal,
    /// Reads fail if they would have to wait for the disk.
    Cached,
    /// Each row is read once, so reads must not evict frequently used blocks from the cache.
    FullScan,
    /// For the simulator's checks. Reads succeed even in a block with a simulated checksum error.
    Observer,
}

/// Whether an operation may wait for the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IoMode {
    Blocking,
    /// An operation fails without effect if it would wait for the disk or read hundreds of rows.
    NonBlocking,
}

/// How a database is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StateOpenMode {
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
pub(super) trait StateBackend: Send + Sync + 'static {
    /// One consistent state, for queries.
    fn view(&self, kind: StateViewKind) -> Box<dyn ReadStore + '_>;

    /// Reads without a snapshot: each read sees the latest write.
    fn latest(&self, mode: IoMode) -> Box<dyn ReadStore + '_>;

    /// Writes atomically, without a sync.
    fn write(&self, changes: &mut dyn Iterator<Item = StateRowChange>, mode: IoMode) -> Result<(), Fault>;

    /// Creates a durable copy in `dir` and opens it for reading. Writes may continue; the copy is from one moment
    /// during the call. The copied writes become durable in this database too.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn StateBackend>>;

    /// The number of failed background jobs since the database was opened.
    fn background_errors(&self) -> u64;

    fn backlog(&self) -> RocksBacklog;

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

    /// Flushes a table's memtable, if the backend has one.
    #[cfg(test)]
    fn flush(&self, _: Table) {}

    /// Whether a scan for a table's first row skips more than the given number of deleted rows.
    #[cfg(test)]
    fn first_row_is_behind(&self, _: Table, _: u64) -> bool {
        false
    }
}
