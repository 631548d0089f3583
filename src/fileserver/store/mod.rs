//! The blob store: immutable blobs on one disk, with checksums of all their bytes.
//!
//! Small blobs are packed into shared files (`packs/`). The rest of this text describes large blobs, which have one
//! file each: the raw data, then a trailer with its checksums and the copy's record (`trailer.rs`).
//!
//! **Write.** The file is written in `tmp/` and synced. Its rename into place is the commit point. A receipt is sent
//! only after the directory is synced. So a crash leaves a complete copy, or a file in `tmp/`, which
//! [`BlobStore::open`] removes.
//!
//! A file without a valid trailer was damaged later. It is kept and reported as damaged until the next copy of the blob
//! replaces it.
//!
//! A separate checksum file would cost another sync, rename and inode, and a crash or a reader could see the two files
//! out of step.
//!
//! All calls here block: run them where blocking is allowed.

mod batch;
mod commit;
mod contents;
mod damage;
mod direct;
mod disk;
mod fence;
mod file_writer;
mod inventory;
mod layout;
mod migration;
mod mounts;
mod packs;
mod reader;
mod recovery;
mod sum;
mod trailer;
mod write_errors;
mod writer;

#[cfg(test)]
mod tests;

use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::histogram::Histogram;

use self::damage::DamageQueue;
use self::file_writer::UndeletedTempFiles;
use self::layout::{BlobStoreLayout, MAX_LEAVES, position};
use self::migration::SidecarLeaves;
use self::packs::{PackStore, PackedCopy};
use self::reader::CopyFileHandle;
use self::trailer::{BlobTrailer, TrailerError};
use self::write_errors::DiskWriteHealth;
use ringmaster_platform::clock::SharedClock;
use ringmaster_platform::fs::{self, File};
use ringmaster_rocks::RocksBacklog;
use ringmaster_types::{BlobId, CopyId};

pub(super) use self::commit::DurableCopy;
pub use self::contents::BlobStoreContents;
pub(super) use self::damage::DamagedCopy;
pub(super) use self::fence::SyncFence;
pub(super) use self::inventory::ListedBlob;
pub(super) use self::packs::SegmentScrubStats;
pub use self::packs::{CopyOnDisk, SegmentOnDisk, release_segment};
pub(super) use self::reader::{CopyReader, VerifiedBlock};
pub(super) use self::trailer::CopyRecord;
pub(super) use self::write_errors::HANG_TIMEOUT;
pub(super) use self::writer::{CopyWriter, NewCopy};

/// One percent of the file system, up to this size, is left free so that it stays usable.
const MAX_RESERVE_BYTES: u64 = 1024 * 1024 * 1024;

#[derive(Debug, thiserror::Error)]
pub(super) enum BlobStoreError {
    #[error("there is no such copy")]
    Missing,
    #[error("blob {blob_id} is damaged: {what}")]
    Damaged { blob_id: BlobId, what: String },
    #[error("another copy of the blob already exists: {0}")]
    Conflict(CopyId),
    #[error("the disk is full")]
    Full,
    /// The disk refuses writes, but may still be readable.
    #[error("the disk does not accept writes: {0}")]
    Refused(Arc<str>),
    #[error("{doing}: {error}")]
    Io { doing: String, error: io::Error },
    #[error("the index of small copies is being rebuilt, which may take minutes")]
    Unready,
    #[error("a newer release wrote the copy (trailer version {0}): start that release again")]
    Newer(u32),
}

impl BlobStoreError {
    /// Copies the error for another operation that it affects.
    fn duplicate(&self) -> Self {
        match self {
            Self::Full => Self::Full,
            Self::Unready => Self::Unready,
            Self::Refused(reason) => Self::Refused(Arc::clone(reason)),
            Self::Io { doing, error } => {
                let duplicate = error.raw_os_error().map(io::Error::from_raw_os_error);
                let error = duplicate.unwrap_or_else(|| io::Error::new(error.kind(), error.to_string()));
                Self::Io { doing: doing.clone(), error }
            }
            other => Self::Io { doing: "cannot store".to_owned(), error: io::Error::other(other.to_string()) },
        }
    }
}

