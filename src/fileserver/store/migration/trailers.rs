//! Moves the checksums of large copies from a separate file (the sidecar) to the end of the data file (the trailer),
//! one copy at a time, while the server is running. The data is not moved.
//!
//! The copy is verified; the trailer is appended, synced and read back; then the sidecar is removed. A trailer from an
//! earlier attempt is rewritten, because it may not be synced. The shard's lock is not held meanwhile: after a
//! concurrent deletion, the trailer goes to an unlinked file.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::sidecars::sidecar_in;
use crate::store::layout::{position, positions};
use crate::store::recovery::files_of;
use crate::store::trailer::{self, BlobTrailer, TrailerError};
use crate::store::{BlobStore, BlobStoreError, CopyRecord, disk};
use ringmaster_platform::fs::File;
use ringmaster_types::BlobId;

/// Caps the pause between blocks, so that a disk stall does not delay a shutdown as well. An estimate.
const MAX_BLOCK_PAUSE: Duration = Duration::from_millis(100);

impl BlobStore {
    /// Adds trailers until `stop` returns true. Returns the number of migrated copies.
    ///
    /// # Errors
    /// `Full`, `Refused` or `Io`. The remaining copies are served through their sidecars.
    pub(super) fn migrate_large(self: &Arc<Self>, stop: impl Fn() -> bool) -> Result<u64, BlobStoreError> {
        let (mut copies, mut failure) = (0, None);
        for at in positions().filter(|at| self.sidecar_leaves.contains(*at)).take_while(|_| !stop()) {
            let leaf = self.layout.leaf(at.0, at.1);
            for blob_id in files_of(&leaf)?.iter().filter_map(sidecar_in).take_while(|_| !stop()) {
                match self.migrate_copy(blob_id, &stop) {
                    Ok(done) => copies += u64::from(done),
                    // Damage is reported, and the copy stays until an intact one replaces it.
                    Err(BlobStoreError::Missing | BlobStoreError::Damaged { .. } | BlobStoreError::Newer(_)) => {}
                    Err(refused @ BlobStoreError::Refused(_)) => return Err(refused),
                    // Continue even on a full disk: the next trailer may fit in its file's last block, and removing its
                    // sidecar frees space.
                    Err(error) => failure = Some(error),
                }
            }
            self.sidecar_leaves.update(at, &files_of(&leaf)?);
        }
        failure.map_or(Ok(copies), Err)
    }

    /// Returns whether a trailer was added.
    fn migrate_copy(self: &Arc<Self>, blob_id: BlobId, stop: impl Fn() -> bool) -> Result<bool, BlobStoreError> {
        let path = self.layout.data(blob_id);
        // Open the data first: if the sidecar still exists afterwards, this file is not a new copy.
        let data = match File::options().read(true).write(true).open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return self.remove_sidecar(blob_id).map(|()| false);
            }
            data => data,
        };
        let Some(old) = self.open_with_sidecar(blob_id)? else { return Ok(false) };
        let data = Arc::new(data.map_err(disk::failed("cannot open", &path))?);
        if !self.verify_chunks(blob_id, stop)? {
            return Ok(false);
        }
        self.track_new_write(|| self.append_trailer(&data, &old.trailer))?;
        if !matches!(reads_back(data, &old.trailer), Ok(true)) {
            return Err(disk::failed("cannot migrate", &path)(io::Error::other("its trailer cannot be read back")));
        }
        self.remove_sidecar(blob_id).map(|()| true)
    }

    /// Verifies every chunk, using half of the disk's time. Returns false if stopped early.
    fn verify_chunks(self: &Arc<Self>, blob_id: BlobId, stop: impl Fn() -> bool) -> Result<bool, BlobStoreError> {
        let mut reader = self.read_file(blob_id)?.bypass_cache();
        while !reader.is_done() && !stop() {
            let started = self.clock.monotonic();
            reader.next_block().failure.map_or(Ok(()), Err)?;
            std::thread::sleep(self.clock.monotonic().saturating_sub(started).min(MAX_BLOCK_PAUSE));
        }
        Ok(reader.is_done())
    }

    /// Writes page by page, because an old blob may be far larger than an extent.
    fn append_trailer(&self, data: &File, sidecar: &BlobTrailer) -> Result<(), BlobStoreError> {
        let CopyRecord { blob_id, copy_id, size, .. } = sidecar.record;
        let path = self.layout.data(blob_id);
        let pages = (0..trailer::pages_of(size)).map(|page| sidecar.read_page(page));
        let mut at = size;
        for part in pages.chain([Ok(trailer::encode_record(&sidecar.record).to_vec())]) {
            let part = part.map_err(|error| self.trailer_failed(blob_id, Some(copy_id), error))?;
            data.write_all_at(&part, at).map_err(disk::failed("cannot write", &path))?;
            at += part.len() as u64;
        }
        self.layout.fence.sync_file(data, &path)
    }

    fn remove_sidecar(&self, blob_id: BlobId) -> Result<(), BlobStoreError> {
        let (shard, leaf) = position(blob_id);
        let _shard = self.shard(shard);
        self.track_new_write(|| {
            self.unlink_sidecar(blob_id, &self.layout.fence.open_dir(&self.layout.leaf(shard, leaf))?)
        })
    }
}

/// Whether the trailer on disk matches the sidecar.
pub(super) fn reads_back(data: Arc<File>, sidecar: &BlobTrailer) -> Result<bool, TrailerError> {
    data.forget_cached(0, 0);
    let written = BlobTrailer::open(data, sidecar.record.blob_id)?;
    for page in 0..trailer::pages_of(sidecar.record.size) {
        if written.read_page(page)? != sidecar.read_page(page)? {
            return Ok(false);
        }
    }
    Ok(written.record == sidecar.record)
}
