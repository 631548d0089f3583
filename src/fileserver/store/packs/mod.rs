//! Packs: small copies share segment files, and all writes that arrive during one sync share the next.
//!
//! A copy in its own file costs two syncs and a directory entry, which dominate a small upload when a sync takes 10 ms.
//! A packed copy is a record appended to the current *segment*, and is acknowledged once that is synced. A deletion is
//! a record too. The index of locations can be rebuilt from the segments (`index.rs`), so a copy depends only on its
//! own record: one bad sector is one bad copy.
//!
//! A segment is zero-filled one step ahead of its records. Syncing data alone costs half as much as a sync that extends
//! the file, which needs the journal that all processes on the disk share.
//!
//! A segment is append-only, and only the process that created it writes to it. Once less than half of it is live, or
//! less than seven eighths while space is scarce, its live records move to the current segment and the file is removed
//! ([`PackStore::compact`]). `examination.rs` decides whether a file may be removed.
//!
//! Storing the data in RocksDB blob files would need less code. But one unreadable block stops all its compactions and
//! then its writes, so one bad sector would affect all small copies of a server.

mod cached;
mod compaction;
mod contents;
mod examination;
mod index;
mod neighbours;
mod newest;
mod queue;
mod record;
mod reserve;
mod segments;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use parking_lot::{Condvar, Mutex, MutexGuard};
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

pub(crate) use self::compaction::SegmentScrubStats;
pub(super) use self::contents::packed_copies;
pub use self::contents::{CopyOnDisk, SegmentOnDisk};
use self::examination::SegmentFindings;
pub use self::examination::release_segment;
pub(super) use self::index::{BlobFileRow, live_segments};
use self::index::{PackIndex, PackIndexRow, SegmentUsage};
pub(super) use self::queue::PackSyncOutcome;
use self::queue::PackWriteQueue;
use self::record::{HEADER_BYTES, PackRecordHeader, PackRecordKind, PackSalt};
use self::reserve::DeletionReserve;
use self::segments::SegmentFiles;
use super::{BlobStoreError, CopyRecord, SyncFence, disk};
use ringmaster_platform::fs::File;
use ringmaster_rocks::RocksBacklog;
use ringmaster_types::{BlobId, CopyId};

/// Writes older than this are assumed to survive a power cut, even on a disk that acknowledges syncs early.
const CRASH_WINDOW_SECONDS: u64 = 10 * 60;

/// All small copies of a store.
pub(super) struct PackStore {
    segments: SegmentFiles,
    index: PackIndex,
    queue: Mutex<PackWriteQueue>,
    /// Notified whenever a sync completes.
    sync_done: Condvar,
    /// The duration of each sync.
    pub(super) sync_seconds: Histogram,
    reserve: DeletionReserve,
    /// The first segment that a power cut before this start may have damaged.
    first_recent_segment: u32,
    /// The usage of segments that compaction could not empty. They are skipped until it changes.
    stuck: Mutex<BTreeMap<u32, SegmentUsage>>,
    findings: Mutex<SegmentFindings>,
    /// The kernel or the file system cannot read without blocking. On a network file system, even opening a file may
    /// block.
    lacks_nonblocking_reads: AtomicBool,
}

/// An open packed copy, which stays readable after its deletion.
#[derive(Debug)]
pub(super) struct PackedCopy {
    file: File,
    row: PackIndexRow,
    salt: PackSalt,
}

impl PackStore {
    /// Opens or creates the packs in `dir`. If a large store has lost its index, packed copies are unavailable until
    /// [`Self::compact`] has rebuilt it.
    pub(super) fn open(dir: &Path, new_salt: PackSalt, fence: &SyncFence) -> Result<Self, BlobStoreError> {
        let segments = SegmentFiles::open(dir, new_salt, fence.clone())?;
        let first_recent_segment = segments.first_recent_segment(CRASH_WINDOW_SECONDS)?;
        let index = PackIndex::open(dir.join("index"), &segments)?;
        // New segments must not reuse the numbers of missing ones either, because every segment before the last indexed
        // position counts as finished.
        let numbers = segments.numbers()?;
        let newest = numbers.last().copied().unwrap_or(0).max(index.through()).max(newest::read(dir));
        let packs = Self {
            segments,
            index,
            queue: Mutex::new(PackWriteQueue::starting_after(newest)),
            sync_done: Condvar::new(),
            sync_seconds: Histogram::new(exponential_buckets(0.000_25, 4.0, 9)),
            reserve: DeletionReserve::new(dir, fence.clone()),
            first_recent_segment,
            stuck: Mutex::default(),
            findings: Mutex::default(),
            lacks_nonblocking_reads: AtomicBool::new(false),
        };
        packs.reserve.ensure()?;
        if !packs.index.is_lost() {
            packs.examine_unknown(&numbers);
        }
        Ok(packs)
    }

