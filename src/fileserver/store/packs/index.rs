//! The locations of packed copies: one RocksDB row per copy, derived from the segments.
//!
//! Index writes are not synced. Each batch also stores the segment position that it covers, and a start replays from
//! there. A damaged index is discarded and rebuilt, because it holds no original data. In a large store the rebuild
//! takes minutes and runs in the background; until then the index is *lost* and packed copies are unavailable. On a
//! full disk the index is opened read-only.
//!
//! The index also lists large copies; see `files`.

mod database;
mod files;
mod replay;
mod rocks;
mod rows;
#[cfg(feature = "simulation")]
mod simulated;

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::{Mutex, MutexGuard, RwLock};

use self::database::{PackIndexAccess, PackIndexDb, PackIndexDbError, ScanCaching};
pub(in super::super) use self::files::BlobFileRow;
use self::rows::{
    INDEXED_THROUGH_KEY, PackIndexSummary, counts_match_rows, decode, get, put_recovery, put_segment, recovery_key,
    segment_key, write,
};
pub(super) use self::rows::{PackIndexRow, SegmentCoverage, SegmentUsage};
use super::super::{BlobStoreError, CopyRecord, disk};
use super::record::{PackRecordHeader, SegmentPosition};
use super::segments::SegmentFiles;
use crate::hooks::{FileServerRarePath, tuned_count};
use ringmaster_platform::fs;
use ringmaster_types::{BlobId, CopyId};

/// Maximum segments to replay while other callers are blocked, which takes a second or two.
fn max_inline_replay_segments() -> usize {
    tuned_count("segments replayed at once", 8, 1..=8)
}

/// Records per index write during a replay.
pub(super) fn records_per_write() -> usize {
    tuned_count("pack index records per write", 10_000, 1..=16)
}

struct PackIndexState {
    /// `None` while the database cannot be opened.
    db: Option<Box<dyn PackIndexDb>>,
    /// How often the database was opened.
    open_count: u64,
    /// The index needs [`PackIndex::rebuild`].
    is_lost: bool,
    /// The index is permanently closed.
    is_closed: bool,
}

pub(super) struct PackIndex {
    dir: PathBuf,
    open: RwLock<PackIndexState>,
    summary: Mutex<PackIndexSummary>,
    /// Held from reading the summary until it is updated. It is taken while `open` is held, so that reopening the
    /// database cannot come between a write and its effect on the summary.
    writing: Mutex<()>,
    /// Held during a rebuild.
    rebuilding: Mutex<()>,
    /// How often the index was discarded or failed to store an update.
    losses: AtomicU64,
    /// An optional write has failed, so the database may refuse all writes until it is reopened.
    has_failed_write: AtomicBool,
    /// The `open_count` at which the counts were found to match the rows.
    verified: AtomicU64,
}

impl PackIndex {
    /// Opens or creates the index in `dir`, and replays the records that it lacks.
    pub(super) fn open(dir: PathBuf, segments: &SegmentFiles) -> Result<Self, BlobStoreError> {
        let open = RwLock::new(PackIndexState { db: None, open_count: 0, is_lost: false, is_closed: false });
        let index = Self {
            dir,
            open,
            summary: Mutex::default(),
            writing: Mutex::default(),
            rebuilding: Mutex::default(),
            losses: AtomicU64::new(0),
            has_failed_write: AtomicBool::new(false),
            verified: AtomicU64::new(0),
        };
        match index.reopen(segments, 0, false) {
            Ok(()) | Err(BlobStoreError::Unready) => Ok(index),
            Err(error) => Err(error),
        }
    }

    /// The segments that have live copies.
    pub(super) fn segments(&self) -> Vec<u32> {
        self.summary().live.iter().filter(|(_, live)| live.copies > 0).map(|(segment, _)| *segment).collect()
    }

    /// All segments that have a row, with or without live copies.
    pub(super) fn rows(&self) -> Vec<(u32, SegmentUsage)> {
        self.summary().live.iter().map(|(segment, live)| (*segment, *live)).collect()
    }

    pub(super) fn get(&self, segments: &SegmentFiles, blob_id: BlobId) -> Result<Option<PackIndexRow>, BlobStoreError> {
        self.with_db(segments, |db| get(db, blob_id))
    }

    /// Also returns `None` if the lookup would block or fails.
    pub(super) fn get_cached(&self, blob_id: BlobId) -> Option<PackIndexRow> {
        let open = self.open.try_read()?;
        decode(&open.db.as_ref()?.get_cached(&blob_id.0.to_be_bytes())?)
    }

