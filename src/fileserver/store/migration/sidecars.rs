//! Serving the copies of formats 1 and 2, which have their record and their checksums in a second file.
//!
//! ```text
//! blobs/ab/c/abcd…        the bytes, and perhaps some or all of a trailer
//! blobs/ab/c/abcd….sum    the sidecar: the record, then the pages, each as a trailer has them
//! ```
//!
//! While a sidecar exists, it alone is authoritative. Three rules make that safe without a lock, and across a power
//! cut:
//!
//! - No sidecar is ever created.
//! - A sidecar is removed only after the trailer, or the removal of the data, is durable.
//! - A new copy is committed only after the removal of the sidecar is durable.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::store::fence::DirSyncHandle;
use crate::store::layout::{MAX_LEAVES, position, shards};
use crate::store::reader::CopyFileHandle;
use crate::store::trailer::{self, BlobTrailer, RECORD_BYTES, TrailerError};
use crate::store::{BlobStore, BlobStoreError, CopyRecord, disk};
use ringmaster_platform::fs::{self, DirEntry, File};
use ringmaster_types::BlobId;

/// The leaf directories that may hold sidecars. Other directories are not checked for them.
pub(in crate::store) struct SidecarLeaves(Vec<[AtomicBool; MAX_LEAVES]>);

impl SidecarLeaves {
    /// Assumes that every directory may hold sidecars until it is listed.
    pub(in crate::store) fn unknown() -> Self {
        Self(shards().map(|_| std::array::from_fn(|_| AtomicBool::new(true))).collect())
    }

    /// Clears a directory's flag if its listing has no sidecar.
    pub(in crate::store) fn update(&self, (shard, leaf): (u8, u8), entries: &[DirEntry]) {
        if entries.iter().all(|entry| sidecar_in(entry).is_none()) {
            self.0[usize::from(shard)][usize::from(leaf)].store(false, Ordering::Release);
        }
    }

    pub(super) fn contains(&self, (shard, leaf): (u8, u8)) -> bool {
        self.0[usize::from(shard)][usize::from(leaf)].load(Ordering::Acquire)
    }
}

/// The blob id, if the entry is a sidecar.
pub(super) fn sidecar_in(entry: &DirEntry) -> Option<BlobId> {
    BlobId::parse(entry.file_name().to_str()?.strip_suffix(".sum")?)
}

impl BlobStore {
    /// Opens a copy through its sidecar. `None` if it has none; a file opened after that must have a trailer.
    pub(in crate::store) fn open_with_sidecar(
        &self,
        blob_id: BlobId,
    ) -> Result<Option<CopyFileHandle>, BlobStoreError> {
        let Some(sidecar) = self.open_sidecar(blob_id).transpose() else { return Ok(None) };
        let data = self.open_data(blob_id)?;
        // If the sidecar was removed meanwhile, the data file that was just opened may belong to a new copy.
        if matches!(fs::try_exists(self.sidecar(blob_id)), Ok(false)) {
            return Ok(None);
        }
        let trailer = sidecar.map_err(|error| self.trailer_failed(blob_id, None, error))?;
        let CopyRecord { copy_id, size, .. } = trailer.record;
        let length = data.metadata().map_err(disk::failed("cannot stat", &self.layout.data(blob_id)))?.len();
        if length.checked_sub(size).is_none_or(|excess| excess > trailer::length_for(size)) {
            return Err(self.record_damage(blob_id, Some(copy_id), format!("it has {length} bytes, expected {size}")));
        }
        Ok(Some(CopyFileHandle { data, trailer }))
    }

    /// The size of a blob whose file has `length` bytes; `None` if it has no sidecar.
    pub(in crate::store) fn size_from_sidecar(&self, blob_id: BlobId, length: u64) -> Option<u64> {
        Some(self.open_sidecar(blob_id).transpose()?.map_or(length, |sidecar| sidecar.record.size))
    }

    /// Durably removes a blob's sidecar from `dir`. The caller holds the shard's lock.
    pub(in crate::store) fn unlink_sidecar(
        &self,
        blob_id: BlobId,
        dir: &DirSyncHandle<'_>,
    ) -> Result<(), BlobStoreError> {
        if self.sidecar_leaves.contains(position(blob_id)) && disk::remove(&self.sidecar(blob_id))? {
            dir.sync()?;
        }
        Ok(())
    }

    pub(in crate::store) fn has_sidecar(&self, blob_id: BlobId) -> bool {
        self.sidecar_leaves.contains(position(blob_id)) && fs::exists(self.sidecar(blob_id))
    }

    pub(super) fn sidecar(&self, blob_id: BlobId) -> PathBuf {
        self.layout.data(blob_id).with_extension("sum")
    }

    fn open_sidecar(&self, blob_id: BlobId) -> Result<Option<BlobTrailer>, TrailerError> {
        if !self.sidecar_leaves.contains(position(blob_id)) {
            return Ok(None);
        }
        let file = match File::open(self.sidecar(blob_id)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let record = trailer::read_record(&file, 0, blob_id)?;
        if file.metadata()?.len() != trailer::length_for(record.size) {
            return Err(TrailerError::Damaged("its sidecar has the wrong length"));
        }
        Ok(Some(BlobTrailer::at(Arc::new(file), RECORD_BYTES as u64, record)))
    }
}
