//! The wire format of batched blob calls. Small copies are sent to a file server together, by `POST /blobs`:
//!
//! ```text
//! blob_id 16 | copy_id 16 | length 4 | the bytes     repeated
//! ```
//!
//! Small ranges (*parts*) of blobs are read by `POST /blobs/read`:
//!
//! ```text
//! blob_id 16 | start 8 | end 8                       repeated
//! ```
//!
//! Copies are deleted, whatever their size, by `POST /blobs/delete`:
//!
//! ```text
//! blob_id 16 | copy_id 16                            repeated
//! ```
//!
//! Each item succeeds or fails independently.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use ringmaster_types::{BlobId, ClusterId, CopyId, Epoch, ServerId, Sha256};

/// The header with the request id of each item, in order and separated by commas. An empty id means unknown.
pub const REQUEST_IDS: &str = "ringmaster-request-ids";

/// The header name and value (RFC 9218) that mark a background call, for which no user waits. In a batched read with
/// this header, the file server waits longer for a slow disk before it omits a part from the response.
pub const BACKGROUND: (&str, &str) = ("priority", "u=7");
/// The header name and value that mark a background call as the repair of data with only one copy left. While such
/// calls run, the file server throttles clients for a part of the time, so that they cannot starve the repair.
pub const LAST_COPY: (&str, &str) = ("ringmaster-last-copy", "1");

/// The largest copy in a batch, in bytes. Larger copies are streamed in separate calls.
pub const MAX_COPY_BYTES: u64 = 128 * 1024;
/// The most copies of one call.
pub const MAX_COPIES: usize = 256;
/// A batch takes no further item once its data has reached this size.
pub const TARGET_BYTES: u64 = 1024 * 1024;
/// The largest request or response body.
pub const MAX_BYTES: usize = (TARGET_BYTES + MAX_COPY_BYTES) as usize + MAX_COPIES * 1024;

const COPY_HEADER_BYTES: usize = 36;
const RANGE_BYTES: usize = 32;
const DELETION_BYTES: usize = 32;

/// The largest copy that a sender puts into a batch: [`MAX_COPY_BYTES`], or less in the simulator.
#[doc(hidden)]
#[inline]
pub fn small_copy_bytes() -> u64 {
    ringmaster_types::simulation::tuned("largest batched copy", MAX_COPY_BYTES, 512..=24 * 1024)
}

/// One copy in a write batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchedCopy {
    pub blob_id: BlobId,
    pub copy_id: CopyId,
    pub bytes: Bytes,
}

/// The results of a write batch, in request order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchWriteResponse {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub copies: Vec<Result<BatchCopyReceipt, BatchFailure>>,
}

/// A copy that is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchCopyReceipt {
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
}

/// The error of one item in a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchFailure {
    /// The text of an error code in `problem`.
    pub code: String,
    pub detail: String,
    /// Why the disk refuses writes, if that is the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// A requested byte range of a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchReadRange {
    pub blob_id: BlobId,
    pub start: u64,
    /// Exclusive.
    pub end: u64,
}

/// The results of a read batch, in request order. The data of the successful reads follows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchReadResponse {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    /// The length of each part. `None` if the disk was too slow: the client requests that part separately, so that the
    /// others need not wait.
    pub parts: Vec<Result<Option<u64>, BatchFailure>>,
    /// For each part whose bytes follow, the digest of its whole copy. An earlier release sends none.
    #[serde(default)]
    pub digests: Vec<Sha256>,
}

/// The results of a delete batch, in request order. A missing copy is not a failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchDeleteResponse {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub copies: Vec<Result<(), BatchFailure>>,
}

/// Encodes a write batch.
pub fn write(copies: &[BatchedCopy]) -> Bytes {
    let length = copies.iter().map(|copy| COPY_HEADER_BYTES + copy.bytes.len()).sum();
    let mut body = Vec::with_capacity(length);
    for copy in copies {
        body.put_u128(copy.blob_id.0);
        body.put_u128(copy.copy_id.0);
        body.put_u32(copy.bytes.len() as u32);
        body.put_slice(&copy.bytes);
    }
    body.into()
}

/// Decodes a write batch. `None` if it is truncated, has too many or too large copies, or has two copies of one blob.
pub fn read(mut body: Bytes) -> Option<Vec<BatchedCopy>> {
    let (mut copies, mut blobs) = (Vec::new(), BTreeSet::new());
    while !body.is_empty() {
        if body.len() < COPY_HEADER_BYTES || copies.len() == MAX_COPIES {
            return None;
        }
        let (blob_id, copy_id) = (BlobId(body.get_u128()), CopyId(body.get_u128()));
        let length = body.get_u32() as usize;
        if length > body.len() || length as u64 > MAX_COPY_BYTES || !blobs.insert(blob_id) {
            return None;
        }
        copies.push(BatchedCopy { blob_id, copy_id, bytes: body.split_to(length) });
    }
    Some(copies)
}

/// Encodes a read batch.
pub fn write_parts(parts: &[BatchReadRange]) -> Bytes {
    let mut body = Vec::with_capacity(parts.len() * RANGE_BYTES);
    for part in parts {
        body.put_u128(part.blob_id.0);
        body.put_u64(part.start);
        body.put_u64(part.end);
    }
    body.into()
}

/// Decodes a read batch. `None` if it is truncated, has too many, empty or too large parts, or is too large in total.
pub fn read_parts(mut body: &[u8]) -> Option<Vec<BatchReadRange>> {
    let (mut parts, mut sum) = (Vec::new(), 0);
    while !body.is_empty() {
        if body.len() < RANGE_BYTES || parts.len() == MAX_COPIES || sum >= TARGET_BYTES {
            return None;
        }
        let part = BatchReadRange { blob_id: BlobId(body.get_u128()), start: body.get_u64(), end: body.get_u64() };
        let length = part.end.checked_sub(part.start).filter(|length| (1..=MAX_COPY_BYTES).contains(length))?;
        sum += length;
        parts.push(part);
    }
    Some(parts)
}

