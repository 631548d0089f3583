//! The format of RocksDB's write-ahead logs and manifests (`db/log_format.h`): blocks of 32 KiB, filled with fragments
//! that each have a checksum, a length and a type. A record is one fragment or several.

use std::io::{self, Read, Seek, SeekFrom};
use std::path::Path;

use ringmaster_platform::fs::File;

pub(crate) const BLOCK_BYTES: usize = 32 << 10;
/// Masked CRC-32C (4 bytes), length (2) and type (1). The checksum covers the type and the payload, but not the length.
pub(crate) const HEADER_BYTES: usize = 7;

/// The header of a fragment.
pub(crate) struct FragmentHeader {
    checksum: u32,
    /// The length of the fragment in bytes, including this header.
    pub length: usize,
    pub kind: u8,
}

impl FragmentHeader {
    /// `None` if `bytes` is shorter than a header.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let [a, b, c, d, low, high, kind] = *bytes.first_chunk::<HEADER_BYTES>()?;
        let length = HEADER_BYTES + usize::from(u16::from_le_bytes([low, high]));
        Some(Self { checksum: u32::from_le_bytes([a, b, c, d]), length, kind })
    }

    /// Whether `bytes`, which start with this header, contain the whole fragment with the right checksum.
    pub(crate) fn is_valid_in(&self, bytes: &[u8]) -> bool {
        bytes.get(HEADER_BYTES - 1..self.length).is_some_and(|covered| mask(crc32c::crc32c(covered)) == self.checksum)
    }

    /// Whether the checksum is right for any part of `bytes` that starts with this header.
    fn fits_another_length(&self, bytes: &[u8]) -> bool {
        let mut crc = 0;
        bytes[HEADER_BYTES - 1..].iter().any(|byte| {
            crc = crc32c::crc32c_append(crc, &[*byte]);
            mask(crc) == self.checksum
        })
    }
}

/// As in RocksDB's `util/crc32c.h`.
const fn mask(crc: u32) -> u32 {
    crc.rotate_right(15).wrapping_add(0xA282_EAD8)
}

/// Whether a damaged header in the last block points beyond the end of the file, although complete fragments lie there.
/// RocksDB takes such a header for an interrupted write, and silently drops everything from there on.
///
/// # Errors
/// When the file cannot be read.
pub(crate) fn hides_records(path: &Path) -> io::Result<bool> {
    let (mut file, mut block) = (File::open(path)?, Vec::new());
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size - size % BLOCK_BYTES as u64))?;
    file.read_to_end(&mut block)?;
    let mut rest = &block[..];
    while let Some(header) = FragmentHeader::parse(rest) {
        if header.length > rest.len() {
            let starts_fragment =
                |at| FragmentHeader::parse(&rest[at..]).is_some_and(|next| next.is_valid_in(&rest[at..]));
            return Ok(header.fits_another_length(rest) || (HEADER_BYTES..rest.len()).any(starts_fragment));
        }
        if !header.is_valid_in(rest) {
            break;
        }
        rest = &rest[header.length..];
    }
    Ok(false)
}
