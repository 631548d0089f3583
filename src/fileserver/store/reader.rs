//! Reads a copy, verifying each chunk before returning any of it.

use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::packs::PackedCopy;
use super::trailer::{BlobTrailer, CHUNK_BYTES, CopyRecord, TrailerError};
use super::{BlobStore, BlobStoreError};
use ringmaster_platform::crc::crc32c;
use ringmaster_platform::fs::File;
use ringmaster_types::simulation::tuned;
use ringmaster_types::{BlobId, Sha256};

/// The maximum size of one read: large enough that the handover between threads is negligible.
fn block_bytes() -> u64 {
    CHUNK_BYTES * tuned("read block chunks", 16, 1..=2)
}

/// While this many bytes wait for their readers, reads shrink to one chunk. A stalled reader holds its bytes until its
/// connection ends.
fn max_unread_bytes() -> u64 {
    tuned("unread bytes", 24 * 1024 * 1024, 1..=1_048_576)
}

/// A copy, or a part of it, being read. It can be read to its end even if it is deleted meanwhile.
#[derive(Debug)]
pub(crate) struct CopyReader {
    store: Arc<BlobStore>,
    record: CopyRecord,
    from: CopyReaderSource,
    position: u64,
    end: u64,
    /// The maximum size of the next read.
    block: u64,
    blocks_read: u64,
    /// See [`CopyReader::bypass_cache`].
    from_disk: bool,
    for_repair: bool,
}

#[derive(Debug)]
enum CopyReaderSource {
    Pack(Box<PackedCopy>),
    File(Box<CopyFileHandle>),
}

/// A large copy that is open.
#[derive(Debug)]
pub(super) struct CopyFileHandle {
    pub(super) data: Arc<File>,
    pub(super) trailer: BlobTrailer,
}

/// Verified data, and the error that ended the read, if any.
#[derive(Debug)]
pub(crate) struct VerifiedBlock {
    pub(crate) bytes: Bytes,
    pub(crate) failure: Option<BlobStoreError>,
}

impl BlobStore {
    /// Opens a copy. The caller selects a range with [`CopyReader::select`].
    ///
    /// # Errors
    /// `Missing`, `Damaged` or `Io`.
    pub(crate) fn read(self: &Arc<Self>, blob_id: BlobId) -> Result<CopyReader, BlobStoreError> {
        let of_pack = |packed: PackedCopy| self.reader(packed.record(), CopyReaderSource::Pack(Box::new(packed)));
        self.lookup(|| Ok(self.find_packed(blob_id)?.map(of_pack)), || self.read_file(blob_id))
    }

    /// The checked bytes of a copy from `offset` to the end of that chunk.
    ///
    /// # Errors
    /// `Missing` unless a copy with this digest is here; `Damaged` or `Io`.
    pub(crate) fn read_chunk(
        self: &Arc<Self>,
        blob_id: BlobId,
        sha256: Sha256,
        offset: u64,
    ) -> Result<Bytes, BlobStoreError> {
        let reader = self.read(blob_id)?;
        if reader.record.sha256 != sha256 || offset >= reader.record.size {
            return Err(BlobStoreError::Missing);
        }
        reader.select(&(offset..(offset + 1).next_multiple_of(CHUNK_BYTES))).read_to_end()
    }

    /// As [`Self::read`], ignoring the packs.
    pub(super) fn read_file(self: &Arc<Self>, blob_id: BlobId) -> Result<CopyReader, BlobStoreError> {
        let file = self.open_file(blob_id)?;
        Ok(self.reader(file.trailer.record, CopyReaderSource::File(Box::new(file))))
    }

    fn reader(self: &Arc<Self>, record: CopyRecord, from: CopyReaderSource) -> CopyReader {
        CopyReader {
            store: Arc::clone(self),
            record,
            from,
            position: 0,
            end: record.size,
            block: block_bytes(),
            blocks_read: 0,
            from_disk: false,
            for_repair: false,
        }
    }

    fn is_over_unread_limit(&self) -> bool {
        self.unread.load(Ordering::Relaxed) >= max_unread_bytes()
    }
}

impl CopyReader {
    pub(crate) const fn record(&self) -> CopyRecord {
        self.record
    }

    /// Reads only `range`, which lies within the copy.
    #[must_use]
    pub(crate) fn select(mut self, range: &Range<u64>) -> Self {
        self.position = range.start;
        self.end = range.end.min(self.record.size);
        self
    }

    /// Reads from the disk instead of the page cache, and leaves a large copy uncached.
    #[must_use]
    pub(crate) fn bypass_cache(mut self) -> Self {
        self.from_disk = true;
        if let CopyReaderSource::File(file) = &self.from {
            file.trailer.forget_cached();
        }
        self
    }

    /// Marks the read as part of a repair or a move. Such reads avoid the page cache, so that they do not evict data
    /// that users read.
    #[must_use]
    pub(crate) fn for_repair(mut self, for_repair: bool) -> Self {
        self.for_repair = for_repair;
        self
    }

    pub(crate) const fn is_done(&self) -> bool {
        self.position >= self.end
    }

    /// Whether to prefetch the next block: only after two blocks, and while few bytes are unconsumed.
    pub(crate) fn reads_ahead(&self) -> bool {
        self.blocks_read > 1 && !self.store.is_over_unread_limit()
    }

