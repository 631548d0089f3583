//! The trailer of a large copy: the CRC32C of every 64 KiB of its bytes, and its record.
//!
//! ```text
//! the bytes           as they are, from offset 0: `head -c SIZE` rescues them
//! pages, 1,028 bytes  256 times the CRC of a chunk, 4 bytes each, then the CRC of the page; the last page is shorter
//! record, 96 bytes    magic 4 | version 4 | chunk bytes 4 | blob_id 16 | copy_id 16 | size 8
//!                     | stored at 8 | sha256 32 | crc 4
//! ```
//!
//! Integers are big-endian. Pages have checksums of their own, so that a reader needs only one at a time. The CRC of a
//! page covers the copy's id and the page's number as well, so that a page in the wrong place is noticed.
//!
//! Every later version must keep the record's length, and the places of magic, version, blob id and CRC. They tell a
//! newer copy from a damaged one.

use std::io::ErrorKind;
use std::sync::Arc;

use ringmaster_platform::crc;
use ringmaster_platform::fs::File;
use ringmaster_types::{BlobId, CopyId, Sha256};

/// Bytes covered by one checksum: the smallest piece that is read from the disk.
pub(crate) const CHUNK_BYTES: u64 = crc::CHUNK_BYTES as u64;
pub(super) const RECORD_BYTES: usize = 96;
const PAGE_CHUNKS: usize = 256;
const PAGE_BYTES: u64 = (PAGE_CHUNKS as u64 + 1) * 4;
const MAGIC: [u8; 4] = *b"RMsc";
const VERSION: u32 = 1;

/// The metadata of a stored copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CopyRecord {
    pub(crate) blob_id: BlobId,
    pub(crate) copy_id: CopyId,
    pub(crate) size: u64,
    pub(crate) sha256: Sha256,
    /// Unix time in milliseconds, by the cluster's agreed time.
    pub(crate) stored_at_wall_ms: u64,
}

/// Why a trailer cannot be used.
#[derive(Debug)]
pub(super) enum TrailerError {
    /// The trailer is corrupt.
    Damaged(&'static str),
    /// A newer release wrote the trailer. This must never be treated as damage.
    Newer(u32),
    Io(std::io::Error),
}

impl From<std::io::Error> for TrailerError {
    fn from(error: std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::UnexpectedEof => Self::Damaged("its record or its checksums are truncated"),
            _ => Self::Io(error),
        }
    }
}

pub(super) fn encode_record(record: &CopyRecord) -> [u8; RECORD_BYTES] {
    let mut bytes = Vec::with_capacity(RECORD_BYTES);
    bytes.extend(MAGIC);
    bytes.extend(VERSION.to_be_bytes());
    bytes.extend((CHUNK_BYTES as u32).to_be_bytes());
    bytes.extend(record.blob_id.0.to_be_bytes());
    bytes.extend(record.copy_id.0.to_be_bytes());
    bytes.extend(record.size.to_be_bytes());
    bytes.extend(record.stored_at_wall_ms.to_be_bytes());
    bytes.extend(record.sha256.0);
    bytes.extend(crc32c::crc32c(&bytes).to_be_bytes());
    bytes.try_into().expect("the fields above add up to the size of a record")
}

fn decode_record(bytes: &[u8; RECORD_BYTES], blob_id: BlobId) -> Result<CopyRecord, TrailerError> {
    let (mut rest, crc) = bytes.split_at(RECORD_BYTES - 4);
    if crc != crc32c::crc32c(rest).to_be_bytes() || take::<4>(&mut rest) != MAGIC {
        return Err(TrailerError::Damaged("its record is missing or fails its checksum"));
    }
    let version = u32::from_be_bytes(take(&mut rest));
    let chunk_bytes = u32::from_be_bytes(take(&mut rest));
    // Check the id before the version, because a truncated file may end in user data that looks like a record.
    if BlobId(u128::from_be_bytes(take(&mut rest))) != blob_id {
        return Err(TrailerError::Damaged("its record belongs to another blob"));
    }
    if version != VERSION || u64::from(chunk_bytes) != CHUNK_BYTES {
        return Err(TrailerError::Newer(version));
    }
    Ok(CopyRecord {
        blob_id,
        copy_id: CopyId(u128::from_be_bytes(take(&mut rest))),
        size: u64::from_be_bytes(take(&mut rest)),
        stored_at_wall_ms: u64::from_be_bytes(take(&mut rest)),
        sha256: Sha256(take(&mut rest)),
    })
}

fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (head, tail) = rest.split_first_chunk().expect("a record has room for all its fields");
    *rest = tail;
    *head
}

fn page_crc(copy_id: CopyId, page: u64, entries: &[u8]) -> u32 {
    let crc = crc32c::crc32c(&copy_id.0.to_be_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &page.to_be_bytes()), entries)
}

fn chunks_of(size: u64) -> u64 {
    size.div_ceil(CHUNK_BYTES)
}

/// How many pages a blob of `size` bytes has.
pub(super) fn pages_of(size: u64) -> u64 {
    chunks_of(size).div_ceil(PAGE_CHUNKS as u64)
}

/// The length of the trailer of a blob of `size` bytes.
pub(super) fn length_for(size: u64) -> u64 {
    chunks_of(size) * 4 + pages_of(size) * 4 + RECORD_BYTES as u64
}

/// The size of the blob in a file of `length` bytes. It is exact unless the file was cut or has grown.
pub(super) fn size_in(length: u64) -> u64 {
    let rest = length.saturating_sub(RECORD_BYTES as u64);
    let rest = rest.saturating_sub(rest.div_ceil(PAGE_CHUNKS as u64 * CHUNK_BYTES + PAGE_BYTES) * 4);
    rest.saturating_sub(rest.div_ceil(CHUNK_BYTES + 4) * 4)
}

