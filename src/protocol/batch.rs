//! Small copies that go to a file server in one call, `POST /blobs`.
//!
//! ```text
//! blob_id 16 | copy_id 16 | length 4 | the bytes     and so on to the end
//! ```
//!
//! Small parts of blobs are read in the same way, by `POST /blobs/read`:
//!
//! ```text
//! blob_id 16 | start 8 | end 8                       and so on to the end
//! ```
//!
//! Copies are deleted, whatever their size, by `POST /blobs/delete`:
//!
//! ```text
//! blob_id 16 | copy_id 16                            and so on to the end
//! ```
//!
//! Each has an outcome of its own: one that is refused says nothing of the others.

use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use serde::{Deserialize, Serialize};

use ringmaster_types::{BlobId, ClusterId, CopyId, Epoch, ServerId, Sha256};

/// The header with the ids of the requests on whose behalf copies and parts are sent or asked for, in their order, with a comma
/// between two. One that is empty is not known.
pub const REQUEST_IDS: &str = "ringmaster-request-ids";

/// The header of a call that no user waits for, and its value (RFC 9218). A slow disk then has more time for the parts.
pub const BACKGROUND: (&str, &str) = ("priority", "u=7");
/// The header of a background call that repairs a last copy, and its value. The file server reserves time for such calls.
pub const LAST_COPY: (&str, &str) = ("ringmaster-last-copy", "1");

/// The largest copy that comes so, in bytes. Larger ones have calls of their own, in which they are streamed.
pub const MAX_COPY_BYTES: u64 = 128 * 1024;
/// The most copies of one call.
pub const MAX_COPIES: usize = 256;
/// The bytes of their contents after which no further copy is added to a call.
pub const ENOUGH_BYTES: u64 = 1024 * 1024;
/// The largest body of a call, or of its answer.
pub const MAX_BYTES: usize = (ENOUGH_BYTES + MAX_COPY_BYTES) as usize + MAX_COPIES * 1024;

const HEAD: usize = 36;
const PART: usize = 32;
const DELETION: usize = 32;

/// The largest copy that a sender puts into a batch: [`MAX_COPY_BYTES`], or less in the simulator.
#[doc(hidden)]
#[inline]
pub fn small_copy_bytes() -> u64 {
    ringmaster_types::simulation::tuned("largest batched copy", MAX_COPY_BYTES, 512..=24 * 1024)
}

/// One copy on its way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BatchedCopy {
    pub blob_id: BlobId,
    pub copy_id: CopyId,
    pub bytes: Bytes,
}

/// What became of the copies of one call, in their order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchAnswer {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub copies: Vec<Result<Stored, BatchFailure>>,
}

/// A copy that is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stored {
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
}

/// Why one of several was not done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchFailure {
    /// One of [`Code`](super::problem::Code).
    pub code: String,
    pub detail: String,
    /// Why the disk takes no writes, where that is the cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refusal: Option<String>,
}

/// Bytes of a blob that somebody wants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    pub blob_id: BlobId,
    pub start: u64,
    /// Behind the last one.
    pub end: u64,
}

/// What became of the parts of one call, in their order. The bytes of those that are there follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchRead {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    /// How many bytes; nothing where the disk is slow to give them, so that the others need not wait: they are asked for by
    /// themselves.
    pub parts: Vec<Result<Option<u64>, BatchFailure>>,
    /// For each part whose bytes follow, the digest of its whole copy. An earlier release sends none.
    #[serde(default)]
    pub digests: Vec<Sha256>,
}

/// What became of the copies of one call that were to be deleted, in their order. One that was not there is no failure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchDeleted {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub copies: Vec<Result<(), BatchFailure>>,
}

/// The body of a call with these copies.
pub fn write(copies: &[BatchedCopy]) -> Bytes {
    let length = copies.iter().map(|copy| HEAD + copy.bytes.len()).sum();
    let mut body = Vec::with_capacity(length);
    for copy in copies {
        body.put_u128(copy.blob_id.0);
        body.put_u128(copy.copy_id.0);
        body.put_u32(copy.bytes.len() as u32);
        body.put_slice(&copy.bytes);
    }
    body.into()
}

