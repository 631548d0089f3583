//! The index's database on RocksDB.

use std::io;
use std::path::Path;

use rocksdb::{
    ColumnFamilyDescriptor, DB, DBRecoveryMode, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, ReadOptions, ReadTier,
    WriteBatch,
};
use rustix::io::Errno;

use super::database::{Access, Batch, Caching, Database, DatabaseError, Visitor};
use ringmaster_rocks::{BackgroundThreads, Backlog, Shared};

const CACHE_BYTES: usize = 16 << 20;
const WRITE_BUFFERS: usize = 8 << 20;

struct Rocks {
    db: DB,
    _threads: BackgroundThreads,
}

pub(super) fn open(dir: &Path, access: Access) -> Result<Box<dyn Database>, DatabaseError> {
    let shared = Shared::with_cache(CACHE_BYTES);
    let mut options = shared.database(WRITE_BUFFERS);
    // Records missing from the end of the WAL are replayed from the segments.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    let family = ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, shared.column_family(WRITE_BUFFERS / 2));
    let db = match access {
        Access::Writable => DB::open_cf_descriptors(&options, dir, [family]),
        Access::ReadOnly => DB::open_cf_descriptors_read_only(&options, dir, [family], false),
    };
    Ok(Box::new(Rocks { db: db.map_err(classify)?, _threads: BackgroundThreads::add().map_err(classify)? }))
}

impl Database for Rocks {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, DatabaseError> {
        self.db.get(key).map_err(classify)
    }

    fn get_cached(&self, key: &[u8]) -> Option<Vec<u8>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        self.db.get_opt(key, &options).ok()?
    }

    fn scan(&self, start: &[u8], end: &[u8], caching: Caching, visit: &mut Visitor<'_>) -> Result<(), DatabaseError> {
        let mut options = ReadOptions::default();
        options.fill_cache(caching == Caching::Fill);
        options.set_iterate_upper_bound(end);
        let mut rows = self.db.raw_iterator_opt(options);
        rows.seek(start);
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            rows.next();
        }
        rows.status().map_err(classify)
    }

    fn write(&self, batch: Batch) -> Result<(), DatabaseError> {
        let mut changes = WriteBatch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(key, value),
                None => changes.delete(key),
            }
        }
        self.db.write_opt(changes, &ringmaster_rocks::unsynced()).map_err(classify)
    }

    fn sync(&self) -> Result<(), DatabaseError> {
        self.db.flush_wal(true).map_err(classify)
    }

    fn backlog(&self) -> Backlog {
        ringmaster_rocks::backlog(&self.db, [DEFAULT_COLUMN_FAMILY_NAME].into_iter())
    }
}

/// RocksDB reports the operating system's error only as text.
fn classify(error: rocksdb::Error) -> DatabaseError {
    let (kind, message) = (error.kind(), error.into_string());
    let names = |errno: &Errno| message.contains(&describe(*errno));
    let is_damage = kind == ErrorKind::Corruption || [Errno::IO, Errno::NOENT].iter().any(names);
    let errno = match kind {
        // The database was opened read-only.
        ErrorKind::NotSupported => Some(Errno::NOSPC),
        _ => [Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::MFILE, Errno::NFILE].into_iter().find(names),
    };
    let cause = errno.map_or_else(|| io::Error::other(message.clone()), Into::into);
    DatabaseError { message, cause, is_damage }
}

/// The operating system's text for `errno`, as RocksDB quotes it.
fn describe(errno: Errno) -> String {
    let text = io::Error::from(errno).to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
