//! The format of a record in a pack segment.
//!
//! ```text
//! header, 92 bytes  magic 4 | kind 4 | size 4 | blob_id 16 | copy_id 16 | stored at 8 | sha256 32
//!                   | crc of the bytes 4 | crc 4
//! bytes
//! ```
//!
//! Integers are big-endian, checksums CRC32C. The header checksum also covers the store's salt and the record's
//! position, so neither user data that looks like a record nor a misdirected write is accepted.

use crate::store::CopyRecord;
use ringmaster_types::{BlobId, CopyId, Sha256};

pub(super) const HEADER_BYTES: usize = HEADER_FIELD_BYTES + 4;
/// The length of the header without its own checksum.
pub(super) const HEADER_FIELD_BYTES: usize = 88;
const MAGIC: [u8; 4] = *b"RMpk";

/// Distinguishes the records of one store from those of any other.
pub(super) type PackSalt = [u8; 16];

/// Where a record begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SegmentPosition {
    pub(super) segment: u32,
    pub(super) offset: u32,
}

impl SegmentPosition {
    pub(super) fn encode(self) -> [u8; 8] {
        (u64::from(self.segment) << 32 | u64::from(self.offset)).to_be_bytes()
    }

    /// Decodes the start of `bytes`.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let both = u64::from_be_bytes(*bytes.first_chunk()?);
        Some(Self { segment: (both >> 32) as u32, offset: both as u32 })
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PackRecordKind {
    /// A new copy.
    Stored = 1,
    /// An existing copy, written again at a new position.
    Moved = 2,
    /// A deletion. No data follows.
    Deleted = 3,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PackRecordHeader {
    pub(super) kind: PackRecordKind,
    pub(super) copy: CopyRecord,
    /// The CRC32C of the data.
    pub(super) crc: u32,
}

impl PackRecordHeader {
    /// The length of the record, including its header.
    pub(super) const fn length(&self) -> u64 {
        HEADER_BYTES as u64 + self.copy.size
    }

    /// Encodes the header without its checksum, as the index stores it.
    pub(super) fn fields(&self) -> [u8; HEADER_FIELD_BYTES] {
        let mut fields = Vec::with_capacity(HEADER_FIELD_BYTES);
        fields.extend(MAGIC);
        fields.extend((self.kind as u32).to_be_bytes());
        fields.extend((self.copy.size as u32).to_be_bytes());
        fields.extend(self.copy.blob_id.0.to_be_bytes());
        fields.extend(self.copy.copy_id.0.to_be_bytes());
        fields.extend(self.copy.stored_at_wall_ms.to_be_bytes());
        fields.extend(self.copy.sha256.0);
        fields.extend(self.crc.to_be_bytes());
        fields.try_into().expect("the fields above add up to their size")
    }

    /// `None` if the magic number or the kind is invalid.
    pub(super) fn from_fields(fields: &[u8; HEADER_FIELD_BYTES]) -> Option<Self> {
        let mut rest = &fields[..];
        if take::<4>(&mut rest) != MAGIC {
            return None;
        }
        let kind = match u32::from_be_bytes(take(&mut rest)) {
            1 => PackRecordKind::Stored,
            2 => PackRecordKind::Moved,
            3 => PackRecordKind::Deleted,
            _ => return None,
        };
        let size = u64::from(u32::from_be_bytes(take(&mut rest)));
        let copy = CopyRecord {
            size,
            blob_id: BlobId(u128::from_be_bytes(take(&mut rest))),
            copy_id: CopyId(u128::from_be_bytes(take(&mut rest))),
            stored_at_wall_ms: u64::from_be_bytes(take(&mut rest)),
            sha256: Sha256(take(&mut rest)),
        };
        Some(Self { kind, copy, crc: u32::from_be_bytes(take(&mut rest)) })
    }

    /// Encodes the header with the checksum for `place`.
    pub(super) fn encode(&self, salt: &PackSalt, place: SegmentPosition) -> [u8; HEADER_BYTES] {
        let fields = self.fields();
        let mut head = [0; HEADER_BYTES];
        head[..HEADER_FIELD_BYTES].copy_from_slice(&fields);
        head[HEADER_FIELD_BYTES..].copy_from_slice(&header_crc(salt, place, &fields).to_be_bytes());
        head
    }

    /// Decodes the header at the start of `bytes`, which were read at `place`. `None` if there is no valid header.
    pub(super) fn read(salt: &PackSalt, place: SegmentPosition, bytes: &[u8]) -> Option<Self> {
        let (fields, rest) = bytes.split_first_chunk::<HEADER_FIELD_BYTES>()?;
        let crc = rest.first_chunk::<4>()?;
        // Check the magic number first, because this runs at every offset after a damaged record.
        if fields[..4] != MAGIC || u32::from_be_bytes(*crc) != header_crc(salt, place, fields) {
            return None;
        }
        Self::from_fields(fields)
    }
}

fn header_crc(salt: &PackSalt, place: SegmentPosition, fields: &[u8]) -> u32 {
    let crc = crc32c::crc32c_append(crc32c::crc32c(salt), &place.segment.to_be_bytes());
    crc32c::crc32c_append(crc32c::crc32c_append(crc, &place.offset.to_be_bytes()), fields)
}

fn take<const N: usize>(rest: &mut &[u8]) -> [u8; N] {
    let (head, tail) = rest.split_first_chunk().expect("a head has room for all its fields");
    *rest = tail;
    *head
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_testkit::fuzz::try_bytes;

    #[test]
    fn fuzz_records() {
        let (salt, place) = ([7; 16], SegmentPosition { segment: 1, offset: 2 });
        let copy = CopyRecord {
            blob_id: BlobId(7),
            copy_id: CopyId(8),
            size: 3,
            sha256: Sha256([9; 32]),
            stored_at_wall_ms: 5,
        };
        let head = PackRecordHeader { kind: PackRecordKind::Stored, copy, crc: 4 };
        try_bytes(&[head.encode(&salt, place)], |bytes| {
            assert!(
                PackRecordHeader::read(&salt, place, bytes)
                    .is_none_or(|read| bytes.starts_with(&read.encode(&salt, place)))
            );
            if let Some(fields) = bytes.first_chunk::<HEADER_FIELD_BYTES>()
                && let Some(read) = PackRecordHeader::from_fields(fields)
            {
                assert_eq!(read.fields(), *fields);
            }
            if let Some(place) = SegmentPosition::decode(bytes) {
                assert!(bytes.starts_with(&place.encode()));
            }
        });
    }
}
