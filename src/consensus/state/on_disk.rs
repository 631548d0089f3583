//! A database of the replicated state in RocksDB.

use std::path::Path;

use anyhow::Context;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BlockBasedOptions, BlockBasedTablePinningTier, ColumnFamilyDescriptor, DB, DBRecoveryMode, Options, WriteBatch,
};

use super::super::damage;
use super::backend::{IoMode, StateBackend, StateOpenMode, StateRowChange, StateViewKind};
use super::view::{ColumnFamilyHandles, RocksLatestReader, RocksStateView};
use ringmaster_domain::{Fault, ReadStore, Schema, Table};
use ringmaster_listener::descriptors;
use ringmaster_rocks::RocksBacklog;

/// Memtables of all tables together.
const WRITE_BUFFERS: usize = 64 << 20;
/// The memtable of one table.
const WRITE_BUFFER: usize = 16 << 20;
/// The memtable size of a table that the leader's jobs repeatedly scan from the start. It is small, because scans must
/// skip deleted rows until the memtable is flushed. At this size that is an estimated 30,000 rows, or a few
/// milliseconds.
const JOB_BUFFER: usize = 1 << 20;

/// The most table files that `verify_blocks` keeps open. Each pins about a megabyte of index and filters.
const VERIFY_OPEN_FILES: i32 = 32;

struct RocksStateBackend {
    rocks: ringmaster_rocks::RocksOptionsFactory,
    db: DB,
}

/// Opens the database in `dir`.
///
/// # Errors
/// [`DamagedStoreError`](damage::DamagedStoreError), or the reason why it cannot be read.
pub(super) fn open(
    rocks: &ringmaster_rocks::RocksOptionsFactory,
    dir: &Path,
    access: StateOpenMode,
) -> anyhow::Result<Box<dyn StateBackend>> {
    let known = || families(rocks, access).chain(unknown_families(rocks, dir));
    if access != StateOpenMode::Verify {
        damage::check_manifest(dir)?;
    }
    let db = match access {
        StateOpenMode::Write | StateOpenMode::Corrupt => DB::open_cf_descriptors(&options(rocks), dir, known()),
        StateOpenMode::Read => {
            // A folder of an earlier release lacks the tables of later schemas, which then read as empty.
            let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
            let is_needed = |name: &str| {
                names.iter().any(|present| present == name)
                    || Table::named(name).is_none_or(|table| table.since() == Schema::FIRST)
            };
            let families = known().filter(|family| is_needed(family.name()));
            DB::open_cf_descriptors_read_only(&options(rocks), dir, families, false)
        }
        StateOpenMode::Verify => {
            // A snapshot of an earlier release lacks the newer tables, and a read-only open cannot add them.
            let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
            let names = names.iter().map(String::as_str).filter(|name| *name != Table::Meta.name());
            let families = names.chain([Table::Meta.name()]);
            let families = families.map(|name| ColumnFamilyDescriptor::new(name, rocks.column_family(WRITE_BUFFER)));
            DB::open_cf_descriptors_read_only(&options(rocks), dir, families, false)
        }
    };
    let db = db.map_err(|error| damage::classify(dir, error.as_ref()))?;
    if matches!(access, StateOpenMode::Write | StateOpenMode::Corrupt) {
        damage::record_manifest(dir);
    }
    if matches!(access, StateOpenMode::Write | StateOpenMode::Verify) {
        open_table_files(&db)?;
    }
    Ok(Box::new(RocksStateBackend { rocks: rocks.clone(), db }))
}

/// Reads every block of the closed database in `dir` from its files.
///
/// # Errors
/// As [`open`].
pub(super) fn verify_blocks(dir: &Path) -> anyhow::Result<()> {
    let classify = |error: rocksdb::Error| damage::classify(dir, error.as_ref());
    // These options have their own block cache. A snapshot's files are hard links to the state's, so the node's cache
    // could return their blocks without reading the disk.
    let mut blocks = BlockBasedOptions::default();
    // A scan does not read the filters, but they must be verified too. Pinning makes RocksDB read them, and the whole
    // index, when it opens a file.
    blocks.set_bloom_filter(10.0, false);
    blocks.set_partition_pinning_tier(BlockBasedTablePinningTier::All);
    let mut options = Options::default();
    options.set_block_based_table_factory(&blocks);
    options.set_max_open_files(VERIFY_OPEN_FILES);
    // Without this, a read-only open crashes if the manifest tracks a write-ahead log.
    options.set_track_and_verify_wals_in_manifest(true);
    options.enable_statistics();
    let names = DB::list_cf(&options, dir).map_err(classify)?;
    let families = names.iter().map(|name| ColumnFamilyDescriptor::new(name, options.clone()));
    let db = DB::open_cf_descriptors_read_only(&options, dir, families, false).map_err(classify)?;
    for family in names.iter().filter_map(|name| db.cf_handle(name)) {
        let mut rows = db.raw_iterator_cf(family);
        rows.seek_to_first();
        while rows.valid() {
            rows.next();
        }
        rows.status().map_err(classify)?;
    }
    // If a filter's top block is damaged, RocksDB continues without the filter and returns no error. Only its
    // statistics reveal the damage.
    let statistics = options.get_statistics().unwrap_or_default();
    if statistics.lines().any(|line| line.starts_with("rocksdb.block.checksum.mismatch") && !line.ends_with(" 0")) {
        return Err(damage::classify(dir, "Corruption: block checksum mismatch in a filter"));
    }
    Ok(())
}