/// How full the store is, in bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct BlobStoreUsage {
    pub(super) capacity: u64,
    pub(super) free: u64,
    /// Grows to the true value while [`BlobStore::count`] runs.
    pub(super) used: u64,
    pub(super) blobs: u64,
}

/// The state of one shard. The first byte of a blob id selects the shard.
#[derive(Debug, Default)]
struct BlobShardState {
    /// Whether the names of the shard's directories are known to be synced.
    durable: bool,
    /// Whether the blobs of a leaf directory are in the totals.
    counted: [bool; MAX_LEAVES],
    /// Whether the startup count found blob files in a leaf directory that are small enough for a pack, or that may
    /// also have a packed copy.
    has_small: [bool; MAX_LEAVES],
}

/// The blobs of one disk. See the module documentation.
pub(super) struct BlobStore {
    layout: BlobStoreLayout,
    sidecar_leaves: SidecarLeaves,
    packs: PackStore,
    /// Copies up to this size are packed; 0 disables packing.
    pack_below: u64,
    /// Every change to a blob holds its shard's lock. A deletion keeps the lock until the directory is synced. Reads
    /// take no lock.
    shards: Vec<Mutex<BlobShardState>>,
    clock: SharedClock,
    /// The operator's limit on the bytes of all blobs.
    limit: Option<u64>,
    /// The total bytes of unpacked blobs.
    used: AtomicU64,
    /// The value of `used` that the last run saved, or `u64::MAX` if it is unknown. It is reset to 0 once
    /// `BlobStore::count` has finished.
    used_at_start: AtomicU64,
    blobs: AtomicU64,
    /// Bytes reserved by writes in flight.
    in_flight: AtomicU64,
    /// Bytes read from disk that their readers have not consumed yet.
    unread: AtomicU64,
    reads: direct::AdaptiveDirectReads,
    /// The number of copies migrated into packs. Incremented while the copy is in both places.
    repacked: AtomicU64,
    damaged: AtomicU64,
    /// Damage that waits to be reported.
    damage: DamageQueue,
    write_health: DiskWriteHealth,
    leftovers: UndeletedTempFiles,
}

impl fmt::Debug for BlobStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").field("layout", &self.layout).finish_non_exhaustive()
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct BlobStoreOptions {
    /// The operator's limit on the bytes of all blobs.
    pub(super) capacity: Option<u64>,
    /// Copies up to this size are packed; 0 disables packing.
    pub(super) pack_below: u64,
}

impl BlobStore {
    /// Frees enough space to start on a disk that other programs have filled.
    ///
    /// # Errors
    /// When the file system cannot be measured.
    pub(super) fn ensure_startup_space(root: &Path) -> Result<(), BlobStoreError> {
        PackStore::ensure_startup_space(&BlobStoreLayout::new(root).packs)
    }

    /// Opens or creates the store below `root`, and removes the temporary files of a crash.
    ///
    /// # Errors
    /// When the directories cannot be made or read, or one that held copies is missing.
    pub(super) fn open(
        root: &Path,
        options: BlobStoreOptions,
        clock: SharedClock,
    ) -> Result<Arc<Self>, BlobStoreError> {
        Self::open_with_fence(SyncFence::default(), root, options, clock)
    }

