//! CRC32C of large blobs. `crc-fast` uses carry-less multiplication, and is several times faster on them than `crc32c`.

use crc_fast::{CrcAlgorithm, Digest};

/// The bytes that one checksum covers. It is part of the stored format and of the blob protocol.
pub const CHUNK_BYTES: usize = 64 * 1024;

pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The checksums of a blob that arrives in pieces of any size.
#[derive(Clone, Debug)]
pub struct BlobCrc {
    /// The checksums of the complete chunks.
    chunks: Vec<u32>,
    current: Digest,
}

impl Default for BlobCrc {
    fn default() -> Self {
        Self { chunks: Vec::new(), current: Digest::new(CrcAlgorithm::Crc32Iscsi) }
    }
}

impl BlobCrc {
    pub fn update(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let missing = CHUNK_BYTES - self.current.get_amount() as usize;
            let (now, later) = bytes.split_at(missing.min(bytes.len()));
            self.current.update(now);
            if now.len() == missing {
                self.chunks.push(self.current.finalize_reset() as u32);
            }
            bytes = later;
        }
    }

    /// The CRC32C of each chunk. The last chunk may be short.
    pub fn into_chunks(mut self) -> Vec<u32> {
        if self.current.get_amount() > 0 {
            self.chunks.push(self.current.finalize() as u32);
        }
        self.chunks
    }

    /// The CRC32C of the chunks' big-endian checksums. A file server stores those anyway, so it needs no second pass.
    pub fn finish(self) -> u32 {
        crc32c(&self.into_chunks().into_iter().flat_map(u32::to_be_bytes).collect::<Vec<u8>>())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computes_crc32c() {
        assert_eq!(crc32c(b"123456789"), 0xe306_9283);
        let mut crc = BlobCrc::default();
        crc.update(b"123456789");
        assert_eq!(crc.finish(), crc32c(&[0xe3, 0x06, 0x92, 0x83]));
    }

    #[test]
    fn the_checksums_do_not_depend_on_the_pieces() {
        for size in [0, 1, CHUNK_BYTES - 1, CHUNK_BYTES, 3 * CHUNK_BYTES + 1] {
            let bytes: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            for piece in [7, 1000, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
                let mut crc = BlobCrc::default();
                bytes.chunks(piece).for_each(|piece| crc.update(piece));
                assert!(crc.into_chunks().into_iter().eq(bytes.chunks(CHUNK_BYTES).map(crc32c)), "{size} in {piece}");
            }
        }
    }
}