impl StateBackend for RocksStateBackend {
    fn view(&self, kind: StateViewKind) -> Box<dyn ReadStore + '_> {
        let view = RocksStateView::new(&self.db);
        Box::new(match kind {
            StateViewKind::Normal | StateViewKind::Observer => view,
            StateViewKind::Cached => view.cached(),
            StateViewKind::FullScan => view.full_scan(),
        })
    }

    fn latest(&self, mode: IoMode) -> Box<dyn ReadStore + '_> {
        Box::new(RocksLatestReader::new(&self.db, mode))
    }

    fn write(&self, changes: &mut dyn Iterator<Item = StateRowChange>, mode: IoMode) -> Result<(), Fault> {
        let db = &self.db;
        let families = ColumnFamilyHandles::new(db);
        let mut batch = WriteBatch::default();
        for (table, key, value) in changes {
            match value {
                Some(value) => batch.put_cf(families.of(table), key, value),
                None => batch.delete_cf(families.of(table), key),
            }
        }
        let mut options = ringmaster_rocks::unsynced();
        options.set_no_slowdown(mode == IoMode::NonBlocking);
        db.write_opt(batch, &options).map_err(|error| {
            Fault(format!("cannot write to the state database in {}: {error}", self.db.path().display()))
        })
    }

    /// Uses hard links where possible. Memtables are flushed and synced. Concurrent writes reach the copy through the
    /// write-ahead log, which is then synced in this database too.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn StateBackend>> {
        let created = Checkpoint::new(&self.db).and_then(|checkpoint| checkpoint.create_checkpoint(dir));
        created.and_then(|()| self.db.flush_wal(true)).with_context(|| {
            format!("cannot take a checkpoint of {} into {}", self.db.path().display(), dir.display())
        })?;
        open(&self.rocks, dir, StateOpenMode::Read)
    }

    fn background_errors(&self) -> u64 {
        ringmaster_rocks::background_errors(&self.db)
    }

    fn backlog(&self) -> RocksBacklog {
        ringmaster_rocks::backlog(&self.db, Table::KNOWN.iter().map(|table| table.name()))
    }

    fn stop_compactions(&self) {
        for table in Table::KNOWN {
            // After a failure, the worst outcome is that the node stops and starts again without compactions.
            _ = self
                .db
                .set_options_cf(ColumnFamilyHandles::new(&self.db).of(table), &[("disable_auto_compactions", "true")]);
        }
    }

    #[cfg(test)]
    fn flush(&self, table: Table) {
        self.db.flush_cf(ColumnFamilyHandles::new(&self.db).of(table)).unwrap();
    }

    #[cfg(test)]
    fn first_row_is_behind(&self, table: Table, count: u64) -> bool {
        let mut options = rocksdb::ReadOptions::default();
        options.set_max_skippable_internal_keys(2 * count);
        let family = ColumnFamilyHandles::new(&self.db).of(table);
        self.db.iterator_cf_opt(family, options, rocksdb::IteratorMode::Start).next().unwrap().is_err()
    }
}

fn families(
    rocks: &ringmaster_rocks::RocksOptionsFactory,
    access: StateOpenMode,
) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let tables = Table::KNOWN.into_iter().map(move |table| {
        let mut options = match table {
            Table::Repairs | Table::Garbage => rocks.queue(JOB_BUFFER),
            table if is_queue(table) => rocks.queue(WRITE_BUFFER),
            _ => rocks.column_family(WRITE_BUFFER),
        };
        options.set_disable_auto_compactions(access == StateOpenMode::Corrupt);
        ColumnFamilyDescriptor::new(table.name(), options)
    });
    std::iter::once(ColumnFamilyDescriptor::new("default", rocks.column_family(WRITE_BUFFER))).chain(tables)
}

