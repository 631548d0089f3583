//! Writes a new copy to a pack or to its own file.

use std::mem;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::commit::Small;
use super::growing::Growing;
use super::trailer::CopyRecord;
use super::{Store, StoreError, Stored};
use crate::hooks::RarePath;
use ringmaster_platform::crc::BlobCrc;
use ringmaster_platform::hashing::Hasher;
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, CopyId, Sha256};

/// For a copy of declared length, the reservation doubles as data arrives, growing by at least this much. A declaration
/// alone thus takes no space from others, and a large copy has few fragments.
fn ahead() -> u64 {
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
pub(crate) struct Writer {
    store: Arc<Store>,
    new: NewCopy,
    room: Reserved,
    to: To,
    sha256: Hasher,
    size: u64,
}

#[derive(Debug)]
enum To {
    /// Used while the data is small enough for a pack.
    Memory(Vec<u8>),
    File(Box<Growing>),
}

/// Capacity reserved for a write in flight, and released on drop.
#[derive(Debug)]
pub(super) struct Reserved {
    store: Arc<Store>,
    bytes: u64,
}

impl Reserved {
    pub(super) const fn none(store: Arc<Store>) -> Self {
        Self { store, bytes: 0 }
    }

    pub(super) fn reserve(&mut self, bytes: u64) {
        self.store.in_flight.fetch_add(bytes, Ordering::Relaxed);
        self.bytes += bytes;
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.store.in_flight.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Store {
    /// Begins a new copy.
    ///
    /// # Errors
    /// `Full` if the declared length does not fit, `Refused`, or `Io`.
    pub(crate) fn begin(self: &Arc<Self>, new: NewCopy) -> Result<Writer, StoreError> {
        self.writing_anew(|| self.begin_copy(new))
    }

    fn begin_copy(self: &Arc<Self>, new: NewCopy) -> Result<Writer, StoreError> {
        let length = new.length.unwrap_or(0);
        if self.usage()?.free < length.max(1) {
            RarePath::DiskFull.reached();
            return Err(StoreError::Full);
        }
        let to = if self.is_packed(length) {
            To::Memory(Vec::with_capacity(length as usize))
        } else {
            To::File(Box::new(Growing::begin(self, &new)?))
        };
        let room = Reserved::none(Arc::clone(self));
        Ok(Writer { store: Arc::clone(self), new, room, to, sha256: Hasher::new(), size: 0 })
    }

    /// Whether a copy of `size` bytes is stored in a pack.
    pub(crate) fn is_packed(&self, size: u64) -> bool {
        self.pack_below > 0 && size <= self.pack_below
    }
}

impl Writer {
    /// Appends data.
    ///
    /// # Errors
    /// `Full`, `Refused` or `Io`. The copy then can only be dropped.
    pub(crate) fn write(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        self.write_unhashed(bytes)?;
        self.sha256.update(bytes);
        Ok(())
    }

    /// As [`Self::write`], for a copy that ends with [`Self::commit_as`].
    ///
    /// # Errors
    /// As [`Self::write`].
    pub(crate) fn write_unhashed(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let store = Arc::clone(&self.store);
        store.writing(|| self.take(bytes))
    }

    fn take(&mut self, bytes: &[u8]) -> Result<(), StoreError> {
        let size = self.size + bytes.len() as u64;
        if size > self.room.bytes {
            self.make_room(size)?;
        }
        if let To::Memory(before) = &mut self.to
            && !self.store.is_packed(size)
        {
            let before = mem::take(before);
            let mut file = Growing::begin(&self.store, &self.new)?;
            file.write(&before)?;
            self.to = To::File(Box::new(file));
        }
        match &mut self.to {
            To::Memory(before) => before.extend_from_slice(bytes),
            To::File(file) => {
                if self.new.length.is_some() && self.room.bytes > size {
                    file.reserve(self.room.bytes)?;
                }
                file.write(bytes)?;
            }
        }
        self.size = size;
        Ok(())
    }

    /// Reserves space for `size` bytes, and one step more if a greater length was declared.
    fn make_room(&mut self, size: u64) -> Result<(), StoreError> {
        let (needed, free) = (size - self.room.bytes, self.store.usage()?.free);
        if free < needed {
            return Err(StoreError::Full);
        }
        let left = self.new.length.unwrap_or(0).saturating_sub(size);
        self.room.reserve((needed + left.min(size.max(ahead()))).min(free));
        Ok(())
    }

    /// The digest of the data written so far.
    pub(crate) fn sha256(&self) -> Sha256 {
        self.sha256.clone().finish()
    }

    /// The CRC of the data written so far; see [`BlobCrc::finish`].
    pub(crate) fn crc(&self) -> u32 {
        match &self.to {
            To::Memory(bytes) => {
                let mut crc = BlobCrc::default();
                crc.update(bytes);
                crc.finish()
            }
            To::File(file) => file.crc(),
        }
    }

    /// Makes the copy durable, then visible. Also succeeds if an identical copy is already stored.
    ///
    /// # Errors
    /// `Conflict` if another copy of the blob exists, `Full`, `Refused` or `Io`.
    pub(crate) fn commit(self) -> Result<Stored, StoreError> {
        let sha256 = self.sha256();
        self.commit_as(sha256)
    }

    /// As [`Self::commit`], with a digest that the caller has reason to trust.
    ///
    /// # Errors
    /// As [`Self::commit`].
    pub(crate) fn commit_as(self, sha256: Sha256) -> Result<Stored, StoreError> {
        let store = Arc::clone(&self.store);
        store.writing(|| self.finish(sha256))
    }

    fn finish(self, sha256: Sha256) -> Result<Stored, StoreError> {
        let record = CopyRecord {
            blob_id: self.new.blob_id,
            copy_id: self.new.copy_id,
            size: self.size,
            sha256,
            stored_at_wall_ms: self.store.clock.agreed_ms(),
        };
        match self.to {
            To::Memory(bytes) => {
                let copy = Small { record, replaces: self.new.replaces, bytes: &bytes };
                self.store.pack(&[copy]).remove(0)
            }
            To::File(file) => self.store.place(&record, self.new.replaces, &mut file.finish(&record)?),
        }
    }
}
