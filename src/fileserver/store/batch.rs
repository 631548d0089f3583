//! Small copies that came in one call, and parts that go in one.

use std::sync::Arc;

use bytes::Bytes;

use super::commit::Small;
use super::disk::{self, Space};
use super::writer::Reserved;
use super::{CopyRecord, NewCopy, Store, StoreError, Stored};
use crate::hooks::{RarePath, tuned_count};
use ringmaster_platform::hashing::sha256;
use ringmaster_protocol::batch::{BatchedCopy, Part};
use ringmaster_types::Sha256;

/// No other copy of a call is read without a thread of its own after so many bytes: about a tenth of a millisecond of work.
fn cached_bytes() -> usize {
    tuned_count("cached read bytes", 256 * 1024, 0..=32_768)
}

impl Store {
    /// Stores copies of different blobs that share their syncs, and answers for each in their order. Nothing for one that is
    /// too large for a pack here: that is [`Self::store_alone`]'s, beside others of its kind and not behind them.
    pub(crate) fn store_packed(self: &Arc<Self>, copies: &[BatchedCopy]) -> Vec<Option<Result<Stored, StoreError>>> {
        let mut room = Reserved::none(Arc::clone(self));
        let space = self.writing_anew(|| disk::space(&self.layout.blobs));
        let begun: Vec<Option<Result<Small<'_>, StoreError>>> = copies
            .iter()
            .map(|copy| {
                let is_packed = self.is_packed(copy.bytes.len() as u64);
                is_packed.then(|| self.begin_small(copy, *space.as_ref().map_err(StoreError::again)?, &mut room))
            })
            .collect();
        let small: Vec<_> = begun.iter().flatten().flatten().copied().collect();
        let packed = self.writing(|| Ok(self.pack(&small))).unwrap_or_default();
        let mut packed = packed.into_iter().map(|outcome| self.learn(outcome));
        let mut outcome = |begun: Result<_, _>| begun.and_then(|_| packed.next().expect("each has an outcome"));
        begun.into_iter().map(|begun| begun.map(&mut outcome)).collect()
    }

    fn begin_small<'a>(
        &self,
        copy: &'a BatchedCopy,
        space: Space,
        room: &mut Reserved,
    ) -> Result<Small<'a>, StoreError> {
        let size = copy.bytes.len() as u64;
        if self.usage_in(space).free < size.max(1) {
            RarePath::DiskFull.reached();
            return Err(StoreError::Full);
        }
        room.reserve(size);
        let record = CopyRecord {
            blob_id: copy.blob_id,
            copy_id: copy.copy_id,
            size,
            sha256: sha256(&copy.bytes),
            stored_at_wall_ms: self.clock.agreed_ms(),
        };
        Ok(Small { record, replaces: None, bytes: &copy.bytes })
    }

    /// Gives the first parts, each with the digest of its copy, as far as they are packed, sound and in memory. It does not block.
    pub(crate) fn read_cached(&self, parts: &[Part]) -> Vec<(Sha256, Bytes)> {
        let mut bytes_read = 0;
        let read = |part: &Part| {
            let (digest, bytes) = (bytes_read < cached_bytes()).then(|| self.packs.read_cached(part.blob_id))??;
            bytes_read += bytes.len();
            Some((digest, bytes.slice_ref(bytes.get(part.start as usize..part.end as usize)?)))
        };
        parts.iter().map_while(read).collect()
    }

    /// Reads those of the parts that lie near one another in packs and are sound, and gives `take` each with its position, for as
    /// long as it answers true. The others are [`Self::read`]'s.
    pub(crate) fn read_neighbours(&self, parts: &[Part], mut take: impl FnMut(usize, Sha256, Bytes) -> bool) {
        let blobs: Vec<_> = parts.iter().map(|part| part.blob_id).collect();
        self.packs.read_neighbours(&blobs, |at, digest, bytes| {
            let part = bytes.get(parts[at].start as usize..parts[at].end as usize);
            part.is_none_or(|part| take(at, digest, Bytes::copy_from_slice(part)))
        });
    }

    /// Stores a copy that is in memory as a whole.
    ///
    /// # Errors
    /// As [`Writer::commit`](super::Writer::commit).
    pub(crate) fn store_alone(self: &Arc<Self>, copy: &BatchedCopy) -> Result<Stored, StoreError> {
        let length = Some(copy.bytes.len() as u64);
        let new = NewCopy { blob_id: copy.blob_id, copy_id: copy.copy_id, length, replaces: None };
        let mut writer = self.begin(new)?;
        writer.write(&copy.bytes)?;
        writer.commit()
    }
}
