//! One generation of the state in RocksDB.

use std::path::Path;

use anyhow::Context;
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    BlockBasedOptions, BlockBasedTablePinningTier, ColumnFamilyDescriptor, DB, DBRecoveryMode, Options, WriteBatch,
};

use super::super::damage;
use super::medium::{Access, Change, Pace, Rows, Walk};
use super::view::{Families, Latest, View};
use ringmaster_domain::{Fault, ReadStore, Schema, Table};
use ringmaster_listener::descriptors;
use ringmaster_rocks::Backlog;

/// Memtables of all tables together.
const WRITE_BUFFERS: usize = 64 << 20;
/// The memtable of one table.
const WRITE_BUFFER: usize = 16 << 20;
/// The memtable of a table that the leader's jobs repeatedly scan from the start. Scans must skip deleted rows until
/// the memtable is flushed: an estimated 30,000 rows, or a few milliseconds.
const JOB_BUFFER: usize = 1 << 20;

/// Each open file of a verification pins about a megabyte of index and filters.
const VERIFY_OPEN_FILES: i32 = 32;

struct OnDisk {
    shared: ringmaster_rocks::Shared,
    db: DB,
}

/// Opens the database in `dir`.
///
/// # Errors
/// [`DamagedStoreError`](damage::DamagedStoreError), or the reason why it cannot be read.
pub(super) fn open(shared: &ringmaster_rocks::Shared, dir: &Path, access: Access) -> anyhow::Result<Box<dyn Rows>> {
    let known = || families(shared, access).chain(strangers(shared, dir));
    if access != Access::Verify {
        damage::check_manifest(dir)?;
    }
    let db = match access {
        Access::Write | Access::Corrupt => DB::open_cf_descriptors(&options(shared), dir, known()),
        Access::Read => {
            // A folder of an earlier release lacks the tables of later schemas, which then read as empty.
            let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
            let is_needed = |name: &str| {
                names.iter().any(|present| present == name)
                    || Table::named(name).is_none_or(|table| table.since() == Schema::FIRST)
            };
            let families = known().filter(|family| is_needed(family.name()));
            DB::open_cf_descriptors_read_only(&options(shared), dir, families, false)
        }
        Access::Verify => {
            // A snapshot of an earlier release lacks the newer tables, and a read-only open cannot add them.
            let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
            let names = names.iter().map(String::as_str).filter(|name| *name != Table::Meta.name());
            let families = names.chain([Table::Meta.name()]);
            let families = families.map(|name| ColumnFamilyDescriptor::new(name, shared.column_family(WRITE_BUFFER)));
            DB::open_cf_descriptors_read_only(&options(shared), dir, families, false)
        }
    };
    let db = db.map_err(|error| damage::classify(dir, error.as_ref()))?;
    if matches!(access, Access::Write | Access::Corrupt) {
        damage::record_manifest(dir);
    }
    if matches!(access, Access::Write | Access::Verify) {
        open_table_files(&db)?;
    }
    Ok(Box::new(OnDisk { shared: shared.clone(), db }))
}

/// Reads every block of the closed database in `dir` from its files.
///
/// # Errors
/// As [`open`].
pub(super) fn verify_blocks(dir: &Path) -> anyhow::Result<()> {
    let classify = |error: rocksdb::Error| damage::classify(dir, error.as_ref());
    // These options have their own cache. The node's cache would answer for files that are linked to the state's.
    let mut blocks = BlockBasedOptions::default();
    // A scan needs no filters. Pinning makes RocksDB read them, and the whole index, when it opens a file.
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
    // RocksDB continues without a filter whose top block is damaged, and only counts that.
    let statistics = options.get_statistics().unwrap_or_default();
    if statistics.lines().any(|line| line.starts_with("rocksdb.block.checksum.mismatch") && !line.ends_with(" 0")) {
        return Err(damage::classify(dir, "Corruption: block checksum mismatch in a filter"));
    }
    Ok(())
}

