//! The interface to the log's storage engine: RocksDB (`on_disk`), or its stand-in in the simulator (`model`).
//!
//! A backend stores opaque rows. Batches are atomic and become durable in the order in which they were written. A sync
//! makes all earlier writes durable. A power failure leaves the synced batches and a prefix of the rest.

use std::ops::Range;

/// The metadata stored beside the entries, each under one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LogMark {
    Vote,
    Purged,
    Committed,
    /// The positions that other members have acknowledged to this node.
    PeerAcks,
}

impl LogMark {
    /// The key on the disk, which the checksum of the mark's record covers, too.
    pub(super) const fn key(self) -> &'static [u8] {
        match self {
            Self::Vote => b"vote",
            Self::Purged => b"purged",
            Self::Committed => b"committed",
            Self::PeerAcks => b"recollections",
        }
    }
}

/// Changes that are written together.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogBatch {
    pub(super) ops: Vec<LogOp>,
}

#[derive(Clone, Debug)]
pub(super) enum LogOp {
    Put(u64, Vec<u8>),
    /// Deletes the entries in a range.
    Delete(Range<u64>),
    SetMark(LogMark, Vec<u8>),
}

impl LogBatch {
    pub(super) fn put(&mut self, index: u64, record: Vec<u8>) {
        self.ops.push(LogOp::Put(index, record));
    }

    pub(super) fn delete(&mut self, range: Range<u64>) {
        self.ops.push(LogOp::Delete(range));
    }

    pub(super) fn set_mark(&mut self, mark: LogMark, record: Vec<u8>) {
        self.ops.push(LogOp::SetMark(mark, record));
    }

    /// The size of the batch's entries, including their keys.
    pub(super) fn entry_bytes(&self) -> u64 {
        let size = |op: &LogOp| if let LogOp::Put(_, record) = op { record.len() + size_of::<u64>() } else { 0 };
        self.ops.iter().map(size).sum::<usize>() as u64
    }
}

/// Receives the index and record of each entry. Returns false to end the scan, or an error about that entry.
pub(super) type LogVisitor<'a> = dyn FnMut(u64, &[u8]) -> Result<bool, String> + 'a;

/// Stores the rows of one log. Errors are messages for the operator.
pub(super) trait LogBackend: Send + Sync + 'static {
    /// Writes without a sync. The batch is readable immediately.
    fn write(&self, batch: LogBatch) -> Result<(), String>;

    fn mark(&self, mark: LogMark) -> Result<Option<Vec<u8>>, String>;

    /// Visits the entries of a range in order, in one consistent view.
    fn scan(&self, range: Range<u64>, visit: &mut LogVisitor<'_>) -> Result<(), String>;

    /// Frees the disk space of the entries below `end`, which must be durably deleted. A failure only wastes space.
    fn reclaim(&self, end: u64);

    /// The number of failed background jobs since the backend was opened.
    fn background_errors(&self) -> u64;

    /// Blocks until everything that was written before the call is durable.
    fn sync(&self) -> Result<(), String>;
}