/// The trailer of a copy whose chunks have these checksums.
pub(super) fn encode(record: &CopyRecord, chunk_crcs: &[u32]) -> Vec<u8> {
    let mut trailer = Vec::with_capacity(length_for(record.size) as usize);
    for (page, crcs) in (0..).zip(chunk_crcs.chunks(PAGE_CHUNKS)) {
        let start = trailer.len();
        trailer.extend(crcs.iter().flat_map(|crc| crc.to_be_bytes()));
        trailer.extend(page_crc(record.copy_id, page, &trailer[start..]).to_be_bytes());
    }
    trailer.extend(encode_record(record));
    trailer
}

/// The record of `blob_id` that begins at byte `at`.
pub(super) fn read_record(file: &File, at: u64, blob_id: BlobId) -> Result<CopyRecord, TrailerError> {
    let mut bytes = [0; RECORD_BYTES];
    file.read_exact_at(&mut bytes, at)?;
    decode_record(&bytes, blob_id)
}

/// The record and the checksums of a copy, one page in memory at a time.
#[derive(Debug)]
pub(super) struct BlobTrailer {
    file: Arc<File>,
    /// Where the pages begin.
    start: u64,
    pub(super) record: CopyRecord,
    page: Option<(u64, Vec<u8>)>,
}

impl BlobTrailer {
    pub(super) fn open(file: Arc<File>, blob_id: BlobId) -> Result<Self, TrailerError> {
        let length = file.metadata()?.len();
        let record = read_record(&file, length.saturating_sub(RECORD_BYTES as u64), blob_id)?;
        if length.checked_sub(record.size) != Some(length_for(record.size)) {
            return Err(TrailerError::Damaged("its file has the wrong length"));
        }
        Ok(Self::at(file, record.size, record))
    }

    /// A trailer whose pages begin at offset `start`.
    pub(super) const fn at(file: Arc<File>, start: u64, record: CopyRecord) -> Self {
        Self { file, start, record, page: None }
    }

    /// Evicts the checksums from the page cache; see [`File::forget_cached`].
    pub(super) fn forget_cached(&self) {
        // Start at a chunk boundary, because the kernel evicts only whole pages.
        self.file.forget_cached(self.start - self.start % CHUNK_BYTES, 0);
    }

    /// The checksum of one chunk.
    pub(super) fn chunk_crc(&mut self, chunk: u64) -> Result<u32, TrailerError> {
        let page = chunk / PAGE_CHUNKS as u64;
        if self.page.as_ref().is_none_or(|(number, _)| *number != page) {
            self.page = Some((page, self.read_page(page)?));
        }
        let at = (chunk % PAGE_CHUNKS as u64) as usize * 4;
        self.page
            .as_ref()
            .and_then(|(_, bytes)| bytes.get(at..bytes.len() - 4)?.first_chunk())
            .map(|crc| u32::from_be_bytes(*crc))
            .ok_or(TrailerError::Damaged("it has too few checksums"))
    }

    /// Reads and verifies one encoded page.
    pub(super) fn read_page(&self, page: u64) -> Result<Vec<u8>, TrailerError> {
        let before = page * PAGE_CHUNKS as u64;
        let chunks = chunks_of(self.record.size).saturating_sub(before).min(PAGE_CHUNKS as u64) as usize;
        let mut bytes = vec![0; chunks * 4 + 4];
        self.file.read_exact_at(&mut bytes, self.start + page * PAGE_BYTES)?;
        let (entries, crc) = bytes.split_at(chunks * 4);
        if crc != page_crc(self.record.copy_id, page, entries).to_be_bytes() {
            return Err(TrailerError::Damaged("its checksum table is corrupt"));
        }
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_platform::fs;
    use ringmaster_testkit::fuzz::try_file_contents;

    #[test]
    fn the_size_follows_from_the_length() {
        for edge in [0, 1, 2, 255, 256, 257, 512, 16_384, 1 << 26].map(|chunks| chunks * CHUNK_BYTES) {
            for size in edge.saturating_sub(200)..edge + 200 {
                assert_eq!(size_in(size + length_for(size)), size);
                assert!(size_in(size) <= size);
            }
        }
    }

    #[test]
    fn fuzz_trailers() {
        let dir = tempfile::TempDir::new().expect("a temporary directory");
        let path = dir.path().join("trailer");
        let (blob_id, copy_id) = (BlobId(7), CopyId(8));
        let record =
            CopyRecord { blob_id, copy_id, size: 3 * CHUNK_BYTES - 1, sha256: Sha256([9; 32]), stored_at_wall_ms: 5 };
        let empty = || fs::private().read(true).create(true).truncate(true).open(&path).expect("a file");
        let valid = encode(&record, &[1, 2, 3]);
        try_file_contents(&[&valid], |bytes| {
            // Fix the record's checksum, so that the later checks are exercised too.
            let mut bytes = bytes.to_vec();
            if let Some(end) = bytes.last_chunk_mut::<RECORD_BYTES>() {
                let crc = crc32c::crc32c(&end[..RECORD_BYTES - 4]);
                end[RECORD_BYTES - 4..].copy_from_slice(&crc.to_be_bytes());
                if let Ok(record) = decode_record(end, blob_id) {
                    assert_eq!(encode_record(&record), *end);
                }
            }
            let file = empty();
            file.write_all_at(&bytes, record.size).expect("written");
            if let Ok(mut reader) = BlobTrailer::open(Arc::new(file), blob_id) {
                for chunk in [0, 2, 3, 300] {
                    drop(reader.chunk_crc(chunk));
                }
            }
        });
    }
}
