//! RocksDB settings that the Raft stores and the file server's pack index share: bounded memory, a bounded number of
//! open files, and checksums. This crate knows nothing about the data. Start with [`RocksOptionsFactory`].

#[cfg(feature = "simulation")]
pub mod model;
mod threads;

use rocksdb::{
    BlockBasedIndexType, BlockBasedOptions, Cache, DBCompressionType, DBRecoveryMode, Options, WriteOptions, properties,
};

pub use self::threads::BackgroundThreads;

/// The default size of the block cache, which holds the data, indexes and filters of both the Raft log and the state. A
/// node with a million files stays far below 500 MiB with its hot rows in memory; the kernel's page cache holds the
/// rest.
pub const DEFAULT_CACHE_BYTES: usize = 160 << 20;

/// Open files of the Raft log, which is short.
const LOG_OPEN_FILES: i32 = 256;

/// Maximum open table files of the state's database. Each get from a closed table file must open it and read its footer
/// and top-level index. The metadata of a hundred million user files takes about 70 GB, in table files of 64 MiB, so
/// all of those can stay open.
const STATE_OPEN_FILES: u64 = 4096;

/// The number of concurrent flushes and compactions, for the Raft log and the state together. There must be enough that
/// a flush never waits for the compaction of another column family, which would stall writes.
const BACKGROUND_JOBS: i32 = 4;

/// The share of a memtable used for its Bloom filter: 25 bits for a row of 150 bytes.
const MEMTABLE_FILTER: f64 = 0.02;

/// A file of a queue-like table is compacted if this many consecutive rows contain `DELETIONS_TRIGGER` deletions. A
/// scan for the first row then spends an estimated 0.1 ms at most on skipping.
const DELETIONS_WINDOW: usize = 1024;
const DELETIONS_TRIGGER: usize = 512;
/// A file of a queue-like table is also compacted if this fraction of all its rows are deletions.
const DELETIONS_RATIO: f64 = 0.5;

/// Creates the RocksDB options for stores that share one block cache.
#[derive(Clone)]
pub struct RocksOptionsFactory {
    cache: Cache,
}

impl Default for RocksOptionsFactory {
    fn default() -> Self {
        Self::new()
    }
}

impl RocksOptionsFactory {
    /// Uses a cache of the default size.
    pub fn new() -> Self {
        Self::with_cache(DEFAULT_CACHE_BYTES)
    }

    pub fn with_cache(bytes: usize) -> Self {
        Self { cache: Cache::new_lru_cache(bytes) }
    }

    /// Options of a database whose memtables hold at most `write_buffers` bytes.
    pub fn database(&self, write_buffers: usize) -> Options {
        let mut options = Options::default();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_paranoid_checks(true);
        options.set_db_write_buffer_size(write_buffers);
        options.set_max_total_wal_size(2 * write_buffers as u64);
        options.set_max_open_files(LOG_OPEN_FILES);
        options.set_max_background_jobs(BACKGROUND_JOBS);
        // Smooths out write-back; without it one large sync stalls the commits behind it.
        options.set_bytes_per_sync(1 << 20);
        options.set_wal_bytes_per_sync(1 << 20);
        options.set_max_manifest_file_size(16 << 20);
        options.set_keep_log_file_num(4);
        options.set_max_log_file_size(4 << 20);
        options.set_stats_dump_period_sec(0);
        options
    }

    /// Options of the state's database, which may have many files. `allowed` is the process's open file limit.
    pub fn state(&self, write_buffers: usize, allowed: u64) -> Options {
        let mut options = self.database(write_buffers);
        options.set_max_open_files(state_open_files(allowed));
        options
    }

    /// Options of a column family whose one memtable holds at most `write_buffer` bytes.
    pub fn column_family(&self, write_buffer: usize) -> Options {
        let mut blocks = BlockBasedOptions::default();
        blocks.set_block_cache(&self.cache);
        blocks.set_block_size(4 << 10);
        blocks.set_bloom_filter(10.0, false);
        // Partition the index and filters, so that a get needs one block of each. Unpartitioned, they take megabytes
        // per file, and each get would reread them once they outgrow the cache.
        blocks.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        blocks.set_partition_filters(true);
        blocks.set_metadata_block_size(4 << 10);
        blocks.set_cache_index_and_filter_blocks(true);
        // The top-level blocks take only a few kilobytes per file.
        blocks.set_pin_top_level_index_and_filter(true);
        blocks.set_pin_l0_filter_and_index_blocks_in_cache(true);
        blocks.set_format_version(5);
        let mut options = Options::default();
        options.set_block_based_table_factory(&blocks);
        options.set_write_buffer_size(write_buffer);
        // Give memtables a Bloom filter, because most lookups during a write are for rows that do not exist yet.
        options.set_memtable_prefix_bloom_ratio(MEMTABLE_FILTER);
        options.set_memtable_whole_key_filtering(true);
        options.set_compression_type(DBCompressionType::Lz4);
        options.set_level_compaction_dynamic_level_bytes(true);
        options
    }

