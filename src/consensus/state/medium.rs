//! What the state lies on: RocksDB (`on_disk`), or memory (`in_memory`).
//!
//! The state is kept in generations. One is current; the next is built beside it and takes its place as a whole. A medium
//! promises this: a write is whole or not at all; after a power cut a generation has the writes up to some point, and at
//! least all before its last checkpoint; which generation is current changes durably, when it is said.

use std::path::Path;

use ringmaster_domain::{Fault, ReadStore, Table};
use ringmaster_rocks::Backlog;

/// A row to be put, or deleted where there is no value.
pub(crate) type Change = (Table, Vec<u8>, Option<Vec<u8>>);

/// The note of a generation that disagrees with a quorum. It holds the reason. Such a generation is never opened again,
/// and is moved aside instead of deleted.
pub(super) const DISAGREES: &str = "DISAGREES";

/// Where a query goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Walk {
    Here,
    /// No further than to what is in memory: it fails where it would have to wait for the disk.
    Cached,
    /// It comes to each row once: what it reads must not drive out what others read again and again.
    Everywhere,
}

/// Whether the disk is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pace {
    Patient,
    /// What would have to wait for the disk, or reads hundreds of rows, fails, and has changed nothing.
    AtOnce,
}

/// The rows of one generation. They stay while anybody holds this.
pub(super) trait Rows: Send + Sync + 'static {
    /// One consistent state, for queries.
    fn view(&self, walk: Walk) -> Box<dyn ReadStore + '_>;

    /// The state of the moment of each read.
    fn latest(&self, pace: Pace) -> Box<dyn ReadStore + '_>;

    /// Not synced.
    fn write(&self, changes: &mut dyn Iterator<Item = Change>, pace: Pace) -> Result<(), Fault>;

    /// Makes a copy in `dir`, durably, of which [`Medium::build`] can make a generation, and gives it to be read. Others may
    /// write meanwhile: it is of one moment within the call. All that is in it is durable here, too, after the call.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn ReadStore>>;

    /// How often work in the background failed since the rows were opened.
    fn background_errors(&self) -> u64;

    fn backlog(&self) -> Backlog;

    /// Where they are, for messages.
    fn place(&self) -> &Path;

    /// Reads a note: a small file that belongs to this generation and is not part of its checkpoints.
    fn note(&self, name: &str) -> anyhow::Result<Option<Vec<u8>>>;

    /// Writes a note, atomically and durably.
    fn set_note(&self, name: &str, bytes: &[u8]) -> anyhow::Result<()>;

    /// Has them removed with the last who holds them.
    fn retire(&self);

    /// Writes a table's memtable to a file, where there are such things.
    #[cfg(test)]
    fn flush(&self, _: Table) {}

    /// Whether a scan for a table's first row passes over more than so many deletions, each with the row below it.
    #[cfg(test)]
    fn first_row_is_behind(&self, _: Table, _: u64) -> bool {
        false
    }
}

/// Where the generations of one state are.
pub(super) trait Medium: Send + Sync + 'static {
    /// Opens the current generation, or makes an empty one.
    fn open(&self) -> anyhow::Result<Box<dyn Rows>>;

    /// Removes the other generations. To be called once the current one is known to be sound.
    fn sweep(&self) -> anyhow::Result<()>;

    /// Opens a checkpoint without changing it. Only `Table::Meta` may be read.
    fn read(&self, checkpoint: &Path) -> anyhow::Result<Box<dyn ReadStore>>;

    /// Builds the generation after the current one from a checkpoint, which stays as it is.
    fn build(&self, checkpoint: &Path) -> anyhow::Result<Box<dyn Rows>>;

    /// Makes what was built last current.
    fn switch(&self) -> anyhow::Result<()>;
}