    /// Whether `dir` has a folder of segments, as it has from the first start on.
    pub(super) fn exist_in(dir: &Path) -> Result<bool, BlobStoreError> {
        Ok(!SegmentFiles::all_in(dir)?.is_empty())
    }

    /// See [`DeletionReserve::ensure_startup_space`].
    pub(super) fn ensure_startup_space(dir: &Path) -> Result<(), BlobStoreError> {
        DeletionReserve::new(dir, SyncFence::default()).ensure_startup_space()
    }

    /// Writes a copy, which replaces any packed copy of the blob after [`Self::wait_durable`]. The caller ensures that
    /// the blob has no write in flight.
    pub(super) fn put(&self, copy: &CopyRecord, bytes: &[u8]) -> Result<PackSyncOutcome, BlobStoreError> {
        self.add(&PackRecordHeader { kind: PackRecordKind::Stored, copy: *copy, crc: crc32c::crc32c(bytes) }, bytes)
    }

    /// As [`Self::put`], but rewrites a copy that is already packed. The record is marked as `Moved`, so that a server
    /// that starts on a full disk and cannot index it still serves the copy from its old position.
    pub(super) fn put_again(&self, copy: &CopyRecord, bytes: &[u8]) -> Result<PackSyncOutcome, BlobStoreError> {
        self.add(&PackRecordHeader { kind: PackRecordKind::Moved, copy: *copy, crc: crc32c::crc32c(bytes) }, bytes)
    }

    /// Writes a deletion record, which takes effect after [`Self::wait_durable`]. `None` if the blob is not packed.
    pub(super) fn delete(&self, blob_id: BlobId) -> Result<Option<PackSyncOutcome>, BlobStoreError> {
        let Some(row) = self.index.get(&self.segments, blob_id)? else { return Ok(None) };
        let copy = CopyRecord { size: 0, ..row.head.copy };
        self.add(&PackRecordHeader { kind: PackRecordKind::Deleted, copy, crc: 0 }, &[]).map(Some)
    }

    /// Runs work that frees space. If the disk is full, releases the deletion reserve and retries.
    pub(super) fn retry_with_reserve<T>(
        &self,
        mut work: impl FnMut() -> Result<T, BlobStoreError>,
    ) -> Result<T, BlobStoreError> {
        match work() {
            Err(BlobStoreError::Full) => {
                // Retry even if there is no reserve: another thread may have just released it.
                self.reserve.release()?;
                work()
            }
            done => done,
        }
    }

    /// Releases the deletion reserve. Returns whether it was held.
    pub(super) fn release_reserve(&self) -> Result<bool, BlobStoreError> {
        self.reserve.release()
    }

    pub(super) fn head(&self, blob_id: BlobId) -> Result<Option<CopyRecord>, BlobStoreError> {
        Ok(self.index.get(&self.segments, blob_id)?.map(|row| row.head.copy))
    }

    /// As [`Self::head`], but `Damaged` if the copy's part of its segment is known to be missing.
    pub(super) fn head_if_present(&self, blob_id: BlobId) -> Result<Option<CopyRecord>, BlobStoreError> {
        match self.index.get(&self.segments, blob_id)? {
            Some(row) if self.is_cut_off(&row) => {
                Err(BlobStoreError::Damaged { blob_id, what: "its pack segment is missing or too short".to_owned() })
            }
            row => Ok(row.map(|row| row.head.copy)),
        }
    }

    /// Finds a copy to be read.
    pub(super) fn find(&self, blob_id: BlobId) -> Result<Option<PackedCopy>, BlobStoreError> {
        loop {
            let Some(row) = self.index.get(&self.segments, blob_id)? else { return Ok(None) };
            let damaged = |what: &str| BlobStoreError::Damaged { blob_id, what: what.to_owned() };
            match self.segments.open_segment(row.place.segment) {
                Ok(Some(file)) => return Ok(Some(PackedCopy { file, row, salt: self.segments.salt })),
                Err(BlobStoreError::Io { error, .. }) if disk::is_damage(&error) => {
                    return Err(damaged(&format!("its pack segment cannot be opened: {error}")));
                }
                Err(error) => return Err(error),
                // Compaction moved the copy and removed its segment since the lookup.
                Ok(None) if self.index.get(&self.segments, blob_id)? != Some(row) => {}
                Ok(None) => return Err(damaged("its pack segment is missing")),
            }
        }
    }

