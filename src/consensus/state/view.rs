//! The tables of the state machine, read from RocksDB.

use std::cell::Cell;
use std::time::Duration;

use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::{ColumnFamily, DB, Direction, FlushOptions, IteratorMode, ReadOptions, ReadTier, Snapshot};
use tokio::time::Instant;

use super::backend::IoMode;
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Schema, Table};
use ringmaster_types::injected_bug::{InjectedBug, is_injected};

/// The readahead of a scan over the whole state, in bytes.
const READAHEAD: usize = 2 << 20;

/// Limit on the rows that a non-blocking reader reads, and on the deleted rows that one scan skips. They take a few
/// milliseconds, during which heartbeats wait.
const MAX_NON_BLOCKING_ROWS: usize = 500;

/// A scan that takes longer may have passed over many deleted rows.
const SLOW_SCAN: Duration = Duration::from_millis(1);
/// Passing over this many deleted rows in a memtable takes about as long as [`SLOW_SCAN`].
const MANY_DELETIONS: u64 = 4096;

/// Reads of one consistent state, for queries.
pub(crate) struct RocksStateView<'a> {
    families: ColumnFamilyHandles<'a>,
    snapshot: Snapshot<'a>,
    get_options: ReadOptions,
    full_scan: bool,
    cached: bool,
}

impl<'a> RocksStateView<'a> {
    pub(super) fn new(db: &'a DB) -> Self {
        let snapshot = db.snapshot();
        let mut get_options = ReadOptions::default();
        get_options.set_snapshot(&snapshot);
        Self { families: ColumnFamilyHandles::new(db), snapshot, get_options, full_scan: false, cached: false }
    }

    /// Configures the view for a full scan, whose reads must not evict frequently used blocks from the cache.
    pub(crate) fn full_scan(mut self) -> Self {
        self.get_options.fill_cache(false);
        self.full_scan = true;
        self
    }

    /// Makes reads fail if they need the disk.
    pub(crate) fn cached(mut self) -> Self {
        self.get_options.set_read_tier(ReadTier::BlockCache);
        self.cached = true;
        self
    }

    /// Starts a flush if the table's memtable holds many deletions. Only compaction removes them, and after a mass
    /// deletion they would slow down every listing until later writes have filled the memtable.
    fn flush_deletions(&self, table: Table) {
        let (db, family) = (self.families.db, self.families.of(table));
        if db.property_int_value_cf(family, NUM_DELETES_ACTIVE_MEM_TABLE).ok().flatten() >= Some(MANY_DELETIONS) {
            let mut options = FlushOptions::default();
            options.set_wait(false);
            // The result is ignored: a read-only database cannot flush, and any other failure is reported as a
            // background error.
            _ = db.flush_cf_opt(family, &options);
        }
    }
}

impl ReadStore for RocksStateView<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.families.get(table, key, &self.get_options)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        if self.families.lacks(table) {
            return Ok(Vec::new());
        }
        if is_injected(InjectedBug::QueryOverTwoSnapshots) {
            return RocksLatestReader::new(self.families.db, IoMode::Blocking).scan(table, from, to, limit);
        }
        let mut options = upto(to);
        if self.full_scan {
            options.fill_cache(false);
            options.set_readahead_size(READAHEAD);
        }
        if self.cached {
            options.set_read_tier(ReadTier::BlockCache);
        }
        let mode = IteratorMode::From(from, Direction::Forward);
        let is_listing = matches!(table, Table::Names | Table::Bare | Table::DeletedNames) && !self.cached;
        let began = is_listing.then(Instant::now);
        let rows = self.snapshot.iterator_cf_opt(self.families.of(table), options, mode);
        let rows = collect(self.families.db, table, rows, limit);
        if began.is_some_and(|began| began.elapsed() > SLOW_SCAN) {
            self.flush_deletions(table);
        }
        rows
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}

/// Reads the latest state without a snapshot. It is consistent only for the thread that applies entries.
pub(crate) struct RocksLatestReader<'a> {
    families: ColumnFamilyHandles<'a>,
    get_options: ReadOptions,
    io_mode: IoMode,
    rows_read: Cell<usize>,
}