    /// Options of a column family whose rows are read and deleted at the front. Deletions trigger a compaction, because
    /// every scan would otherwise have to skip them.
    pub fn queue(&self, write_buffer: usize) -> Options {
        let mut options = self.column_family(write_buffer);
        options.add_compact_on_deletion_collector_factory(DELETIONS_WINDOW, DELETIONS_TRIGGER, DELETIONS_RATIO);
        options
    }
}

/// Half of the process's open file limit, within bounds. The other half is for connections.
fn state_open_files(allowed: u64) -> i32 {
    i32::try_from((allowed / 2).clamp(256, STATE_OPEN_FILES)).unwrap_or(i32::MAX)
}

/// Tolerates only a torn last record in a write-ahead log, which a power failure can leave and which was never
/// acknowledged. The default mode would silently truncate the log at the first damaged record.
pub fn refuse_damaged_wal(options: &mut Options) {
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options.set_track_and_verify_wals_in_manifest(true);
}

/// Writes that go to the write-ahead log and are not synced.
pub fn unsynced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(false);
    options
}

/// How many flushes and compactions failed since the database was opened.
pub fn background_errors(db: &rocksdb::DB) -> u64 {
    db.property_int_value(properties::BACKGROUND_ERRORS).ok().flatten().unwrap_or(0)
}

/// A database's pending flushes and compactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RocksBacklog {
    /// Bytes in memory that are not in its files yet.
    pub memory: u64,
    /// The estimated bytes that compactions still have to process.
    pub compactions: u64,
    /// Writes are stalled until the backlog shrinks.
    pub is_stopped: bool,
}

/// Returns the total backlog of these column families.
pub fn backlog<'a>(db: &rocksdb::DB, families: impl Iterator<Item = &'a str>) -> RocksBacklog {
    let mut backlog = RocksBacklog::default();
    for family in families.filter_map(|name| db.cf_handle(name)) {
        let read = |property| db.property_int_value_cf(family, property).ok().flatten().unwrap_or(0);
        backlog.memory += read(properties::CUR_SIZE_ALL_MEM_TABLES);
        backlog.compactions += read(properties::ESTIMATE_PENDING_COMPACTION_BYTES);
        backlog.is_stopped |= read(properties::IS_WRITE_STOPPED) > 0;
    }
    backlog
}

#[cfg(test)]
mod tests {
    use rocksdb::statistics::Ticker;
    use rocksdb::{ColumnFamilyDescriptor, DB};

    use super::*;

    #[test]
    fn state_gets_half_the_descriptors_within_bounds() {
        assert_eq!(state_open_files(1024), 512);
        assert_eq!(state_open_files(64), 256);
        assert_eq!(state_open_files(1 << 20), 4096);
    }

    /// The average number of bytes that a get reads with a cold cache.
    fn bytes_per_get(rocks: &RocksOptionsFactory, options: Options) -> u64 {
        const ROWS: u64 = 200_000;
        const GETS: u64 = 200;
        let spread = |number: u64| number.wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let dir = tempfile::tempdir().unwrap();
        let families = [ColumnFamilyDescriptor::new("default", options)];
        let mut counted = rocks.state(64 << 20, 1024);
        counted.enable_statistics();
        let db = DB::open_cf_descriptors(&counted, dir.path(), families).unwrap();
        for row in 0..ROWS {
            db.put(spread(row).to_be_bytes(), [spread(row), spread(spread(row))].map(u64::to_be_bytes).concat())
                .unwrap();
        }
        db.flush().unwrap();
        db.compact_range(None::<&[u8]>, None::<&[u8]>);
        let read = || {
            [Ticker::LastLevelReadBytes, Ticker::NonLastLevelReadBytes]
                .map(|it| counted.get_ticker_count(it))
                .iter()
                .sum::<u64>()
        };
        let before = read();
        for row in 0..GETS {
            assert!(db.get(spread(row * (ROWS / GETS)).to_be_bytes()).unwrap().is_some());
        }
        (read() - before) / GETS
    }

    /// The cache is tiny, to model the share of the cache that one table file gets in a database with a thousand of
    /// them.
    #[test]
    fn uncached_get_reads_only_a_few_small_blocks() {
        let rocks = RocksOptionsFactory::with_cache(64 << 10);
        let partitioned = bytes_per_get(&rocks, rocks.column_family(64 << 20));
        let mut whole = BlockBasedOptions::default();
        whole.set_block_cache(&rocks.cache);
        whole.set_bloom_filter(10.0, false);
        whole.set_cache_index_and_filter_blocks(true);
        let mut options = Options::default();
        options.set_block_based_table_factory(&whole);
        let whole = bytes_per_get(&rocks, options);
        assert!(partitioned <= 20_000, "{partitioned}");
        assert!(whole > 100_000, "this is what it would be: {whole}");
    }
}