/// The column families that a newer release has created. RocksDB requires opening them, but they are never written. The
/// schema shows whether they are in use.
fn unknown_families(
    rocks: &ringmaster_rocks::RocksOptionsFactory,
    dir: &Path,
) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    // Listing fails if the database does not exist yet.
    let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
    let unknown = names.into_iter().filter(|name| name != "default" && Table::named(name).is_none());
    unknown.map(|name| ColumnFamilyDescriptor::new(name, rocks.column_family(WRITE_BUFFER)))
}

/// Whether the table's rows are scanned and deleted from the start of a key range.
fn is_queue(table: Table) -> bool {
    matches!(
        table,
        Table::Names
            | Table::Placements
            | Table::Repairs
            | Table::Garbage
            | Table::Tokens
            | Table::Locks
            | Table::LocksByOwner
            | Table::LocksByTree
            | Table::Extents
            | Table::Dead
            | Table::Uploads
            | Table::Parts
            | Table::Pieces
            | Table::Trash
            | Table::Versions
            | Table::Operations
            | Table::Expiries
            | Table::Holds
            | Table::Bare
            | Table::DeletedNames
    )
}

/// The write-ahead log is not synced, so a power cut may tear it anywhere. Recovery stops at the first bad record, and
/// the Raft log supplies the rest. Closed logs are synced before a flush; the manifest tracks their sizes from then on.
fn options(rocks: &ringmaster_rocks::RocksOptionsFactory) -> Options {
    let mut options = rocks.state(WRITE_BUFFERS, descriptors::allowed());
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    options.set_track_and_verify_wals_in_manifest(true);
    options
}

/// Reads the first block of every table file. RocksDB opens them on demand, and would notice a missing, truncated or
/// exchanged one only while the node applies an entry.
fn open_table_files(db: &DB) -> anyhow::Result<()> {
    let classify = |error: rocksdb::Error| damage::classify(db.path(), error.as_ref());
    for file in db.live_files().map_err(classify)? {
        let Some(family) = db.cf_handle(&file.column_family_name) else { continue };
        let mut options = rocksdb::ReadOptions::default();
        options.fill_cache(false);
        // The seek is needed only to open the file. This limit makes it stop with the harmless status `Incomplete`
        // instead of spending time on skipping deleted rows.
        options.set_max_skippable_internal_keys(1);
        let mut rows = db.raw_iterator_cf_opt(family, options);
        rows.seek(file.start_key.unwrap_or_default());
        match rows.status() {
            Err(error) if error.kind() != rocksdb::ErrorKind::Incomplete => return Err(classify(error)),
            _ => {}
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listing_among_deleted_names_has_them_compacted() {
        let (rocks, dir) = (ringmaster_rocks::RocksOptionsFactory::new(), tempfile::tempdir().unwrap());
        let rows = open(&rocks, dir.path(), StateOpenMode::Write).unwrap();
        let change = |number: u32, value| (Table::Names, number.to_be_bytes().to_vec(), value);
        rows.write(&mut (0..=50_000).map(|number| change(number, Some(vec![1]))), IoMode::Blocking).unwrap();
        rows.write(&mut (0..50_000).map(|number| change(number, None)), IoMode::Blocking).unwrap();
        assert!(rows.first_row_is_behind(Table::Names, 100));
        // As on a running node, other tables keep changing. RocksDB compacts its last level only after a later write,
        // when a snapshot is released.
        let is_compacted = |_| {
            assert_eq!(rows.view(StateViewKind::Normal).scan(Table::Names, &[], None, 10).unwrap().len(), 1);
            rows.write(&mut std::iter::once((Table::Tokens, vec![1], Some(vec![1]))), IoMode::Blocking).unwrap();
            std::thread::sleep(std::time::Duration::from_millis(10));
            !rows.first_row_is_behind(Table::Names, 100)
        };
        assert!((0..3_000).any(is_compacted), "the deletions still slow down scans");
    }

    #[test]
    fn tables_of_later_schemas_read_as_empty_in_a_folder_of_the_first() {
        let (rocks, dir) = (ringmaster_rocks::RocksOptionsFactory::new(), tempfile::tempdir().unwrap());
        let is_old = |name: &str| Table::named(name).is_none_or(|table| table.since() == Schema::FIRST);
        let old = families(&rocks, StateOpenMode::Write).filter(|family| is_old(family.name()));
        drop(DB::open_cf_descriptors(&options(&rocks), dir.path(), old).unwrap());
        let rows = open(&rocks, dir.path(), StateOpenMode::Read).unwrap();
        for store in [rows.view(StateViewKind::FullScan), rows.latest(IoMode::Blocking)] {
            assert_eq!(store.get(Table::Buckets, b"key").unwrap(), None);
            assert!(store.scan(Table::DeletedNames, &[], None, 1).unwrap().is_empty());
        }
    }
}
