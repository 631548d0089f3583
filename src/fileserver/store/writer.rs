//! Writes a new copy to a pack or to its own file.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit::InMemoryCopy;
use super::file_writer::BlobFileWriter;
use super::trailer::CopyRecord;
use super::{BlobStore, BlobStoreError, DurableCopy};
use crate::hooks::FileServerRarePath;
use ringmaster_platform::crc::BlobCrc;
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId, Sha256};

/// The minimum step by which disk space is reserved for a copy of declared length. The reservation doubles as data
/// arrives. Declaring a large length thus takes no space from other uploads, and a large copy still has few fragments.
fn min_reservation_bytes() -> u64 {
    tuned("blob reservation bytes", 4 * 1024 * 1024, 1_024..=65_536)
}

/// A copy to be stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewCopy {
    pub(crate) blob_id: BlobId,
    pub(crate) copy_id: CopyId,
    /// The exact size, if known in advance.
    pub(crate) length: Option<u64>,
    /// A garbage or damaged copy that this one may replace. Any other existing copy stays.
    pub(crate) replaces: Option<CopyId>,
}

/// A copy being written. Dropping it before [`Self::commit`] discards the data.
#[derive(Debug)]
pub(crate) struct CopyWriter {
    store: Arc<BlobStore>,
    new: NewCopy,
    reservation: BlobSpaceReservation,
    sink: CopyWriterSink,
    sha256: Sha256Hasher,
    size: u64,
}

#[derive(Debug)]
enum CopyWriterSink {
    /// Used while the data is small enough for a pack.
    Memory(Vec<u8>),
    File(Box<BlobFileWriter>),
}

/// Capacity reserved for a write in flight, and released on drop.
#[derive(Debug)]
pub(super) struct BlobSpaceReservation {
    store: Arc<BlobStore>,
    bytes: u64,
}

impl BlobSpaceReservation {
    pub(super) const fn none(store: Arc<BlobStore>) -> Self {
        Self { store, bytes: 0 }
    }

    pub(super) fn reserve(&mut self, bytes: u64) {
        self.store.in_flight.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
    }
}

impl Drop for BlobSpaceReservation {
    fn drop(&mut self) {
        self.store.in_flight.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl BlobStore {
    /// Begins a new copy.
    ///
    /// # Errors
    /// `Full` if the declared length does not fit, `Refused`, or `Io`.
    pub(crate) fn begin(self: &Arc<Self>, new: NewCopy) -> Result<CopyWriter, BlobStoreError> {
        self.track_new_write(|| self.begin_copy(new))
    }

    fn begin_copy(self: &Arc<Self>, new: NewCopy) -> Result<CopyWriter, BlobStoreError> {
        let length = new.length.unwrap_or(0);
        if self.usage()?.free < length.max(1) {
            FileServerRarePath::DiskFull.reached();
            return Err(BlobStoreError::Full);
        }
        let sink = if self.is_packed(length) {
            CopyWriterSink::Memory(Vec::with_capacity(length as usize))
        } else {
            CopyWriterSink::File(Box::new(BlobFileWriter::begin(self, &new)?))
        };
        let reservation = BlobSpaceReservation::none(Arc::clone(self));
        Ok(CopyWriter { store: Arc::clone(self), new, reservation, sink, sha256: Sha256Hasher::new(), size: 0 })
    }

    /// Whether a copy of `size` bytes is stored in a pack.
    pub(crate) fn is_packed(&self, size: u64) -> bool {
        self.pack_below > 0 && size <= self.pack_below
    }
}

impl CopyWriter {
    /// Appends data.
    ///
    /// # Errors
    /// `Full`, `Refused` or `Io`. The copy then can only be dropped.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), BlobStoreError> {
        self.write_unhashed(bytes)?;
        self.sha256.update(bytes);
        Ok(())
    }

    /// As [`Self::write`], for a copy that ends with [`Self::commit_as`].
    ///
    /// # Errors
    /// As [`Self::write`].
    pub(crate) fn write_unhashed(&mut self, bytes: &[u8]) -> Result<(), BlobStoreError> {
        let store = Arc::clone(&self.store);
        store.track_write(|| self.append(bytes))
    }

    fn append(&mut self, bytes: &[u8]) -> Result<(), BlobStoreError> {
        let size = self.size + bytes.len() as u64;
        if size > self.reservation.bytes {
            self.grow_reservation(size)?;
        }
        if let CopyWriterSink::Memory(buffered) = &mut self.sink
            && !self.store.is_packed(size)
        {
            let buffered = mem::take(buffered);
            let mut file = BlobFileWriter::begin(&self.store, &self.new)?;
            file.write(&buffered)?;
            self.sink = CopyWriterSink::File(Box::new(file));
        }
        match &mut self.sink {
            CopyWriterSink::Memory(buffered) => buffered.extend_from_slice(bytes),
            CopyWriterSink::File(file) => {
                if self.new.length.is_some() && self.reservation.bytes > size {
                    file.reserve(self.reservation.bytes)?;
                }
                file.write(bytes)?;
            }
        }
        self.size = size;
        Ok(())
    }

    /// Reserves space for `size` bytes, and one step more if a greater length was declared.
    fn grow_reservation(&mut self, size: u64) -> Result<(), BlobStoreError> {
        let (needed, free) = (size - self.reservation.bytes, self.store.usage()?.free);
        if free < needed {
            return Err(BlobStoreError::Full);
        }
        let remaining = self.new.length.unwrap_or(0).saturating_sub(size);
        self.reservation.reserve((needed + remaining.min(size.max(min_reservation_bytes()))).min(free));
        Ok(())
    }

    /// The digest of the data written so far.
    pub(crate) fn sha256(&self) -> Sha256 {
        self.sha256.clone().finish()
    }

    /// The CRC of the data written so far; see [`BlobCrc::finish`].
    pub(crate) fn crc(&self) -> u32 {
        match &self.sink {
            CopyWriterSink::Memory(bytes) => {
                let mut crc = BlobCrc::default();
                crc.update(bytes);
                crc.finish()
            }
            CopyWriterSink::File(file) => file.crc(),
        }
    }

    /// Makes the copy durable, then visible. Also succeeds if an identical copy is already stored.
    ///
    /// # Errors
    /// `Conflict` if another copy of the blob exists, `Full`, `Refused` or `Io`.
    pub(crate) fn commit(self) -> Result<DurableCopy, BlobStoreError> {
        let sha256 = self.sha256();
        self.commit_as(sha256)
    }

    /// As [`Self::commit`], with a digest that the caller has reason to trust.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub(crate) fn commit_as(self, sha256: Sha256) -> Result<DurableCopy, BlobStoreError> {
        let store = Arc::clone(&self.store);
        store.track_write(|| self.finish(sha256))
    }

    fn finish(self, sha256: Sha256) -> Result<DurableCopy, BlobStoreError> {
        let record = CopyRecord {
            blob_id: self.new.blob_id,
            copy_id: self.new.copy_id,
            size: self.size,
            sha256,
            stored_at_wall_ms: self.store.clock.agreed_ms(),
        };
        match self.sink {
            CopyWriterSink::Memory(bytes) => {
                let copy = InMemoryCopy { record, replaces: self.new.replaces, bytes: &bytes };
                self.store.pack(&[copy]).remove(0)
            }
            CopyWriterSink::File(file) => {
                self.store.commit_file(&record, self.new.replaces, &mut file.finish(&record)?)
            }
        }
    }
}