    /// As [`Self::open`], for a caller that watches for failed syncs.
    pub(super) fn open_with_fence(
        fence: SyncFence,
        root: &Path,
        options: BlobStoreOptions,
        clock: SharedClock,
    ) -> Result<Arc<Self>, BlobStoreError> {
        let layout = BlobStoreLayout { fence, ..BlobStoreLayout::new(root) };
        layout.check_mounted()?;
        for dir in [&layout.blobs, &layout.tmp, &layout.packs] {
            fs::create_dir_all(dir).map_err(disk::failed("cannot create the directory", dir))?;
        }
        layout.fence.open_dir(root)?.sync()?;
        let packs = PackStore::open(&layout.packs, clock.random(), &layout.fence)?;
        // Sync at every start, because a killed process may have created subfolders without a sync.
        layout.fence.open_dir(&layout.packs)?.sync()?;
        layout.fence.open_dir(&layout.blobs)?.sync()?;
        layout.mark_used_folders()?;
        let used_at_start = match packs.take_file_bytes() {
            Some(bytes) => bytes,
            None if recovery::files_of(&layout.blobs)?.is_empty() => 0,
            None => u64::MAX,
        };
        let shards = layout::shards().map(|_| Mutex::default()).collect();
        let write_health = DiskWriteHealth::new(clock.clone());
        let store = Self {
            packs,
            pack_below: options.pack_below,
            layout,
            sidecar_leaves: SidecarLeaves::unknown(),
            shards,
            clock,
            write_health,
            leftovers: UndeletedTempFiles::default(),
            limit: options.capacity,
            used: AtomicU64::new(0),
            used_at_start: AtomicU64::new(used_at_start),
            blobs: AtomicU64::new(0),
            in_flight: AtomicU64::new(0),
            unread: AtomicU64::new(0),
            reads: direct::AdaptiveDirectReads::default(),
            repacked: AtomicU64::new(0),
            damaged: AtomicU64::new(0),
            damage: DamageQueue::default(),
        };
        store.recover()?;
        Ok(Arc::new(store))
    }

    /// The record of a copy, without its bytes.
    ///
    /// # Errors
    /// `Missing`, `Damaged` or `Io`.
    pub(super) fn head(&self, blob_id: BlobId) -> Result<CopyRecord, BlobStoreError> {
        self.lookup(|| self.packs.head_if_present(blob_id), || self.open_file(blob_id).map(|file| file.trailer.record))
    }

    /// How full the store is.
    ///
    /// # Errors
    /// When the file system cannot be measured.
    pub(super) fn usage(&self) -> Result<BlobStoreUsage, BlobStoreError> {
        Ok(self.usage_in(disk::space(&self.layout.blobs)?))
    }

    fn usage_in(&self, space: disk::UsableDiskSpace) -> BlobStoreUsage {
        if space.read_only {
            self.mark_read_only();
        }
        let (used, blobs) = self.totals();
        // Until the blobs are counted after a start, assume at least the usage that the last run saved, so that a full
        // server does not report free space.
        let at_least = self.packs.totals().0.saturating_add(self.used_at_start.load(Ordering::Relaxed));
        let reserve = (space.total / 100).min(MAX_RESERVE_BYTES);
        let capacity = self.limit.map_or(space.total, |limit| limit.min(space.total));
        let below_limit = self.limit.map_or(u64::MAX, |limit| {
            limit.saturating_sub(used.max(at_least)).saturating_sub(self.in_flight.load(Ordering::Relaxed))
        });
        let free = space.free.saturating_sub(reserve).min(below_limit);
        BlobStoreUsage { capacity, free, used, blobs }
    }

    /// The bytes and the number of all blobs, as far as they were counted.
    pub(super) fn totals(&self) -> (u64, u64) {
        let (used, blobs) = self.packs.totals();
        (used + self.used.load(Ordering::Relaxed), blobs + self.blobs.load(Ordering::Relaxed))
    }

    /// The index's pending flush and compaction work; `None` while it is being opened or rebuilt.
    pub(super) fn backlog(&self) -> Option<RocksBacklog> {
        self.packs.backlog()
    }

    /// How long each sync of small copies took.
    pub(super) fn sync_seconds(&self) -> Histogram {
        self.packs.sync_seconds.clone()
    }