    /// A row that is malformed or not `is_present` is listed with the copy id 0, which no record of the directory has.
    pub(super) fn copies(
        &self,
        segments: &SegmentFiles,
        ids: &RangeInclusive<u128>,
        is_present: impl Fn(&PackIndexRow) -> bool,
    ) -> Result<Vec<(BlobId, CopyId)>, BlobStoreError> {
        self.with_db(segments, |db| {
            // The smallest key after the last id.
            let end = [&ids.end().to_be_bytes()[..], &[0]].concat();
            let mut found = Vec::new();
            db.scan(&ids.start().to_be_bytes(), &end, ScanCaching::Fill, &mut |key, value| {
                if let Some(id) = key.first_chunk::<16>() {
                    let copy_id = decode(value).filter(&is_present).map_or(CopyId(0), |row| row.head.copy.copy_id);
                    found.push((BlobId(u128::from_be_bytes(*id)), copy_id));
                }
                Ok(())
            })?;
            Ok(found)
        })
    }

    /// All rows of a segment. It reads the whole index.
    pub(super) fn rows_in(&self, segments: &SegmentFiles, segment: u32) -> Result<Vec<PackIndexRow>, BlobStoreError> {
        self.with_db(segments, |db| {
            let mut found = Vec::new();
            db.scan(&[], &INDEXED_THROUGH_KEY, ScanCaching::Fill, &mut |_, value| {
                found.extend(decode(value).filter(|row| row.place.segment == segment));
                Ok(())
            })?;
            Ok(found)
        })
    }

    /// Applies records atomically. They must be in segment order.
    pub(super) fn apply_records(
        &self,
        segments: &SegmentFiles,
        records: &[(SegmentPosition, PackRecordHeader)],
    ) -> Result<(), BlobStoreError> {
        // The summary is not locked during the write, so that usage queries do not wait for the disk.
        self.with_db(segments, |db| {
            let _writing = self.writing.lock();
            let through = self.summary().through;
            let changed = write(db, through, |segment| self.live(segment), records)?;
            self.summary().merge(changed);
            Ok(())
        })
    }

    /// Stores the result of examining a segment. If the write fails, the next start examines it again.
    pub(super) fn set_coverage(&self, segment: u32, coverage: SegmentCoverage) {
        self.best_effort(|db| {
            let _writing = self.writing.lock();
            let live = SegmentUsage { coverage: Some(coverage), ..self.live(segment) };
            self.summary().live.insert(segment, live);
            put_segment(db, segment, live)
        });
    }

    /// For a segment in recovery, the offset that its records reached before it went missing, or 0 if that is unknown.
    ///
    /// A segment is *in recovery* from when it is found missing, or its records are added out of order, until it is
    /// unlinked. The index may then list copies that a later record has deleted. The mark is part of the index, so it
    /// lasts as long as those rows.
    pub(super) fn recovery_end(&self, segment: u32) -> Option<u64> {
        self.summary().recoveries.get(&segment).copied()
    }

    /// To be called before records of the segment are added out of order.
    pub(super) fn begin_recovery(&self, segments: &SegmentFiles, segment: u32) -> Result<(), BlobStoreError> {
        self.with_db(segments, |db| {
            let end = self.recovery_end(segment).unwrap_or(0);
            put_recovery(db, segment, end)?;
            self.summary().recoveries.insert(segment, end);
            Ok(())
        })
    }

    /// `None` if the index knows nothing about the segment, which does not mean that it is empty.
    pub(super) fn row_of(&self, segment: u32) -> Option<SegmentUsage> {
        self.summary().live.get(&segment).copied()
    }

    /// The segment of the last indexed record. Earlier segments are finished.
    pub(super) fn through(&self) -> u32 {
        self.summary().through.segment
    }

    /// The position up to which records are indexed, and the segment's usage at that position.
    pub(super) fn position_and_usage(&self, segment: u32) -> (SegmentPosition, SegmentUsage) {
        let summary = self.summary();
        (summary.through, summary.usage_of(segment))
    }

    pub(super) fn live(&self, segment: u32) -> SegmentUsage {
        self.summary().usage_of(segment)
    }

    /// The bytes and the number of all copies.
    pub(super) fn totals(&self) -> (u64, u64) {
        self.summary().totals
    }

    /// `None` while the database is not open.
    pub(super) fn backlog(&self) -> Option<ringmaster_rocks::RocksBacklog> {
        let open = self.open.try_read()?;
        Some(open.db.as_ref()?.backlog())
    }

    /// Syncs the index, so that no durable row refers to a segment that is about to be removed.
    pub(super) fn sync(&self, segments: &SegmentFiles) -> Result<(), BlobStoreError> {
        self.with_db(segments, |db| db.sync())
    }