/// The copies of a call. Nothing where that is no body of one: it is cut short, or there are too many copies, or too large
/// ones, or two of one blob.
pub fn read(mut body: Bytes) -> Option<Vec<BatchedCopy>> {
    let (mut copies, mut blobs) = (Vec::new(), BTreeSet::new());
    while !body.is_empty() {
        if body.len() < HEAD || copies.len() == MAX_COPIES {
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

/// The body of a call for these parts.
pub fn write_parts(parts: &[Part]) -> Bytes {
    let mut body = Vec::with_capacity(parts.len() * PART);
    for part in parts {
        body.put_u128(part.blob_id.0);
        body.put_u64(part.start);
        body.put_u64(part.end);
    }
    body.into()
}

/// The parts of a call. Nothing where that is no body of one: it is cut short, or there are too many parts, or empty or too
/// large ones, or they are too much together.
pub fn read_parts(mut body: &[u8]) -> Option<Vec<Part>> {
    let (mut parts, mut sum) = (Vec::new(), 0);
    while !body.is_empty() {
        if body.len() < PART || parts.len() == MAX_COPIES || sum >= ENOUGH_BYTES {
            return None;
        }
        let part = Part { blob_id: BlobId(body.get_u128()), start: body.get_u64(), end: body.get_u64() };
        let length = part.end.checked_sub(part.start).filter(|length| (1..=MAX_COPY_BYTES).contains(length))?;
        sum += length;
        parts.push(part);
    }
    Some(parts)
}

/// The body of a call that deletes these copies.
pub fn write_deletions(copies: &[(BlobId, CopyId)]) -> Bytes {
    let mut body = Vec::with_capacity(copies.len() * DELETION);
    for (blob_id, copy_id) in copies {
        body.put_u128(blob_id.0);
        body.put_u128(copy_id.0);
    }
    body.into()
}

/// The copies that a call deletes. Nothing where that is no body of one: it is cut short, or there are too many.
pub fn read_deletions(mut body: &[u8]) -> Option<Vec<(BlobId, CopyId)>> {
    if !body.len().is_multiple_of(DELETION) || body.len() > MAX_COPIES * DELETION {
        return None;
    }
    let mut copies = Vec::with_capacity(body.len() / DELETION);
    while !body.is_empty() {
        copies.push((BlobId(body.get_u128()), CopyId(body.get_u128())));
    }
    Some(copies)
}

/// An answer with the bytes of parts: the length of its head in four bytes, the head as JSON, the bytes.
///
/// # Errors
/// When the head cannot be written.
pub fn write_answer(head: &BatchRead, found: &[Bytes]) -> serde_json::Result<Bytes> {
    let head = serde_json::to_vec(head)?;
    let length = found.iter().map(Bytes::len).sum::<usize>();
    let mut body = Vec::with_capacity(4 + head.len() + length);
    body.put_u32(head.len() as u32);
    body.put_slice(&head);
    found.iter().for_each(|bytes| body.put_slice(bytes));
    Ok(body.into())
}

/// The head of an answer, and the bytes behind it. Nothing where it is none.
pub fn read_answer(mut body: Bytes) -> Option<(BatchRead, Bytes)> {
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
    fn copies_come_as_they_went_and_none_twice() {
        let copies = [copy(1, b"one"), copy(2, b""), copy(3, b"three")];
        assert_eq!(read(write(&copies)).as_deref(), Some(&copies[..]));
        assert_eq!(read(Bytes::new()), Some(Vec::new()));
        assert_eq!(read(write(&[copy(1, b"one"), copy(1, b"another")])), None);
        let most: Vec<_> = (0..=MAX_COPIES as u128).map(|id| copy(id, b"")).collect();
        assert!(read(write(&most[1..])).is_some() && read(write(&most)).is_none());
    }

    #[test]
    fn batches_that_are_bent() {
        let valid = [write(&[copy(1, b"one"), copy(2, b""), copy(3, b"three")])];
        ringmaster_testkit::fuzz::try_bytes(&valid, |bytes| {
            if let Some(copies) = read(Bytes::copy_from_slice(bytes)) {
                assert_eq!(write(&copies), bytes);
            }
        });
    }

    #[test]
    fn deletions_that_are_bent() {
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
    fn parts_and_answers_that_are_bent() {
        let part = |blob_id, start, end| Part { blob_id: BlobId(blob_id), start, end };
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
        let head = BatchRead {
            cluster_id: ClusterId(1),
            server_id: ServerId(2),
            parts: vec![Ok(Some(3)), Ok(None), Err(failure)],
            digests: vec![Sha256([7; 32])],
        };
        let answer = write_answer(&head, &[Bytes::from_static(b"abc")]).expect("it can be written");
        assert_eq!(read_answer(answer.clone()), Some((head, Bytes::from_static(b"abc"))));
        ringmaster_testkit::fuzz::try_bytes(&[answer], |bytes| _ = read_answer(Bytes::copy_from_slice(bytes)));
    }
}