    /// Reads the next block. Do not call it again after a failure.
    pub(crate) fn next_block(&mut self) -> VerifiedBlock {
        if self.is_done() {
            return VerifiedBlock { bytes: Bytes::new(), failure: None };
        }
        let block = if self.store.is_over_unread_limit() { CHUNK_BYTES } else { self.block };
        self.blocks_read += 1;
        // A packed copy is read entirely, and a large copy in whole chunks.
        let Range { start, end: stop } = match &self.from {
            CopyReaderSource::Pack(_) => 0..self.record.size,
            CopyReaderSource::File(_) => {
                let start = self.position - self.position % CHUNK_BYTES;
                start..self.end.next_multiple_of(CHUNK_BYTES).min(self.record.size).min(start + block)
            }
        };
        let unread = UnconsumedBytes::reserve(&self.store, stop - start);
        let read = match &mut self.from {
            CopyReaderSource::Pack(packed) => {
                packed.read(self.from_disk).map_err(|what| (Bytes::new(), ChunkReadError::Damage(what)))
            }
            CopyReaderSource::File(file) => {
                match file.read(&self.store, start..stop, self.from_disk, self.for_repair) {
                    // One unreadable sector fails the read of the whole block. Retry chunk by chunk to return the
                    // chunks before that sector, because they might be damaged in every other copy.
                    Err((good, _)) if good.is_empty() && stop - start > CHUNK_BYTES => {
                        self.block = CHUNK_BYTES;
                        return self.next_block();
                    }
                    read => read,
                }
            }
        };
        let (good, failure) = match read {
            Ok(good) => (good, None),
            Err((good, failure)) => (good, Some(failure)),
        };
        let through = start + good.len() as u64;
        let from = (self.position - start).min(good.len() as u64) as usize;
        let to = (self.end.min(through).max(self.position) - start).min(good.len() as u64) as usize;
        let bytes = unread.holding(good).slice(from..to);
        self.position += bytes.len() as u64;
        VerifiedBlock { bytes, failure: failure.map(|failure| self.failed(failure)) }
    }

    /// Reads all remaining data into memory. Use it only for small ranges.
    ///
    /// # Errors
    /// `Damaged` or `Io`.
    pub(crate) fn read_to_end(mut self) -> Result<Bytes, BlobStoreError> {
        let mut blocks = Vec::new();
        while !self.is_done() {
            let VerifiedBlock { bytes, failure } = self.next_block();
            blocks.push(failure.map_or(Ok(bytes), Err)?);
        }
        Ok(if blocks.len() == 1 { blocks.remove(0) } else { blocks.concat().into() })
    }

    fn failed(&self, failure: ChunkReadError) -> BlobStoreError {
        let CopyRecord { blob_id, copy_id, .. } = self.record;
        match failure {
            ChunkReadError::Damage(what) => self.store.record_damage(blob_id, Some(copy_id), what),
            ChunkReadError::Trailer(error) => self.store.trailer_failed(blob_id, Some(copy_id), error),
        }
    }
}

/// Data that counts towards the store's `unread` total until it is dropped.
struct UnconsumedBytes {
    store: Arc<BlobStore>,
    reserved: u64,
    bytes: Bytes,
}

impl UnconsumedBytes {
    /// Counts bytes before they are read, so that readers that begin at the same time see each other.
    fn reserve(store: &Arc<BlobStore>, reserved: u64) -> Self {
        store.unread.fetch_add(reserved, Ordering::Relaxed);
        Self { store: Arc::clone(store), reserved, bytes: Bytes::new() }
    }

    /// Wraps `bytes`, so that they are counted until their last slice is dropped.
    fn holding(mut self, bytes: Bytes) -> Bytes {
        self.bytes = bytes;
        Bytes::from_owner(self)
    }
}

impl AsRef<[u8]> for UnconsumedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for UnconsumedBytes {
    fn drop(&mut self) {
        self.store.unread.fetch_sub(self.reserved, Ordering::Relaxed);
    }
}

enum ChunkReadError {
    Damage(String),
    Trailer(TrailerError),
}

impl CopyFileHandle {
    /// Whether all chunks are readable and match their checksums. It holds the whole copy in memory.
    pub(super) fn is_intact(&mut self) -> bool {
        let mut bytes = vec![0; self.trailer.record.size as usize];
        self.data.read_exact_at(&mut bytes, 0).is_ok() && self.verify(0, &bytes).is_ok()
    }

    /// Reads and verifies whole chunks. An error includes the data before the first bad chunk.
    fn read(
        &mut self,
        store: &BlobStore,
        range: Range<u64>,
        from_disk: bool,
        for_repair: bool,
    ) -> Result<Bytes, (Bytes, ChunkReadError)> {
        if from_disk {
            self.data.forget_cached(range.start, range.end - range.start);
        }
        let read = store.reads.read(&store.clock, &self.data, &range, for_repair);
        if from_disk {
            self.data.forget_cached(range.start, range.end - range.start);
        }
        // A sector that cannot be read is damage as well.
        let bytes = read.map(Bytes::from_owner).map_err(|error| match error.kind() {
            ErrorKind::UnexpectedEof => (Bytes::new(), ChunkReadError::Damage("its data is truncated".to_owned())),
            _ => (Bytes::new(), ChunkReadError::Damage(format!("its data cannot be read: {error}"))),
        })?;
        match self.verify(range.start, &bytes) {
            Ok(()) => Ok(bytes),
            Err((good, failure)) => Err((bytes.slice(..good), failure)),
        }
    }

    /// An error includes the number of bytes before the first bad chunk.
    fn verify(&mut self, start: u64, buffer: &[u8]) -> Result<(), (usize, ChunkReadError)> {
        for (number, chunk) in buffer.chunks(CHUNK_BYTES as usize).enumerate() {
            let at = number * CHUNK_BYTES as usize;
            let offset = start + at as u64;
            let expected =
                self.trailer.chunk_crc(offset / CHUNK_BYTES).map_err(|error| (at, ChunkReadError::Trailer(error)))?;
            if crc32c(chunk) != expected {
                return Err((at, ChunkReadError::Damage(format!("the chunk at byte {offset} fails its checksum"))));
            }
        }
        Ok(())
    }
}
