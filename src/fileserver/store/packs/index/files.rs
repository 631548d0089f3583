//! Index rows for large copies, which identify a copy without opening its file. Opening ten million files takes a day
//! on a spinning disk.
//!
//! ```text
//! 16 times ff | 2 | blob_id 16   inode 8 | copy_id 16 | size 8 | stored at 8
//! 16 times ff | 3                their total size when the store was closed
//! ```
//!
//! A row is valid only for the file with that inode. It may therefore be written late, or be lost with the index or in
//! a power cut; the file is then read again.

use std::ops::RangeInclusive;
use std::sync::atomic::Ordering;

use super::database::{PackIndexDb, PackIndexDbError, ScanCaching};
use super::rows::marker;
use super::{BlobStoreError, PackIndex, SegmentFiles};
use ringmaster_types::{BlobId, CopyId};

const FILES_PREFIX: [u8; 17] = marker(2);
const TOTAL_BYTES_KEY: [u8; 17] = marker(3);

/// The index row of an unpacked copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super::super) struct BlobFileRow {
    /// The inode of the data file.
    pub(in super::super::super) inode: u64,
    pub(in super::super::super) copy_id: CopyId,
    pub(in super::super::super) size: u64,
    pub(in super::super::super) stored_at_ms: u64,
}

impl BlobFileRow {
    fn encode(&self) -> Vec<u8> {
        let Self { inode, copy_id, size, stored_at_ms } = self;
        [&inode.to_be_bytes()[..], &copy_id.0.to_be_bytes(), &size.to_be_bytes(), &stored_at_ms.to_be_bytes()].concat()
    }

    fn decode(value: &[u8]) -> Option<Self> {
        let (inode, rest) = value.split_first_chunk()?;
        let (copy_id, rest) = rest.split_first_chunk()?;
        let (size, rest) = rest.split_first_chunk()?;
        let stored_at_ms = u64::from_be_bytes(rest.try_into().ok()?);
        let (inode, size) = (u64::from_be_bytes(*inode), u64::from_be_bytes(*size));
        Some(Self { inode, copy_id: CopyId(u128::from_be_bytes(*copy_id)), size, stored_at_ms })
    }
}

impl PackIndex {
    /// The rows of the unpacked copies in a range, in ascending order.
    pub(in super::super) fn files(
        &self,
        segments: &SegmentFiles,
        ids: &RangeInclusive<u128>,
    ) -> Result<Vec<(BlobId, BlobFileRow)>, BlobStoreError> {
        self.with_db(segments, |db| {
            let end = [&key(BlobId(*ids.end()))[..], &[0]].concat();
            let mut found = Vec::new();
            scan_files(db, &key(BlobId(*ids.start())), &end, |blob_id, file| found.push((blob_id, file)))?;
            Ok(found)
        })
    }

    /// Stores rows, or deletes them for `None`. After a failure, the rows are later derived from the files again.
    pub(in super::super) fn update_file_rows(&self, files: &[(BlobId, Option<BlobFileRow>)]) {
        let change =
            |(blob_id, file): &(BlobId, Option<BlobFileRow>)| (key(*blob_id), file.as_ref().map(BlobFileRow::encode));
        let stored = self.best_effort(|db| db.write(files.iter().map(change).collect()));
        if stored.is_none() {
            self.losses.fetch_add(1, Ordering::Relaxed);
            self.has_failed_write.store(true, Ordering::Relaxed);
        }
    }

    /// Reopens the database if it has refused writes since [`Self::update_file_rows`] failed. On a server that stores
    /// no small copies, no other operation would reopen it. Call this when the disk has just accepted a write.
    pub(in super::super) fn resume_writes(&self, segments: &SegmentFiles) {
        // The row is absent while the store is open, so this write changes nothing.
        if self.has_failed_write.swap(false, Ordering::Relaxed)
            && self.with_db(segments, |db| db.write(vec![(TOTAL_BYTES_KEY.into(), None)])).is_err()
        {
            self.has_failed_write.store(true, Ordering::Relaxed);
        }
    }

    /// How often the index was discarded or failed to store an update.
    pub(in super::super) fn losses(&self) -> u64 {
        self.losses.load(Ordering::Relaxed)
    }

    /// Saves the total size of unpacked copies for the next process, which otherwise has to count them.
    pub(in super::super) fn save_total_bytes(&self, bytes: u64) {
        self.best_effort(|db| db.write(vec![(TOTAL_BYTES_KEY.into(), Some(bytes.to_be_bytes().into()))]));
    }

    /// Reads and deletes the saved total. `None` after an unclean shutdown.
    pub(in super::super) fn take_total_bytes(&self) -> Option<u64> {
        let saved = self.best_effort(|db| db.get(&TOTAL_BYTES_KEY))??;
        self.best_effort(|db| db.write(vec![(TOTAL_BYTES_KEY.into(), None)]))?;
        Some(u64::from_be_bytes(saved.try_into().ok()?))
    }

    /// Runs an optional operation. A failure does not reopen the database, which would leave it unreadable on a disk
    /// that refuses writes.
    pub(super) fn best_effort<T>(
        &self,
        best_effort: impl FnOnce(&dyn PackIndexDb) -> Result<T, PackIndexDbError>,
    ) -> Option<T> {
        let open = self.open.read();
        let result = best_effort(open.db.as_deref()?);
        result.inspect_err(|error| tracing::debug!(%error, "an optional update of the index was not stored")).ok()
    }

    /// Finds the last unpacked copy stored up to `first_ms`, and returns all unpacked copies stored from `before_ms`
    /// milliseconds before it onwards.
    pub(in super::super) fn recent_files(
        &self,
        segments: &SegmentFiles,
        first_ms: u64,
        before_ms: u64,
    ) -> Result<Vec<BlobId>, BlobStoreError> {
        self.with_db(segments, |db| {
            let mut newest = 0;
            scan_files(db, &FILES_PREFIX, &TOTAL_BYTES_KEY, |_, BlobFileRow { stored_at_ms: at, .. }| {
                newest = if at <= first_ms { newest.max(at) } else { newest };
            })?;
            let since = newest.saturating_sub(before_ms);
            let mut found = Vec::new();
            scan_files(db, &FILES_PREFIX, &TOTAL_BYTES_KEY, |blob_id, file| {
                found.extend((file.stored_at_ms >= since).then_some(blob_id))
            })?;
            Ok(found)
        })
    }
}

/// Visits the file rows with keys in `start..end`.
fn scan_files(
    db: &dyn PackIndexDb,
    start: &[u8],
    end: &[u8],
    mut visit: impl FnMut(BlobId, BlobFileRow),
) -> Result<(), PackIndexDbError> {
    db.scan(start, end, ScanCaching::Fill, &mut |key, value| {
        if let (Some(id), Some(file)) = (key.last_chunk(), BlobFileRow::decode(value)) {
            visit(BlobId(u128::from_be_bytes(*id)), file);
        }
        Ok(())
    })
}

fn key(blob_id: BlobId) -> Vec<u8> {
    [&FILES_PREFIX[..], &blob_id.0.to_be_bytes()].concat()
}