    /// Deletes the rows of a removed segment.
    pub(super) fn forget(&self, segments: &SegmentFiles, segment: u32) -> Result<(), BlobStoreError> {
        self.with_db(segments, |db| {
            db.write(vec![(segment_key(segment), None), (recovery_key(segment), None)])?;
            self.summary().live.remove(&segment);
            self.summary().recoveries.remove(&segment);
            Ok(())
        })
    }

    /// Compares the counts with the rows, once after each opening. If they differ, as when one file of the database was
    /// replaced by an older one, the index is rebuilt. Returns whether the counts can be trusted.
    pub(super) fn verify_counts(&self, segments: &SegmentFiles) -> Result<bool, BlobStoreError> {
        let open_count = self.open.read().open_count;
        if self.verified.load(Ordering::Relaxed) == open_count {
            return Ok(true);
        }
        if self.with_db(segments, counts_match_rows)? {
            self.verified.store(open_count, Ordering::Relaxed);
            return Ok(true);
        }
        match self.reopen(segments, open_count, true) {
            Ok(()) | Err(BlobStoreError::Unready) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the index awaits or is undergoing a rebuild.
    pub(super) fn is_lost(&self) -> bool {
        self.open.read().is_lost
    }

    /// Rebuilds a lost index, resuming the work of an earlier process. Returns whether the index was lost.
    pub(super) fn rebuild(&self, segments: &SegmentFiles) -> Result<bool, BlobStoreError> {
        let _rebuilding = self.rebuilding.lock();
        if !self.is_lost() || self.is_closed() {
            return Ok(false);
        }
        let (db, summary) = match self.open_and_replay(segments, usize::MAX) {
            Err(PackIndexOpenError::Index(error)) if error.is_damage => {
                self.discard()?;
                return Ok(true);
            }
            opened => opened.map_err(|failure| self.failed(failure))?,
        };
        FileServerRarePath::IndexRebuiltInBackground.reached();
        tracing::info!(copies = summary.totals.1, "the index of small copies was rebuilt: they are served again");
        self.install(&mut self.open.write(), db, summary);
        Ok(true)
    }

    fn summary(&self) -> MutexGuard<'_, PackIndexSummary> {
        self.summary.lock()
    }

    /// Runs a database operation. On failure, reopens the database and retries once: RocksDB refuses writes after a
    /// failed one, even when the disk has space again.
    fn with_db<T>(
        &self,
        segments: &SegmentFiles,
        with_db: impl Fn(&dyn PackIndexDb) -> Result<T, PackIndexDbError>,
    ) -> Result<T, BlobStoreError> {
        let mut failed = None;
        loop {
            let open = self.open.read();
            let is_damaged = match open.db.as_deref().map(&with_db) {
                Some(Ok(result)) => return Ok(result),
                Some(Err(error)) if failed.is_some() => return Err(self.error(error)),
                Some(Err(error)) => {
                    FileServerRarePath::IndexReopened.reached();
                    tracing::warn!(%error, "cannot use the index of small copies: reopening it");
                    error.is_damage
                }
                None if open.is_lost => return Err(BlobStoreError::Unready),
                None => false,
            };
            let open_count = open.open_count;
            drop(open);
            if failed.replace(open_count).is_some() {
                return Err(self.closed());
            }
            self.reopen(segments, open_count, is_damaged)?;
        }
    }

    /// Reopens the database, unless another thread has done so since `open_count` was read.
    fn reopen(&self, segments: &SegmentFiles, open_count: u64, is_damaged: bool) -> Result<(), BlobStoreError> {
        let mut open = self.open.write();
        if open.is_closed {
            return Err(self.closed());
        }
        if open.is_lost {
            return Err(BlobStoreError::Unready);
        }
        if open.open_count != open_count {
            return Ok(());
        }
        open.db = None;
        if is_damaged {
            self.discard()?;
        }
        let opened = match self.open_and_replay(segments, max_inline_replay_segments()) {
            Err(PackIndexOpenError::Index(error)) if error.is_damage => {
                self.discard()?;
                self.open_and_replay(segments, max_inline_replay_segments())
            }
            opened => opened,
        };
        let opened = match opened.map_err(|failure| self.failed(failure)) {
            Err(BlobStoreError::Full) => self.open_read_only(segments).ok_or(BlobStoreError::Unready),
            opened => opened,
        };
        open.is_lost = matches!(opened, Err(BlobStoreError::Unready));
        let (db, summary) = opened?;
        self.install(&mut open, db, summary);
        Ok(())
    }

    /// Reopens the database, as a failed write does.
    #[cfg(test)]
    pub(super) fn force_reopen(&self, segments: &SegmentFiles) -> Result<(), BlobStoreError> {
        let open_count = self.open.read().open_count;
        self.reopen(segments, open_count, false)
    }

    /// Makes writes fail until the database is reopened, as a failed write does.
    #[cfg(test)]
    pub(super) fn refuse_writes(&self) {
        let mut open = self.open.write();
        open.db = None;
        open.db = open_database(&self.dir, PackIndexAccess::ReadOnly).ok();
    }

    /// Overwrites the stored row of a segment.
    #[cfg(test)]
    pub(super) fn change_row(&self, segment: u32, change: impl FnOnce(SegmentUsage) -> SegmentUsage) {
        self.best_effort(|db| put_segment(db, segment, change(self.live(segment))));
    }

    /// The fallback for a disk that is too full to open the index for writing. `None` if the index may lack copies.
    fn open_read_only(&self, segments: &SegmentFiles) -> Option<(Box<dyn PackIndexDb>, PackIndexSummary)> {
        let known = self.summary().through;
        let db = open_database(&self.dir, PackIndexAccess::ReadOnly).ok()?;
        let summary = PackIndexSummary::read(&*db).ok()?;
        // If the database has reached the position that this process knew, it lacks only writes that were never
        // acknowledged. Otherwise check that the segments hold no new copy after its position.
        let is_known = |copy: &CopyRecord| {
            get(&*db, copy.blob_id).is_ok_and(|row| row.is_some_and(|row| row.head.copy.copy_id == copy.copy_id))
        };
        let is_current = (known != SegmentPosition::default() && summary.through >= known)
            || segments.has_no_new_copies_after(summary.through, is_known).unwrap_or(false);
        is_current.then_some((db, summary))
    }

    fn install(&self, open: &mut PackIndexState, db: Box<dyn PackIndexDb>, summary: PackIndexSummary) {
        if !open.is_closed {
            *self.summary() = summary;
            *open = PackIndexState { db: Some(db), open_count: open.open_count + 1, is_lost: false, is_closed: false };
        }
    }

    /// Closes the database. Later operations fail.
    pub(super) fn close(&self) {
        let mut open = self.open.write();
        (open.db, open.is_closed) = (None, true);
        drop(open);
        // Wait until a running rebuild notices and closes its handle.
        drop(self.rebuilding.lock());
    }

    fn is_closed(&self) -> bool {
        self.open.read().is_closed
    }

    fn closed(&self) -> BlobStoreError {
        disk::failed("cannot use", &self.dir)(io::Error::other("it is closed"))
    }

    fn discard(&self) -> Result<(), BlobStoreError> {
        FileServerRarePath::IndexDiscarded.reached();
        self.losses.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            "the index of small copies is damaged: rebuilding it from the pack segments, which may take minutes"
        );
        fs::remove_dir_all(&self.dir).map_err(disk::failed("cannot remove", &self.dir))
    }

