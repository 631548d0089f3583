//! Batched writes and reads of small copies.

use std::sync::Arc;

use bytes::Bytes;

use super::commit::InMemoryCopy;
use super::disk::{self, UsableDiskSpace};
use super::writer::BlobSpaceReservation;
use super::{BlobStore, BlobStoreError, CopyRecord, DurableCopy, NewCopy};
use crate::hooks::{FileServerRarePath, tuned_count};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::batch::{BatchReadRange, BatchedCopy};
use ringmaster_types::Sha256;

/// Bytes that one call may read from the page cache without a blocking thread: about 0.1 ms of work.
fn max_cached_read_bytes() -> usize {
    tuned_count("cached read bytes", 256 * 1024, 0..=32_768)
}

impl BlobStore {
    /// Packs copies of different blobs with shared syncs, and returns their results in order. `None` means too large
    /// for a pack; the caller stores those concurrently with [`Self::store_unpacked`].
    pub(crate) fn store_packed(
        self: &Arc<Self>,
        copies: &[BatchedCopy],
    ) -> Vec<Option<Result<DurableCopy, BlobStoreError>>> {
        let mut reservation = BlobSpaceReservation::none(Arc::clone(self));
        let space = self.track_new_write(|| disk::space(&self.layout.blobs));
        let prepared: Vec<Option<Result<InMemoryCopy<'_>, BlobStoreError>>> = copies
            .iter()
            .map(|copy| {
                let is_packed = self.is_packed(copy.bytes.len() as u64);
                is_packed.then(|| {
                    self.begin_small(copy, *space.as_ref().map_err(BlobStoreError::duplicate)?, &mut reservation)
                })
            })
            .collect();
        let small: Vec<_> = prepared.iter().flatten().flatten().copied().collect();
        let packed = self.track_write(|| Ok(self.pack(&small))).unwrap_or_default();
        let mut packed = packed.into_iter().map(|outcome| self.record_write_result(outcome));
        let mut outcome = |prepared: Result<_, _>| prepared.and_then(|_| packed.next().expect("each has an outcome"));
        prepared.into_iter().map(|prepared| prepared.map(&mut outcome)).collect()
    }

    fn begin_small<'a>(
        &self,
        copy: &'a BatchedCopy,
        space: UsableDiskSpace,
        reservation: &mut BlobSpaceReservation,
    ) -> Result<InMemoryCopy<'a>, BlobStoreError> {
        let size = copy.bytes.len() as u64;
        if self.usage_in(space).free < size.max(1) {
            FileServerRarePath::DiskFull.reached();
            return Err(BlobStoreError::Full);
        }
        reservation.reserve(size);
        let record = CopyRecord {
            blob_id: copy.blob_id,
            copy_id: copy.copy_id,
            size,
            sha256: sha256(&copy.bytes),
            stored_at_wall_ms: self.clock.agreed_ms(),
        };
        Ok(InMemoryCopy { record, replaces: None, bytes: &copy.bytes })
    }

    /// Returns the leading parts that are packed, intact and cached, each with its copy's digest. Does not block.
    pub(crate) fn read_cached(&self, parts: &[BatchReadRange]) -> Vec<(Sha256, Bytes)> {
        let mut bytes_read = 0;
        let read = |part: &BatchReadRange| {
            let (digest, bytes) =
                (bytes_read < max_cached_read_bytes()).then(|| self.packs.read_cached(part.blob_id))??;
            bytes_read += bytes.len();
            Some((digest, bytes.slice_ref(bytes.get(part.start as usize..part.end as usize)?)))
        };
        parts.iter().map_while(read).collect()
    }

    /// Passes the intact parts that are close together in a segment to `visit`, with their index, until it returns
    /// false. Use [`Self::read`] for the others.
    pub(crate) fn read_neighbours(
        &self,
        parts: &[BatchReadRange],
        mut visit: impl FnMut(usize, Sha256, Bytes) -> bool,
    ) {
        let blobs: Vec<_> = parts.iter().map(|part| part.blob_id).collect();
        self.packs.read_neighbours(&blobs, |index, digest, bytes| {
            let part = bytes.get(parts[index].start as usize..parts[index].end as usize);
            part.is_none_or(|part| visit(index, digest, Bytes::copy_from_slice(part)))
        });
    }

    /// Stores a copy that is entirely in memory.
    ///
    /// # Errors
    /// As [`CopyWriter::commit`](super::CopyWriter::commit).
    pub(crate) fn store_unpacked(self: &Arc<Self>, copy: &BatchedCopy) -> Result<DurableCopy, BlobStoreError> {
        let length = Some(copy.bytes.len() as u64);
        let new = NewCopy { blob_id: copy.blob_id, copy_id: copy.copy_id, length, replaces: None };
        let mut writer = self.begin(new)?;
        writer.write(&copy.bytes)?;
        writer.commit()
    }
}