impl Rows for OnDisk {
    fn view(&self, walk: Walk) -> Box<dyn ReadStore + '_> {
        let view = View::new(&self.db);
        Box::new(match walk {
            Walk::Here | Walk::Observer => view,
            Walk::Cached => view.cached(),
            Walk::Everywhere => view.once(),
        })
    }

    fn latest(&self, pace: Pace) -> Box<dyn ReadStore + '_> {
        Box::new(Latest::new(&self.db, pace))
    }

    fn write(&self, changes: &mut dyn Iterator<Item = Change>, pace: Pace) -> Result<(), Fault> {
        let db = &self.db;
        let families = Families::new(db);
        let mut batch = WriteBatch::default();
        for (table, key, value) in changes {
            match value {
                Some(value) => batch.put_cf(families.of(table), key, value),
                None => batch.delete_cf(families.of(table), key),
            }
        }
        let mut options = ringmaster_rocks::unsynced();
        options.set_no_slowdown(pace == Pace::AtOnce);
        db.write_opt(batch, &options).map_err(|error| {
            Fault(format!("cannot write to the state database in {}: {error}", self.db.path().display()))
        })
    }

    /// Uses hard links where possible. Memtables are flushed and synced. Concurrent writes reach the copy through the
    /// write-ahead log, which is then synced in this database too.
    fn checkpoint(&self, dir: &Path) -> anyhow::Result<Box<dyn Rows>> {
        let made = Checkpoint::new(&self.db).and_then(|checkpoint| checkpoint.create_checkpoint(dir));
        made.and_then(|()| self.db.flush_wal(true)).with_context(|| {
            format!("cannot take a checkpoint of {} into {}", self.db.path().display(), dir.display())
        })?;
        open(&self.shared, dir, Access::Read)
    }

    fn background_errors(&self) -> u64 {
        ringmaster_rocks::background_errors(&self.db)
    }

    fn backlog(&self) -> Backlog {
        ringmaster_rocks::backlog(&self.db, Table::KNOWN.iter().map(|table| table.name()))
    }

    fn stop_compactions(&self) {
        for table in Table::KNOWN {
            // After a failure, the worst outcome is that the node stops and starts again without compactions.
            _ = self.db.set_options_cf(Families::new(&self.db).of(table), &[("disable_auto_compactions", "true")]);
        }
    }

    #[cfg(test)]
    fn flush(&self, table: Table) {
        self.db.flush_cf(Families::new(&self.db).of(table)).unwrap();
    }

    #[cfg(test)]
    fn first_row_is_behind(&self, table: Table, count: u64) -> bool {
        let mut options = rocksdb::ReadOptions::default();
        options.set_max_skippable_internal_keys(2 * count);
        let family = Families::new(&self.db).of(table);
        self.db.iterator_cf_opt(family, options, rocksdb::IteratorMode::Start).next().unwrap().is_err()
    }
}

fn families(shared: &ringmaster_rocks::Shared, access: Access) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    let tables = Table::KNOWN.into_iter().map(move |table| {
        let mut options = match table {
            Table::Repairs | Table::Garbage => shared.queue(JOB_BUFFER),
            table if is_queue(table) => shared.queue(WRITE_BUFFER),
            _ => shared.column_family(WRITE_BUFFER),
        };
        options.set_disable_auto_compactions(access == Access::Corrupt);
        ColumnFamilyDescriptor::new(table.name(), options)
    });
    std::iter::once(ColumnFamilyDescriptor::new("default", shared.column_family(WRITE_BUFFER))).chain(tables)
}

/// The column families that a newer release has created. RocksDB requires opening them, but they are never written. The
/// schema shows whether they are in use.
fn strangers(shared: &ringmaster_rocks::Shared, dir: &Path) -> impl Iterator<Item = ColumnFamilyDescriptor> {
    // Listing fails if the database does not exist yet.
    let names = DB::list_cf(&Options::default(), dir).unwrap_or_default();
    let strange = names.into_iter().filter(|name| name != "default" && Table::named(name).is_none());
    strange.map(|name| ColumnFamilyDescriptor::new(name, shared.column_family(WRITE_BUFFER)))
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

/// The write-ahead log is not synced, so a power cut may tear it anywhere. Recovery stops at the first bad record, and the
/// Raft log supplies the rest. Closed logs are synced before a flush; the manifest tracks their sizes from then on.
fn options(shared: &ringmaster_rocks::Shared) -> Options {
    let mut options = shared.state(WRITE_BUFFERS, descriptors::allowed());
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
        // The seek opens the file. Passing over deleted rows after it would only take time, so that ends as `Incomplete`.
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
        let (shared, dir) = (ringmaster_rocks::Shared::new(), tempfile::tempdir().unwrap());
        let rows = open(&shared, dir.path(), Access::Write).unwrap();
        let change = |number: u32, value| (Table::Names, number.to_be_bytes().to_vec(), value);
        rows.write(&mut (0..=50_000).map(|number| change(number, Some(vec![1]))), Pace::Patient).unwrap();
        rows.write(&mut (0..50_000).map(|number| change(number, None)), Pace::Patient).unwrap();
        assert!(rows.first_row_is_behind(Table::Names, 100));
        // As on a running node, other tables keep changing. RocksDB compacts its last level only after a later write, when a
        // snapshot is released.
        let is_compacted = |_| {
            assert_eq!(rows.view(Walk::Here).scan(Table::Names, &[], None, 10).unwrap().len(), 1);
            rows.write(&mut std::iter::once((Table::Tokens, vec![1], Some(vec![1]))), Pace::Patient).unwrap();
            std::thread::sleep(std::time::Duration::from_millis(10));
            !rows.first_row_is_behind(Table::Names, 100)
        };
        assert!((0..3_000).any(is_compacted), "the deletions still slow down scans");
    }

    #[test]
    fn tables_of_later_schemas_read_as_empty_in_a_folder_of_the_first() {
        let (shared, dir) = (ringmaster_rocks::Shared::new(), tempfile::tempdir().unwrap());
        let is_old = |name: &str| Table::named(name).is_none_or(|table| table.since() == Schema::FIRST);
        let old = families(&shared, Access::Write).filter(|family| is_old(family.name()));
        drop(DB::open_cf_descriptors(&options(&shared), dir.path(), old).unwrap());
        let rows = open(&shared, dir.path(), Access::Read).unwrap();
        for store in [rows.view(Walk::Everywhere), rows.latest(Pace::Patient)] {
            assert_eq!(store.get(Table::Buckets, b"key").unwrap(), None);
            assert!(store.scan(Table::DeletedNames, &[], None, 1).unwrap().is_empty());
        }
    }
}