    fn failed(&self, failure: PackIndexOpenError) -> BlobStoreError {
        match failure {
            PackIndexOpenError::Index(error) => self.error(error),
            PackIndexOpenError::Store(error) => error,
        }
    }

    fn error(&self, error: PackIndexDbError) -> BlobStoreError {
        disk::failed("cannot use", &self.dir)(error.cause)
    }
}

enum PackIndexOpenError {
    Index(PackIndexDbError),
    Store(BlobStoreError),
}

impl From<PackIndexDbError> for PackIndexOpenError {
    fn from(error: PackIndexDbError) -> Self {
        Self::Index(error)
    }
}

impl From<BlobStoreError> for PackIndexOpenError {
    fn from(error: BlobStoreError) -> Self {
        Self::Store(error)
    }
}

/// The segments in which the index in `dir` counts live copies; none if it cannot be read. It writes nothing.
pub(in super::super) fn live_segments(dir: &Path) -> Vec<u32> {
    let summary =
        open_database(dir, PackIndexAccess::ReadOnly).and_then(|db| PackIndexSummary::read(&*db)).unwrap_or_default();
    summary.live.into_iter().filter(|(_, live)| live.copies > 0).map(|(segment, _)| segment).collect()
}

fn open_database(dir: &Path, access: PackIndexAccess) -> Result<Box<dyn PackIndexDb>, PackIndexDbError> {
    #[cfg(feature = "simulation")]
    if ringmaster_platform::host::is_simulated() {
        return simulated::open(dir, access);
    }
    rocks::open(dir, access)
}
