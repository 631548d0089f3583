//! A database of the replicated state in the simulator's stand-in for RocksDB.

use std::cell::Cell;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context;

use super::super::damage;
use super::backend::{IoMode, StateBackend, StateOpenMode, StateRowChange, StateViewKind};
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Table};
use ringmaster_rocks::RocksBacklog;
use ringmaster_rocks::model::{ModelBatch, ModelSnapshot, SimulatedDb};
use ringmaster_types::simulation::tuned;

/// The table of simulated damage. It has the first and last key of at most one block for each table of the state.
const DAMAGE: &str = "damaged_blocks";
const CHECKSUM_ERROR: &str = "Corruption: block checksum mismatch";

fn damage_keys(table: Table) -> [[u8; 2]; 2] {
    [[table as u8, 0], [table as u8, 1]]
}

/// As [`on_disk::verify_blocks`](super::on_disk::verify_blocks).
pub(super) fn verify_blocks(dir: &Path) -> anyhow::Result<()> {
    if open(dir, StateOpenMode::Read)?.has_damaged_block() {
        Err(damage::classify(dir, CHECKSUM_ERROR))
    } else {
        Ok(())
    }
}

struct SimulatedStateBackend {
    db: SimulatedDb,
    dir: PathBuf,
    /// How many readers were not allowed to wait for the disk.
    non_blocking_readers: AtomicU64,
}

/// As [`on_disk::open`](super::on_disk::open).
pub(super) fn open(dir: &Path, access: StateOpenMode) -> anyhow::Result<Box<dyn StateBackend>> {
    let db = if matches!(access, StateOpenMode::Write | StateOpenMode::Corrupt) {
        SimulatedDb::open(dir)
    } else {
        SimulatedDb::open_read_only(dir)
    };
    let db = db.map_err(|error| damage::classify_model(dir, &error))?;
    Ok(Box::new(SimulatedStateBackend { db, dir: dir.to_owned(), non_blocking_readers: AtomicU64::new(0) }))
}

impl SimulatedStateBackend {
    /// Creates a reader. Some non-blocking readers simulate a cache miss after a few reads, so that the simulation also
    /// exercises their callers' fallback to a blocking read.
    fn reader(&self, snapshot: Option<ModelSnapshot>, is_non_blocking: bool) -> SimulatedStateReader<'_> {
        let mut cached_reads = u64::MAX;
        if is_non_blocking {
            let number = self.non_blocking_readers.fetch_add(1, Ordering::Relaxed);
            let period = tuned("readers per cache miss", u64::MAX, 2..=24);
            if number.is_multiple_of(period) {
                cached_reads = number / period % 4;
            }
        }
        SimulatedStateReader { db: &self.db, snapshot, cached_reads: Cell::new(cached_reads), ignores_damage: false }
    }
}

impl StateBackend for SimulatedStateBackend {
    fn view(&self, kind: StateViewKind) -> Box<dyn ReadStore + '_> {
        let reader = self.reader(Some(self.db.snapshot()), kind == StateViewKind::Cached);
        Box::new(SimulatedStateReader { ignores_damage: kind == StateViewKind::Observer, ..reader })
    }

    fn latest(&self, mode: IoMode) -> Box<dyn ReadStore + '_> {
        Box::new(self.reader(None, mode == IoMode::NonBlocking))
    }

    fn write(&self, changes: &mut dyn Iterator<Item = StateRowChange>, _: IoMode) -> Result<(), Fault> {
        let mut batch = ModelBatch::default();
        for (table, key, value) in changes {
            match value {
                Some(value) => batch.put(table.name(), key, value),
                None => batch.delete(table.name(), key),
            }
        }
        self.db
            .write(batch)
            .map_err(|error| Fault(format!("cannot write to the state database in {}: {error}", self.dir.display())))
    }

    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn StateBackend>> {
        let created = self.db.checkpoint(dir);
        created
            .with_context(|| format!("cannot take a checkpoint of {} into {}", self.dir.display(), dir.display()))?;
        open(dir, StateOpenMode::Read)
    }

    fn damage_block(&self, table: Table, first: &[u8], last: &[u8]) -> Result<(), Fault> {
        let mut batch = ModelBatch::default();
        for (key, bound) in damage_keys(table).into_iter().zip([first, last]) {
            batch.put(DAMAGE, key, bound);
        }
        self.db.write(batch).and_then(|()| self.db.sync()).map_err(|error| Fault(error.to_string()))
    }

    fn has_damaged_block(&self) -> bool {
        self.db.snapshot().range(DAMAGE, Bound::Included(&[][..]), Bound::Unbounded).next().is_some()
    }

    fn background_errors(&self) -> u64 {
        0
    }

    fn backlog(&self) -> RocksBacklog {
        RocksBacklog::default()
    }
}

struct SimulatedStateReader<'a> {
    db: &'a SimulatedDb,
    /// `None` to read the latest rows.
    snapshot: Option<ModelSnapshot>,
    /// The number of further reads that succeed before a simulated cache miss.
    cached_reads: Cell<u64>,
    ignores_damage: bool,
}

impl SimulatedStateReader<'_> {
    /// Fails if a read from `from` on meets the damaged block. `reaches` says whether the read gets as far as a key.
    fn check_block(&self, table: Table, from: &[u8], reaches: impl FnOnce(&[u8]) -> bool) -> Result<(), Fault> {
        let [first, last] = damage_keys(table);
        let is_hit = !self.ignores_damage
            && self.db.get(DAMAGE, first).is_some_and(|first| reaches(&first))
            && self.db.get(DAMAGE, last).is_some_and(|last| from <= &last[..]);
        if is_hit { Err(Fault(format!("cannot read table {}: {CHECKSUM_ERROR}", table.name()))) } else { Ok(()) }
    }

    fn count_read(&self) -> Result<(), Fault> {
        let left = self.cached_reads.get().checked_sub(1).ok_or_else(|| Fault("the row is not cached".to_owned()))?;
        self.cached_reads.set(left);
        Ok(())
    }
}

impl ReadStore for SimulatedStateReader<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.count_read()?;
        self.check_block(table, key, |first| first <= key)?;
        let value = match &self.snapshot {
            Some(snapshot) => snapshot.get(table.name(), key),
            None => self.db.get(table.name(), key),
        };
        Ok(value.map(|value| value.to_vec()))
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.count_read()?;
        let snapshot = self.snapshot.clone().unwrap_or_else(|| self.db.snapshot());
        let end = to.map_or(Bound::Unbounded, |to| Bound::Excluded(to.max(from)));
        let rows = snapshot.range(table.name(), Bound::Included(from), end);
        let rows: Vec<Row> = rows.take(limit).map(|(key, value)| (key.to_vec(), value.to_vec())).collect();
        self.check_block(table, from, |first| match rows.last() {
            Some((last, _)) if rows.len() == limit => first <= &last[..],
            _ => to.is_none_or(|to| first < to),
        })?;
        Ok(rows)
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}