impl<'a> RocksLatestReader<'a> {
    pub(super) fn new(db: &'a DB, io_mode: IoMode) -> Self {
        Self {
            families: ColumnFamilyHandles::new(db),
            get_options: with_io_mode(io_mode, ReadOptions::default()),
            io_mode,
            rows_read: Cell::new(0),
        }
    }

    fn count(&self, rows: usize) -> Result<(), Fault> {
        self.rows_read.set(self.rows_read.get() + rows);
        if self.io_mode == IoMode::NonBlocking && self.rows_read.get() > MAX_NON_BLOCKING_ROWS {
            return Err(Fault("too many rows for one read".to_owned()));
        }
        Ok(())
    }
}

fn with_io_mode(io_mode: IoMode, mut options: ReadOptions) -> ReadOptions {
    if io_mode == IoMode::NonBlocking {
        options.set_read_tier(ReadTier::BlockCache);
        options.set_max_skippable_internal_keys(MAX_NON_BLOCKING_ROWS as u64);
    }
    options
}

impl ReadStore for RocksLatestReader<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.count(1)?;
        self.families.get(table, key, &self.get_options)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        if self.families.lacks(table) {
            return Ok(Vec::new());
        }
        let db = self.families.db;
        let options = with_io_mode(self.io_mode, upto(to));
        let mode = IteratorMode::From(from, Direction::Forward);
        let limit = if self.io_mode == IoMode::NonBlocking { limit.min(MAX_NON_BLOCKING_ROWS + 1) } else { limit };
        let rows = collect(db, table, db.iterator_cf_opt(self.families.of(table), options, mode), limit)?;
        self.count(rows.len().max(1))?;
        Ok(rows)
    }

    fn scope(&self) -> Option<&AccessScope> {
        None
    }
}

/// Caches the handles of the column families, because RocksDB's binding looks them up by name in a map.
pub(super) struct ColumnFamilyHandles<'a> {
    db: &'a DB,
    known: [Cell<Option<&'a ColumnFamily>>; Table::KNOWN.len()],
}

impl<'a> ColumnFamilyHandles<'a> {
    pub(super) fn new(db: &'a DB) -> Self {
        Self { db, known: [const { Cell::new(None) }; Table::KNOWN.len()] }
    }

    pub(super) fn of(&self, table: Table) -> &'a ColumnFamily {
        let known = &self.known[table as usize];
        known.get().unwrap_or_else(|| {
            let found = self.db.cf_handle(table.name());
            let found = found.expect("the database is opened with a column family for each table");
            known.set(Some(found));
            found
        })
    }

    /// Whether this is a folder of an earlier release, opened read-only, that does not have the table yet.
    fn lacks(&self, table: Table) -> bool {
        table.since() > Schema::FIRST
            && self.known[table as usize].get().is_none()
            && self.db.cf_handle(table.name()).is_none()
    }

    fn get(&self, table: Table, key: &[u8], options: &ReadOptions) -> Result<Option<Vec<u8>>, Fault> {
        if self.lacks(table) {
            return Ok(None);
        }
        self.db.get_cf_opt(self.of(table), key, options).map_err(|error| fault(self.db, table, &error))
    }
}

fn upto(to: Option<&[u8]>) -> ReadOptions {
    let mut options = ReadOptions::default();
    if let Some(to) = to {
        options.set_iterate_upper_bound(to);
    }
    options
}

fn collect(
    db: &DB,
    table: Table,
    rows: impl Iterator<Item = Result<(Box<[u8]>, Box<[u8]>), rocksdb::Error>>,
    limit: usize,
) -> Result<Vec<Row>, Fault> {
    rows.take(limit)
        .map(|row| row.map(|(key, value)| (key.into(), value.into())).map_err(|error| fault(db, table, &error)))
        .collect()
}

fn fault(db: &DB, table: Table, error: &rocksdb::Error) -> Fault {
    Fault(format!("cannot read table {} in {}: {error}", table.name(), db.path().display()))
}