    /// Reclaims the space of deleted packed copies. Returns whether more work may be left.
    ///
    /// # Errors
    /// `Full`, `Refused` or `Io`.
    pub(super) fn compact(&self) -> Result<bool, BlobStoreError> {
        let damaged = |copy: &CopyRecord| {
            self.record_damage(copy.blob_id, Some(copy.copy_id), String::new());
        };
        let lock = |blob_id| self.shard(position(blob_id).0);
        let was_unknown = self.packs.is_index_lost();
        if self.refusal().is_some() && !was_unknown {
            return Ok(false);
        }
        let space = disk::space(&self.layout.packs)?;
        // Not tracked by hang detection, because compaction may take long.
        let more = self.packs.compact(&space, lock, damaged)?;
        if was_unknown {
            self.probe();
        }
        Ok(more)
    }

    /// The unpacked copies that a power cut may have damaged. `first_ms` is the time of the first admission after it.
    ///
    /// # Errors
    /// `Io`, or `Unready`.
    pub(super) fn recent_files(&self, first_ms: u64) -> Result<Vec<BlobId>, BlobStoreError> {
        self.packs.recent_files(first_ms)
    }

    /// The first pack segment that a power cut before this start may have damaged.
    pub(super) const fn first_recent_segment(&self) -> u32 {
        self.packs.first_recent_segment()
    }

    /// How often a damage report was dropped or index data was lost.
    pub(super) fn misses(&self) -> u64 {
        self.packs.losses() + self.damage.missed()
    }

    /// The number of the newest pack segment.
    ///
    /// # Errors
    /// `Unready`.
    pub(super) fn newest_segment(&self) -> Result<u32, BlobStoreError> {
        self.packs.newest()
    }

    /// Verifies the first segment after `after`, and reports damaged copies. `None` if there is no such segment up to
    /// `last`.
    ///
    /// # Errors
    /// `Io`, or `Unready`.
    pub(super) fn scrub_segment(
        &self,
        after: Option<u32>,
        last: u32,
    ) -> Result<Option<SegmentScrubStats>, BlobStoreError> {
        self.packs
            .scrub_segment(after, last, |copy| _ = self.record_damage(copy.blob_id, Some(copy.copy_id), String::new()))
    }

    /// Closes the index, so that the store can be opened again. Packed copies are unavailable afterwards.
    pub(super) fn close(&self) {
        let is_counted = self.used_at_start.load(Ordering::Relaxed) == 0;
        self.packs.close(is_counted.then(|| self.used.load(Ordering::Relaxed)));
    }

    /// Opens a packed copy for reading, and records any damage.
    fn find_packed(&self, blob_id: BlobId) -> Result<Option<PackedCopy>, BlobStoreError> {
        match self.packs.find(blob_id) {
            Err(BlobStoreError::Damaged { what, .. }) => {
                let copy_id = self.packs.head(blob_id)?.map(|copy| copy.copy_id);
                Err(self.record_damage(blob_id, copy_id, what))
            }
            found => found,
        }
    }

    /// Runs essential work. If it fails, releases the space reserved for deletions and retries once.
    pub(super) fn retry_with_reserve<T, E>(&self, mut work: impl FnMut() -> Result<T, E>) -> Result<T, E> {
        work().or_else(|error| if self.packs.release_reserve().is_ok_and(|had| had) { work() } else { Err(error) })
    }

    /// The number of pack segments that are missing, too short, or retained because parts of them cannot be read.
    pub(super) fn damaged_segments(&self) -> u64 {
        self.packs.damaged_segments()
    }

    /// How often a damaged copy was detected since the start.
    pub(super) fn damaged(&self) -> u64 {
        self.damaged.load(Ordering::Relaxed)
    }

    /// The size of an unpacked, possibly damaged blob; `None` if it is gone. Like the count, this prefers the index, so
    /// that a file truncated since then is subtracted from the totals at its counted size.
    fn data_bytes(&self, blob_id: BlobId) -> Option<u64> {
        let row = self.packs.files(&(blob_id.0..=blob_id.0)).ok().and_then(|mut rows| rows.pop()).map(|(_, row)| row);
        match (fs::metadata(self.layout.data(blob_id)), row) {
            (Ok(file), Some(row)) if row.inode == file.ino() => Some(row.size),
            (Ok(file), _) => Some(self.size_in(blob_id, file.len())),
            (Err(error), _) if error.kind() == ErrorKind::NotFound => None,
            // A file that cannot be examined may still be unlinked.
            (Err(_), row) => row.map(|row| row.size),
        }
    }

