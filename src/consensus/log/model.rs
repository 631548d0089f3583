//! The log in the simulator's stand-in for RocksDB.

use std::io::ErrorKind;
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};

use anyhow::Context;

use super::super::damage;
use super::backend::{LogBackend, LogBatch, LogMark, LogOp, LogVisitor};
use super::promise::{DurabilityClaim, LogPromise};
use ringmaster_platform::fs;
use ringmaster_rocks::model::{self, SimulatedDb};

const ENTRIES: &str = "entries";
const MARKS: &str = "marks";
/// The name of a file that holds a log index; the entries below it count as gone. It simulates that RocksDB deletes the
/// files of purged entries durably, whether or not the record of the purge is synced.
const RECLAIMED: &str = "RECLAIMED";

pub(super) struct SimulatedLogBackend {
    db: SimulatedDb,
    dir: PathBuf,
    /// The index in `RECLAIMED` when the log was opened. Later purges have deleted their entries in `db` as well.
    reclaimed: u64,
}

impl SimulatedLogBackend {
    pub(super) fn open(dir: &Path) -> anyhow::Result<Self> {
        let db = SimulatedDb::open(dir).map_err(|error| damage::classify_model(dir, &error))?;
        let reclaimed = match fs::read(dir.join(RECLAIMED)) {
            Err(error) if error.kind() == ErrorKind::NotFound => 0,
            read => decode(&read.with_context(|| format!("cannot read {RECLAIMED}"))?).unwrap_or(0),
        };
        Ok(Self { db, dir: dir.to_owned(), reclaimed })
    }
}

impl LogPromise {
    /// Whether the log on the caller's disk contains the change that was reported as durable. Returns false if the log
    /// cannot be read.
    pub fn is_kept(&self) -> bool {
        let Ok(db) = SimulatedDb::open_read_only(&self.dir) else { return false };
        match &self.claim {
            DurabilityClaim::Mark(mark, record) => {
                db.get(MARKS, mark.key()).is_some_and(|stored| stored[..] == record[..])
            }
            DurabilityClaim::NoEntryFrom(index) => {
                db.snapshot().rows(ENTRIES).next_back().is_none_or(|(last, _)| last[..] < index.to_be_bytes()[..])
            }
        }
    }
}

/// Decodes the `RECLAIMED` file. The index is stored twice, so that a partly written or corrupt file counts as absent.
fn decode(bytes: &[u8]) -> Option<u64> {
    let (index, copy) = bytes.split_first_chunk()?;
    (index == copy).then(|| u64::from_be_bytes(*index))
}

impl LogBackend for SimulatedLogBackend {
    fn write(&self, batch: LogBatch) -> Result<(), String> {
        let mut rows = model::ModelBatch::default();
        for op in batch.ops {
            match op {
                LogOp::Put(index, record) => rows.put(ENTRIES, index.to_be_bytes(), record),
                LogOp::Delete(range) => rows.delete_range(ENTRIES, range.start.to_be_bytes(), range.end.to_be_bytes()),
                LogOp::SetMark(mark, record) => rows.put(MARKS, mark.key(), record),
            }
        }
        self.db.write(rows).map_err(|error| error.to_string())
    }

    fn mark(&self, mark: LogMark) -> Result<Option<Vec<u8>>, String> {
        Ok(self.db.get(MARKS, mark.key()).map(|record| record.to_vec()))
    }

    fn scan(&self, range: Range<u64>, visit: &mut LogVisitor<'_>) -> Result<(), String> {
        let (start, end) = (range.start.max(self.reclaimed).min(range.end).to_be_bytes(), range.end.to_be_bytes());
        let snapshot = self.db.snapshot();
        for (key, record) in snapshot.range(ENTRIES, Bound::Included(&start[..]), Bound::Excluded(&end[..])) {
            let index = key[..].try_into().map_err(|_| "a key is not a valid log index".to_owned())?;
            if !visit(u64::from_be_bytes(index), record)? {
                break;
            }
        }
        Ok(())
    }

    /// The `RECLAIMED` file is not synced. Losing it simulates a power cut that comes before RocksDB has deleted the
    /// files.
    fn reclaim(&self, end: u64) {
        if let Err(error) = fs::write(self.dir.join(RECLAIMED), [end.to_be_bytes(); 2].concat()) {
            tracing::warn!(%error, "cannot delete purged log files yet");
        }
    }

    fn background_errors(&self) -> u64 {
        0
    }

    fn sync(&self) -> Result<(), String> {
        self.db.sync().map_err(|error| format!("cannot sync the Raft log in {}: {error}", self.dir.display()))
    }
}
