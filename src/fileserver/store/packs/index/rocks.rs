//! The index's database on RocksDB.

use std::io;
use std::path::Path;

use rocksdb::{
    ColumnFamilyDescriptor, DB, DBRecoveryMode, DEFAULT_COLUMN_FAMILY_NAME, ErrorKind, ReadOptions, ReadTier,
    WriteBatch,
};
use rustix::io::Errno;

use super::database::{PackIndexAccess, PackIndexBatch, PackIndexDb, PackIndexDbError, PackIndexVisitor, ScanCaching};
use ringmaster_rocks::{BackgroundThreads, RocksBacklog, RocksOptionsFactory};

const CACHE_BYTES: usize = 16 << 20;
const WRITE_BUFFERS: usize = 8 << 20;

struct RocksPackIndexDb {
    db: DB,
    _threads: BackgroundThreads,
}

pub(super) fn open(dir: &Path, access: PackIndexAccess) -> Result<Box<dyn PackIndexDb>, PackIndexDbError> {
    let shared = RocksOptionsFactory::with_cache(CACHE_BYTES);
    let mut options = shared.database(WRITE_BUFFERS);
    // Records missing from the end of the WAL are replayed from the segments.
    options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
    let family = ColumnFamilyDescriptor::new(DEFAULT_COLUMN_FAMILY_NAME, shared.column_family(WRITE_BUFFERS / 2));
    let db = match access {
        PackIndexAccess::Writable => DB::open_cf_descriptors(&options, dir, [family]),
        PackIndexAccess::ReadOnly => DB::open_cf_descriptors_read_only(&options, dir, [family], false),
    };
    Ok(Box::new(RocksPackIndexDb { db: db.map_err(classify)?, _threads: BackgroundThreads::add().map_err(classify)? }))
}

impl PackIndexDb for RocksPackIndexDb {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, PackIndexDbError> {
        self.db.get(key).map_err(classify)
    }

    fn get_cached(&self, key: &[u8]) -> Option<Vec<u8>> {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::BlockCache);
        self.db.get_opt(key, &options).ok()?
    }

    fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        caching: ScanCaching,
        visit: &mut PackIndexVisitor<'_>,
    ) -> Result<(), PackIndexDbError> {
        let mut options = ReadOptions::default();
        options.fill_cache(caching == ScanCaching::Fill);
        options.set_iterate_upper_bound(end);
        let mut rows = self.db.raw_iterator_opt(options);
        rows.seek(start);
        while let Some((key, value)) = rows.item() {
            visit(key, value)?;
            rows.next();
        }
        rows.status().map_err(classify)
    }

    fn write(&self, batch: PackIndexBatch) -> Result<(), PackIndexDbError> {
        let mut changes = WriteBatch::default();
        for (key, value) in batch {
            match value {
                Some(value) => changes.put(key, value),
                None => changes.delete(key),
            }
        }
        self.db.write_opt(changes, &ringmaster_rocks::unsynced()).map_err(classify)
    }

    fn sync(&self) -> Result<(), PackIndexDbError> {
        self.db.flush_wal(true).map_err(classify)
    }

    fn backlog(&self) -> RocksBacklog {
        ringmaster_rocks::backlog(&self.db, [DEFAULT_COLUMN_FAMILY_NAME].into_iter())
    }
}

/// RocksDB reports the operating system's error only as text.
fn classify(error: rocksdb::Error) -> PackIndexDbError {
    let (kind, message) = (error.kind(), error.into_string());
    let is_mentioned = |errno: &Errno| message.contains(&describe(*errno));
    let is_damage = kind == ErrorKind::Corruption || [Errno::IO, Errno::NOENT].iter().any(is_mentioned);
    let errno = match kind {
        // A write to a read-only database. It is opened that way only on a full disk, so report a full disk.
        ErrorKind::NotSupported => Some(Errno::NOSPC),
        _ => [Errno::NOSPC, Errno::DQUOT, Errno::ROFS, Errno::MFILE, Errno::NFILE].into_iter().find(is_mentioned),
    };
    let cause = errno.map_or_else(|| io::Error::other(message.clone()), Into::into);
    PackIndexDbError { message, cause, is_damage }
}

/// The operating system's text for `errno`, as RocksDB quotes it.
fn describe(errno: Errno) -> String {
    let text = io::Error::from(errno).to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}