    /// The size of a blob whose file has `length` bytes.
    fn size_in(&self, blob_id: BlobId, length: u64) -> u64 {
        self.size_from_sidecar(blob_id, length).unwrap_or_else(|| trailer::size_in(length))
    }

    fn shard(&self, shard: u8) -> MutexGuard<'_, BlobShardState> {
        // The flags match the disk even after a panic, because each is set after the change that it records.
        self.shards[usize::from(shard)].lock()
    }

    /// Opens a large copy, without a lock.
    fn open_file(&self, blob_id: BlobId) -> Result<CopyFileHandle, BlobStoreError> {
        if let Some(sidecar_leaves) = self.open_with_sidecar(blob_id)? {
            return Ok(sidecar_leaves);
        }
        let data = self.open_data(blob_id)?;
        let trailer =
            BlobTrailer::open(Arc::clone(&data), blob_id).map_err(|error| self.trailer_failed(blob_id, None, error))?;
        Ok(CopyFileHandle { data, trailer })
    }

    fn open_data(&self, blob_id: BlobId) -> Result<Arc<File>, BlobStoreError> {
        let path = self.layout.data(blob_id);
        match File::open(&path) {
            Ok(data) => Ok(Arc::new(data)),
            Err(error) if error.kind() == ErrorKind::NotFound => Err(BlobStoreError::Missing),
            Err(error) if disk::is_damage(&error) => {
                Err(self.record_damage(blob_id, None, format!("its file cannot be opened: {error}")))
            }
            Err(error) => Err(disk::failed("cannot open", &path)(error)),
        }
    }

    /// Converts a trailer error. `copy_id` is set if the record was readable.
    fn trailer_failed(&self, blob_id: BlobId, copy_id: Option<CopyId>, error: TrailerError) -> BlobStoreError {
        match error {
            TrailerError::Damaged(what) => self.record_damage(blob_id, copy_id, what.to_owned()),
            // A sector that cannot be read is damage as well; too many open files are not.
            TrailerError::Io(error) if disk::is_damage(&error) => {
                self.record_damage(blob_id, copy_id, format!("its checksums cannot be read: {error}"))
            }
            TrailerError::Newer(version) => BlobStoreError::Newer(version),
            TrailerError::Io(error) => disk::failed("cannot read the checksums of", &self.layout.data(blob_id))(error),
        }
    }

    /// Counts damage and queues it for reporting. `copy_id` is `None` if the record itself is damaged.
    fn record_damage(&self, blob_id: BlobId, copy_id: Option<CopyId>, what: String) -> BlobStoreError {
        self.damaged.fetch_add(1, Ordering::Relaxed);
        self.damage.push(DamagedCopy { blob_id, copy_id });
        BlobStoreError::Damaged { blob_id, what }
    }

    /// Looks in the packs, then in the blob files. The files are also tried if the pack index is unavailable.
    fn lookup<T>(
        &self,
        packed: impl Fn() -> Result<Option<T>, BlobStoreError>,
        in_files: impl FnOnce() -> Result<T, BlobStoreError>,
    ) -> Result<T, BlobStoreError> {
        let repacked = self.repacked.load(Ordering::SeqCst);
        let pack_error = match packed() {
            Ok(Some(lookup)) => return Ok(lookup),
            Ok(None) => BlobStoreError::Missing,
            Err(damaged @ BlobStoreError::Damaged { .. }) => return Err(damaged),
            Err(error) => error,
        };
        match in_files() {
            // The copy may have been packed between the two lookups.
            Err(BlobStoreError::Missing) if self.repacked.load(Ordering::SeqCst) != repacked => {
                packed()?.ok_or(pack_error)
            }
            Err(BlobStoreError::Missing) => Err(pack_error),
            found => found,
        }
    }
}
