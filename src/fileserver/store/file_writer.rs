//! Writes a large copy to a temporary file in `tmp/`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use super::trailer::{self, CopyRecord};
use super::{BlobStore, BlobStoreError, NewCopy, SyncFence, direct, disk};
use ringmaster_platform::crc::BlobCrc;
use ringmaster_platform::fs::{self, File};
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::simulation::tuned;

/// Background writeback is started each time this many bytes have been written. That keeps the next sync short, which
/// matters because the upload pauses during a sync. The value is an estimate.
const WRITE_BEHIND_BYTES: u64 = 2 * 1024 * 1024;

/// A smaller preallocation costs more than it gains.
fn preallocate_bytes() -> u64 {
    tuned("blob preallocation bytes", 1024 * 1024, 4_096..=131_072)
}

/// Bytes written between syncs. This bounds the final sync and so the delay of the receipt, for which the sender waits
/// ten seconds. An estimate: a third of a second on a slow disk.
fn sync_bytes() -> u64 {
    tuned("blob sync bytes", 32 * 1024 * 1024, 8_192..=262_144)
}

#[derive(Debug)]
pub(super) struct BlobFileWriter {
    file: TempBlobFile,
    fence: SyncFence,
    /// Chunk checksums, buffered until the trailer is written: 64 KiB for the largest extent.
    crcs: BlobCrc,
    written: u64,
    /// The offset up to which space is preallocated.
    reserved: u64,
}

/// A file in `tmp/`. It is removed when this is dropped, unless it was renamed.
#[derive(Debug)]
pub(super) struct TempBlobFile {
    pub(super) data: File,
    path: PathBuf,
    renamed: bool,
    leftovers: UndeletedTempFiles,
}

/// Temporary files that the disk refused to delete. There are few, because such a disk is given no new copies.
#[derive(Clone, Debug, Default)]
pub(super) struct UndeletedTempFiles(Arc<Mutex<Vec<PathBuf>>>);

impl UndeletedTempFiles {
    /// Retries the deletions.
    pub(super) fn remove(&self) {
        // The lock is not held meanwhile, because the disk may hang.
        let mut paths = std::mem::take(&mut *self.paths());
        paths.retain(|path| disk::remove(path).is_err());
        self.paths().append(&mut paths);
    }

    fn paths(&self) -> MutexGuard<'_, Vec<PathBuf>> {
        self.0.lock()
    }
}

impl TempBlobFile {
    pub(super) fn rename(&mut self, to: &Path) -> Result<(), BlobStoreError> {
        disk::rename(&self.path, to)?;
        self.renamed = true;
        Ok(())
    }
}

impl Drop for TempBlobFile {
    fn drop(&mut self) {
        if !self.renamed
            && let Err(error) = disk::remove(&self.path)
        {
            tracing::warn!(%error, "cannot delete a temporary file: this is retried when the disk is next tested");
            self.leftovers.paths().push(std::mem::take(&mut self.path));
        }
    }
}

impl BlobFileWriter {
    pub(super) fn begin(store: &Arc<BlobStore>, new: &NewCopy) -> Result<Self, BlobStoreError> {
        let nonce = u64::from_be_bytes(store.clock.random());
        let path = store.layout.temporary(new.blob_id, new.copy_id, nonce);
        let data = fs::private().create_new(true).open(&path).map_err(disk::failed("cannot create", &path))?;
        let file = TempBlobFile { data, path, renamed: false, leftovers: store.leftovers.clone() };
        Ok(Self { file, fence: store.layout.fence.clone(), crcs: BlobCrc::default(), written: 0, reserved: 0 })
    }

    /// Preallocates space up to offset `through`, to keep the file contiguous.
    pub(super) fn reserve(&mut self, through: u64) -> Result<(), BlobStoreError> {
        if through >= self.reserved + preallocate_bytes() {
            disk::preallocate(&self.file.data, &self.file.path, self.reserved..through)?;
            self.reserved = through;
        }
        Ok(())
    }

    /// Appends `bytes`. They bypass the page cache if they are large and aligned.
    pub(super) fn write(&mut self, bytes: &[u8]) -> Result<(), BlobStoreError> {
        let before = self.written;
        let direct = direct::write(&self.file.data, bytes, direct::writable(bytes, before).len(), before)
            .map_err(disk::failed("cannot write", &self.file.path))?;
        // Compute the checksums after the write, so that the comparison with the sender's CRC also detects bytes that
        // were corrupted in memory before being written.
        self.crcs.update(bytes);
        self.written += bytes.len() as u64;
        let filled = |step: u64| before / step * step..self.written / step * step;
        if !filled(sync_bytes()).is_empty() {
            return self.fence.sync_data(&self.file.data, &self.file.path);
        }
        if direct == 0 {
            disk::start_writeback(&self.file.data, filled(WRITE_BEHIND_BYTES));
        }
        Ok(())
    }

    /// See [`BlobCrc::finish`].
    pub(super) fn crc(&self) -> u32 {
        self.crcs.clone().finish()
    }

    /// Appends the trailer and syncs the file. The caller must still rename it into place.
    pub(super) fn finish(self, record: &CopyRecord) -> Result<TempBlobFile, BlobStoreError> {
        let trailer = trailer::encode(record, &self.crcs.into_chunks());
        self.file.data.write_all_at(&trailer, self.written).map_err(disk::failed("cannot write", &self.file.path))?;
        if !is_injected(InjectedBug::NoBlobSync) {
            self.fence.sync_file(&self.file.data, &self.file.path)?;
        }
        Ok(self.file)
    }
}
