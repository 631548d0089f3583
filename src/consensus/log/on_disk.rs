//! The log in RocksDB.
//!
//! `entries` is keyed by the big-endian index, so keys sort in log order. `marks` has one key for each item of
//! metadata, such as the vote and the commit position. Marks are overwritten constantly, so they are kept apart from
//! the entries, which are only appended, truncated or purged.

use std::ops::Range;
use std::path::Path;

use rocksdb::{ColumnFamily, ColumnFamilyDescriptor, DB, Direction, IteratorMode, ReadOptions, WriteBatch};

use super::super::damage::{self, DamagedStoreError};
use super::backend::{LogBackend, LogBatch, LogMark, LogOp, LogVisitor};
use super::torn_tail::{self, RemovedTail};

const ENTRIES: &str = "entries";
const MARKS: &str = "marks";

/// The total size of the log's memtables. It is small, because entries are also in the write-ahead log, and are read
/// again immediately or never.
const WRITE_BUFFERS: usize = 32 << 20;

pub(super) struct RocksLogBackend(DB);

impl RocksLogBackend {
    /// Opens the log. If its only damage is a torn tail (a last write left incomplete by a power failure), that is
    /// removed.
    ///
    /// # Errors
    /// [`DamagedStoreError`], or the reason why the files cannot be read.
    pub(super) fn open(rocks: &ringmaster_rocks::RocksOptionsFactory, dir: &Path) -> anyhow::Result<Self> {
        let damaged = match Self::open_without_repair(rocks, dir) {
            Err(error) if error.is::<DamagedStoreError>() => error,
            opened => return opened,
        };
        let removed = torn_tail::remove(dir)?;
        if removed.is_empty() {
            return Err(damaged);
        }
        let opened = Self::open_without_repair(rocks, dir);
        if opened.is_err() {
            removed.iter().try_for_each(RemovedTail::restore)?;
            return opened;
        }
        for RemovedTail { file, saved, bytes } in removed {
            tracing::warn!(
                "{} ended with an incomplete write, probably from a power failure: {} bytes were moved to {}",
                file.display(),
                bytes.len(),
                saved.display()
            );
        }
        opened
    }

    fn open_without_repair(rocks: &ringmaster_rocks::RocksOptionsFactory, dir: &Path) -> anyhow::Result<Self> {
        damage::check_manifest(dir)?;
        damage::check_write_ahead_logs(dir)?;
        let mut database = rocks.database(WRITE_BUFFERS);
        ringmaster_rocks::refuse_damaged_wal(&mut database);
        let mut families = vec![ColumnFamilyDescriptor::new("default", rocks.column_family(1 << 20))];
        for (name, write_buffer) in [(ENTRIES, WRITE_BUFFERS / 4), (MARKS, 1 << 20)] {
            families.push(ColumnFamilyDescriptor::new(name, rocks.column_family(write_buffer)));
        }
        let db = DB::open_cf_descriptors(&database, dir, families);
        let db = db.map_err(|error| damage::classify(dir, error.as_ref()))?;
        damage::record_manifest(dir);
        Ok(Self(db))
    }

    fn entries(&self) -> &ColumnFamily {
        self.family(ENTRIES)
    }

    fn marks(&self) -> &ColumnFamily {
        self.family(MARKS)
    }

    fn family(&self, name: &str) -> &ColumnFamily {
        self.0.cf_handle(name).expect("opened with this column family")
    }
}

impl LogBackend for RocksLogBackend {
    fn write(&self, batch: LogBatch) -> Result<(), String> {
        let (entries, marks) = (self.entries(), self.marks());
        let mut rows = WriteBatch::default();
        for op in batch.ops {
            match op {
                LogOp::Put(index, record) => rows.put_cf(entries, index.to_be_bytes(), record),
                LogOp::Delete(range) => {
                    // The end of the range is exclusive. A nine-byte key sorts after every index, so an unbounded range
                    // also deletes the largest one.
                    let end = if range.end == u64::MAX { [0xff; 9].to_vec() } else { range.end.to_be_bytes().to_vec() };
                    rows.delete_range_cf(entries, &range.start.to_be_bytes()[..], &end[..]);
                }
                LogOp::SetMark(mark, record) => rows.put_cf(marks, mark.key(), record),
            }
        }
        self.0.write_opt(rows, &ringmaster_rocks::unsynced()).map_err(|error| error.to_string())
    }

    fn mark(&self, mark: LogMark) -> Result<Option<Vec<u8>>, String> {
        self.0.get_cf(self.marks(), mark.key()).map_err(|error| error.to_string())
    }

    fn scan(&self, range: Range<u64>, visit: &mut LogVisitor<'_>) -> Result<(), String> {
        let mut options = ReadOptions::default();
        options.set_verify_checksums(true);
        // These entries are old and are read once, so leave the cache to the state.
        options.fill_cache(false);
        options.set_iterate_upper_bound(range.end.to_be_bytes());
        let from = range.start.to_be_bytes();
        let mut next = range.start;
        for row in self.0.iterator_cf_opt(self.entries(), options, IteratorMode::From(&from, Direction::Forward)) {
            let (key, value) = row.map_err(|error| format!("at or after entry {next}: {error}"))?;
            let index = key
                .as_ref()
                .try_into()
                .map(u64::from_be_bytes)
                .map_err(|_| "a key is not a valid log index".to_owned())?;
            if !visit(index, &value)? {
                break;
            }
            next = index.saturating_add(1);
        }
        Ok(())
    }

    /// Deletes whole table files without waiting for a compaction.
    fn reclaim(&self, end: u64) {
        let last = end.saturating_sub(1).to_be_bytes();
        if let Err(error) = self.0.delete_file_in_range_cf(self.entries(), 0_u64.to_be_bytes(), last) {
            tracing::warn!(%error, "cannot delete purged log files yet");
        }
    }

    fn background_errors(&self) -> u64 {
        ringmaster_rocks::background_errors(&self.0)
    }

    fn sync(&self) -> Result<(), String> {
        self.0
            .flush_wal(true)
            .map_err(|error| format!("cannot sync the Raft log in {}: {error}", self.0.path().display()))
    }
}

#[cfg(test)]
impl RocksLogBackend {
    pub(super) fn flush(&self) {
        self.0.flush_cf(self.entries()).unwrap();
    }

    pub(super) fn get(&self, index: u64) -> Vec<u8> {
        self.0.get_cf(self.entries(), index.to_be_bytes()).unwrap().unwrap()
    }
}