    /// The blobs in a range, in ascending order, and which copies of them are here.
    pub(super) fn copies(&self, ids: &RangeInclusive<u128>) -> Result<Vec<(BlobId, CopyId)>, BlobStoreError> {
        self.index.copies(&self.segments, ids, |row| !self.is_cut_off(row))
    }

    /// The index rows of the unpacked copies in a range, in ascending order.
    pub(super) fn files(&self, ids: &RangeInclusive<u128>) -> Result<Vec<(BlobId, BlobFileRow)>, BlobStoreError> {
        self.index.files(&self.segments, ids)
    }

    /// See [`PackIndex::update_file_rows`].
    pub(super) fn update_file_rows(&self, files: &[(BlobId, Option<BlobFileRow>)]) {
        if !files.is_empty() {
            self.index.update_file_rows(files);
        }
    }

    /// See [`PackIndex::resume_writes`].
    pub(super) fn resume_index_writes(&self) {
        self.index.resume_writes(&self.segments);
    }

    /// The total bytes of unpacked copies, if the last process shut down cleanly.
    pub(super) fn take_file_bytes(&self) -> Option<u64> {
        self.index.take_total_bytes()
    }

    /// The unpacked copies that a crash before `first_ms` may have damaged. Takes the last copy stored up to
    /// `first_ms`, and returns all copies stored from `CRASH_WINDOW_SECONDS` before it onwards.
    pub(super) fn recent_files(&self, first_ms: u64) -> Result<Vec<BlobId>, BlobStoreError> {
        self.index.recent_files(&self.segments, first_ms, CRASH_WINDOW_SECONDS * 1000)
    }

    /// The first segment that a power cut before this start may have damaged.
    pub(super) const fn first_recent_segment(&self) -> u32 {
        self.first_recent_segment
    }

    /// How often the index was discarded or failed to store an update.
    pub(super) fn losses(&self) -> u64 {
        self.index.losses()
    }

    /// Whether the index must be rebuilt before packed copies can be found.
    pub(super) fn is_index_lost(&self) -> bool {
        self.index.is_lost()
    }

    /// Closes the index, so that it can be opened again. `file_bytes` is the total size of unpacked copies, if known.
    pub(super) fn close(&self, file_bytes: Option<u64>) {
        if let Some(bytes) = file_bytes {
            self.index.save_total_bytes(bytes);
        }
        self.index.close();
    }

    /// See [`SegmentFiles::check_in_place`].
    pub(super) fn check_in_place(&self) -> Result<(), BlobStoreError> {
        self.segments.check_in_place()
    }

    /// The bytes and the number of all copies.
    pub(super) fn totals(&self) -> (u64, u64) {
        self.index.totals()
    }

    /// The index's pending work; `None` while it is not open.
    pub(super) fn backlog(&self) -> Option<RocksBacklog> {
        self.index.backlog()
    }

    fn stuck(&self) -> MutexGuard<'_, BTreeMap<u32, SegmentUsage>> {
        self.stuck.lock()
    }
}

impl PackedCopy {
    pub(super) const fn record(&self) -> CopyRecord {
        self.row.head.copy
    }

    /// Returns the verified data, or a description of the damage. `from_disk` bypasses the page cache.
    pub(super) fn read(&self, from_disk: bool) -> Result<Bytes, String> {
        let PackIndexRow { place, head } = self.row;
        let mut record = vec![0; head.length() as usize];
        if from_disk {
            self.file.forget_cached(u64::from(place.offset), head.length());
        }
        self.file.read_exact_at(&mut record, u64::from(place.offset)).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => "its data is truncated".to_owned(),
            _ => format!("its data cannot be read: {error}"),
        })?;
        check(&self.salt, &self.row, &record)?;
        Ok(Bytes::from(record).slice(HEADER_BYTES..))
    }
}

/// Verifies a record. Returns its data, or a description of the damage.
fn check<'a>(
    salt: &PackSalt,
    PackIndexRow { place, head }: &PackIndexRow,
    record: &'a [u8],
) -> Result<&'a [u8], &'static str> {
    let bytes = record.strip_prefix(&head.encode(salt, *place)).ok_or("its record does not match what was written")?;
    if crc32c::crc32c(bytes) == head.crc { Ok(bytes) } else { Err("its data fails its checksum") }
}