/// Encodes a delete batch.
pub fn write_deletions(copies: &[(BlobId, CopyId)]) -> Bytes {
    let mut body = Vec::with_capacity(copies.len() * DELETION_BYTES);
    for (blob_id, copy_id) in copies {
        body.put_u128(blob_id.0);
        body.put_u128(copy_id.0);
    }
    body.into()
}

/// Decodes a delete batch. `None` if it is truncated or has too many copies.
pub fn read_deletions(mut body: &[u8]) -> Option<Vec<(BlobId, CopyId)>> {
    if !body.len().is_multiple_of(DELETION_BYTES) || body.len() > MAX_COPIES * DELETION_BYTES {
        return None;
    }
    let mut copies = Vec::with_capacity(body.len() / DELETION_BYTES);
    while !body.is_empty() {
        copies.push((BlobId(body.get_u128()), CopyId(body.get_u128())));
    }
    Some(copies)
}

/// Encodes the response to a read batch: the length of the head in four bytes, the head as JSON, then the data.
///
/// # Errors
/// When the head cannot be written.
pub fn write_response(head: &BatchReadResponse, found: &[Bytes]) -> serde_json::Result<Bytes> {
    let head = serde_json::to_vec(head)?;
    let length = found.iter().map(Bytes::len).sum::<usize>();
    let mut body = Vec::with_capacity(4 + head.len() + length);
    body.put_u32(head.len() as u32);
    body.put_slice(&head);
    found.iter().for_each(|bytes| body.put_slice(bytes));
    Ok(body.into())
}

/// Splits the response to a read batch into its head and its data. `None` if it is malformed.
pub fn read_response(mut body: Bytes) -> Option<(BatchReadResponse, Bytes)> {
    let length = body.try_get_u32().ok()? as usize;
    let head = (length <= body.len()).then(|| body.split_to(length))?;
    Some((serde_json::from_slice(&head).ok()?, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn copy(blob_id: u128, bytes: &'static [u8]) -> BatchedCopy {
        BatchedCopy { blob_id: BlobId(blob_id), copy_id: CopyId(!blob_id), bytes: Bytes::from_static(bytes) }
    }

    #[test]
    fn copies_round_trip_and_duplicates_are_rejected() {
        let copies = [copy(1, b"one"), copy(2, b""), copy(3, b"three")];
        assert_eq!(read(write(&copies)).as_deref(), Some(&copies[..]));
        assert_eq!(read(Bytes::new()), Some(Vec::new()));
        assert_eq!(read(write(&[copy(1, b"one"), copy(1, b"another")])), None);
        let most: Vec<_> = (0..=MAX_COPIES as u128).map(|id| copy(id, b"")).collect();
        assert!(read(write(&most[1..])).is_some() && read(write(&most)).is_none());
    }

    #[test]
    fn fuzz_rejects_malformed_batches() {
        let valid = [write(&[copy(1, b"one"), copy(2, b""), copy(3, b"three")])];
        ringmaster_testkit::fuzz::try_bytes(&valid, |bytes| {
            if let Some(copies) = read(Bytes::copy_from_slice(bytes)) {
                assert_eq!(write(&copies), bytes);
            }
        });
    }

    #[test]
    fn fuzz_rejects_malformed_deletions() {
        let copies = [(BlobId(1), CopyId(2)), (BlobId(3), CopyId(0))];
        assert_eq!(read_deletions(&write_deletions(&copies)).as_deref(), Some(&copies[..]));
        assert_eq!(read_deletions(&write_deletions(&[(BlobId(1), CopyId(2)); MAX_COPIES + 1])), None);
        ringmaster_testkit::fuzz::try_bytes(&[write_deletions(&copies)], |bytes| {
            if let Some(copies) = read_deletions(bytes) {
                assert_eq!(write_deletions(&copies), bytes);
            }
        });
    }

    #[test]
    fn fuzz_rejects_malformed_ranges_and_responses() {
        let part = |blob_id, start, end| BatchReadRange { blob_id: BlobId(blob_id), start, end };
        let parts = [part(1, 0, 5), part(2, 7, 8), part(1, 5, 6)];
        assert_eq!(read_parts(&write_parts(&parts)).as_deref(), Some(&parts[..]));
        assert_eq!(read_parts(&write_parts(&[part(1, 5, 5)])), None);
        assert_eq!(read_parts(&write_parts(&[part(1, 0, MAX_COPY_BYTES + 1)])), None);
        ringmaster_testkit::fuzz::try_bytes(&[write_parts(&parts)], |bytes| {
            if let Some(parts) = read_parts(bytes) {
                assert_eq!(write_parts(&parts), bytes);
            }
        });
        let failure = BatchFailure { code: "not_found".to_owned(), detail: "gone".to_owned(), refusal: None };
        let head = BatchReadResponse {
            cluster_id: ClusterId(1),
            server_id: ServerId(2),
            parts: vec![Ok(Some(3)), Ok(None), Err(failure)],
            digests: vec![Sha256([7; 32])],
        };
        let answer = write_response(&head, &[Bytes::from_static(b"abc")]).expect("it can be written");
        assert_eq!(read_response(answer.clone()), Some((head, Bytes::from_static(b"abc"))));
        ringmaster_testkit::fuzz::try_bytes(&[answer], |bytes| _ = read_response(Bytes::copy_from_slice(bytes)));
    }
}
