//! Streams one body to several file servers at once.
//!
//! The loop: take a frame from the client, cut it into pieces, hash each, put each into the small buffer of every
//! target (a *lane*, with a task of its own that streams it to its server). The client is read no faster than the
//! slowest target takes, so memory is bounded by the buffers, and a target that is too slow is dropped.
//!
//! **A file server keeps nothing until it has the digests** ([`BlobClient::put_hashed`]), which it gets only after the
//! body has ended and passed its checks. Deleting a refused body afterwards would leave a blob on the disks after a
//! crash in between.
//!
//! A **small body** of known length is buffered instead, and sent to each target in a batch with other uploads for that
//! server ([`BlobClient::put_small`]).
//!
//! If an upload fails or its future is dropped, the lanes abort their calls, and delete in the background any copy that
//! a server has stored anyway.

use std::fmt::Display;
use std::pin::pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::Stream;

use super::digest::{BodyDigests, BodyHasher, HashState, HashingAborted};
use ringmaster_client::blobs::{BlobClient, BlobError, ServerAddress, StoredCopy};
use ringmaster_domain::{BlobId, CopyId, ServerId, Sha256};
use ringmaster_platform::hashing::Md5Hasher;
use ringmaster_protocol::batch::small_copy_bytes;
use ringmaster_protocol::blob::BlobDigests;

mod checked;
mod lane;
mod lanes;
mod restore;

pub use restore::{ReplacementCopies, discard, restore_copies};

use checked::CheckedUploadBody;
use lanes::UploadLanes;

/// The body of an upload. An error says why it was interrupted. The stream's type is erased so that the upload path is
/// compiled only once.
pub type UploadBody<'a> = &'a mut (dyn Stream<Item = Result<Bytes, String>> + Unpin + Send + 'a);

/// A body to be stored.
#[derive(Clone, Debug)]
pub struct BlobUpload {
    pub blob_id: BlobId,
    /// The servers, the primary first, each once and with a fresh id for its copy.
    pub targets: Vec<(ServerAddress, CopyId)>,
    /// The size, if the client declared it.
    pub length: Option<u64>,
    /// A larger body is refused.
    pub max_bytes: u64,
    /// The digest that the client declared.
    pub expected_sha256: Option<Sha256>,
    /// The file's hash state before this body, if the body is an extent of a larger file.
    pub whole: Option<HashState>,
}

/// A body that is durable on at least one file server. The owner must commit or [`discard`] the copies.
#[derive(Clone, Debug)]
pub struct UploadedBlob {
    pub blob_id: BlobId,
    pub size: u64,
    pub sha256: Sha256,
    /// In the order of the targets.
    pub copies: Vec<StoredCopy>,
    /// The server of each entry in `copies`.
    pub servers: Vec<ServerAddress>,
    /// The dropped targets, in the order of their failures.
    pub lost: Vec<ServerId>,
    /// The error of each entry in `lost`.
    pub causes: Vec<Arc<BlobError>>,
    /// The file's hash state after this body, if the body is an extent of a larger file.
    pub whole: Option<HashState>,
}

/// Why nothing was stored.
#[derive(Debug, thiserror::Error)]
pub enum UploadError {
    /// The body was interrupted, or did not match its declared length.
    #[error("the request body was interrupted: {0}")]
    ClientBroke(String),
    /// The node is shutting down; another node would accept the body.
    #[error("this node is stopping")]
    Stopping,
    #[error("the request body exceeds the size limit")]
    TooLarge,
    #[error("the SHA-256 of the request body does not match the expected value")]
    ChecksumMismatch,
    /// Every target failed, with these errors.
    #[error("no remaining file server accepts the data: {}", list(.0))]
    NoServerLeft(Vec<BlobError>),
    /// Every target failed for lack of space.
    #[error("no file server has enough free space for the data")]
    Full,
    /// A file server's receipt does not match the data sent.
    #[error("a file server's receipt does not match: {0}")]
    Disagree(String),
}

fn list(errors: &[BlobError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

impl From<HashingAborted> for UploadError {
    fn from(HashingAborted: HashingAborted) -> Self {
        Self::Stopping
    }
}

/// Stores `body` on all targets concurrently. Returns when every remaining target has its copy on disk.
///
/// A target is dropped if it fails, accepts nothing for 3 s while its buffer is full (10 s for the last target), or
/// sends no receipt within 10 s of the end of the body. The caller must bound the client's time: an idle client causes
/// no timeout here.
///
/// Dropping the future cancels the upload.
///
/// # Errors
/// See [`UploadError`]. The servers store nothing, or their copies are deleted soon after.
pub async fn upload<E: Display>(
    blobs: &Arc<dyn BlobClient>,
    upload: BlobUpload,
    body: impl Stream<Item = Result<Bytes, E>>,
) -> Result<UploadedBlob, UploadError> {
    send(blobs, upload, None, body).await?.store().await
}

/// A body that its targets have been sent but do not keep yet. Dropping it cancels the upload.
pub(crate) struct SentBody {
    pub(crate) size: u64,
    pub(crate) digests: BodyDigests,
    lanes: UploadLanes,
}

impl SentBody {
    /// The second half of [`upload`]: has the targets store the body, and waits for their receipts.
    pub(crate) async fn store(self) -> Result<UploadedBlob, UploadError> {
        let Self { size, digests: BodyDigests { sha256, crc, file_hash: whole, .. }, lanes } = self;
        let crc = crc.ok_or_else(|| UploadError::Disagree("the data changed in this node's memory".to_owned()))?;
        Ok(UploadedBlob { whole, ..lanes.finish(size, BlobDigests { sha256, crc }).await? })
    }
}

/// The first half of [`upload`]: reads, hashes and sends the body. It is also added to `md5`.
pub(crate) async fn send<E: Display>(
    blobs: &Arc<dyn BlobClient>,
    upload: BlobUpload,
    md5: Option<Md5Hasher>,
    body: impl Stream<Item = Result<Bytes, E>>,
) -> Result<SentBody, UploadError> {
    if upload.length.is_some_and(|length| length > upload.max_bytes) {
        return Err(UploadError::TooLarge);
    }
    let BlobUpload { blob_id, targets, length, max_bytes, expected_sha256, whole } = upload;
    let unreadable = || UploadError::Disagree("cannot read the hash state of the file".to_owned());
    let digest = BodyHasher::resume(whole.as_ref(), md5).ok_or_else(unreadable)?;
    let (body, frame, size) = (pin!(body), Bytes::new(), 0);
    let mut body = CheckedUploadBody { body, hasher: digest, frame, size, length, max_bytes, expected_sha256 };
    if length.is_some_and(|length| length <= small_copy_bytes()) {
        // Copy the pieces, because even a one-byte frame would keep its whole receive buffer in memory.
        let mut bytes = BytesMut::new();
        while let Some(piece) = body.next().await? {
            bytes.extend_from_slice(&piece);
        }
        let (size, digests) = body.end().await?;
        return Ok(SentBody { size, digests, lanes: UploadLanes::batched(blobs, targets, blob_id, &bytes.freeze())? });
    }
    let mut lanes = UploadLanes::open(blobs, targets, blob_id, length, max_bytes)?;
    while let Some(piece) = body.next().await? {
        lanes.send(piece).await?;
    }
    let (size, digests) = body.end().await?;
    Ok(SentBody { size, digests, lanes })
}
