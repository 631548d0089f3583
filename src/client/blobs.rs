//! The calls that a directory node makes to file servers, behind a trait so that a simulation can replace them.

pub mod http;

use std::ops::Range;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, BoxStream};

use ringmaster_protocol::batch::BatchedCopy;
#[cfg(doc)]
use ringmaster_protocol::batch::MAX_COPY_BYTES;
use ringmaster_protocol::blob::BlobDigests;
use ringmaster_protocol::safe_mode::LogPosition;
use ringmaster_types::{BlobId, ClusterId, CopyId, Epoch, ServerId, ServerUuid, Sha256};

/// A file server's URL and expected identity. A different server at the same URL is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    pub server_id: ServerId,
    pub epoch: Epoch,
    /// The identity in the server's certificate.
    pub uuid: ServerUuid,
    pub url: String,
}

/// A file server's receipt for a copy that is durable on its disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredCopy {
    pub cluster_id: ClusterId,
    pub server_id: ServerId,
    pub epoch: Epoch,
    pub copy_id: CopyId,
    pub size: u64,
    pub sha256: Sha256,
}

/// The streamed bytes of a blob. An error ends the stream.
pub type BlobStream = BoxStream<'static, Result<Bytes, BlobError>>;

/// A copy that is being read.
pub struct OpenCopy {
    /// The digest of the whole copy, as the server has recorded it. `None` for an empty range, and for small ranges
    /// from an earlier release.
    pub sha256: Option<Sha256>,
    pub body: BlobStream,
}

/// Why a call to a file server failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BlobError {
    /// The connection was refused or lost, or the response was invalid. The server may be down.
    #[error("file server {server_id} cannot be reached: {cause}")]
    Unreachable { server_id: ServerId, cause: String },
    /// The server does not have the blob, or has a different copy of it.
    #[error("file server {server_id} does not hold the copy")]
    Missing { server_id: ServerId },
    /// The copy fails its checksums, or its digest differs from the blob's.
    #[error("the copy on file server {server_id} is damaged")]
    Corrupt { server_id: ServerId },
    /// The disk is full, or the blob is larger than allowed.
    #[error("file server {server_id} has no free space for the blob")]
    Full { server_id: ServerId },
    /// The disk refuses writes, but is still readable.
    #[error("the disk of file server {server_id} is not writable: {cause}")]
    Unwritable { server_id: ServerId, cause: String },
    /// The request names the wrong cluster, server or epoch, or its capability has expired.
    #[error("file server {server_id} rejected the request: {cause}")]
    Refused { server_id: ServerId, cause: String },
    /// The sender interrupted the body; the server stores nothing.
    #[error("the body was interrupted: {0}")]
    BodyBroken(String),
}

/// The error of a call whose sender withholds the digests.
fn cancelled() -> BlobError {
    BlobError::BodyBroken("the upload was cancelled".to_owned())
}

/// A new copy to be stored.
#[derive(Clone, Debug)]
pub struct PutCopy {
    pub blob_id: BlobId,
    pub copy_id: CopyId,
    /// The exact size, if it is known in advance.
    pub length: Option<u64>,
    /// The server stores no more than this many bytes.
    pub max_bytes: u64,
}

/// A copy to be made from one server to another.
#[derive(Clone, Debug)]
pub struct ServerCopyRequest {
    pub blob_id: BlobId,
    /// The id of the copy to be made.
    pub copy_id: CopyId,
    pub source: ServerAddress,
    pub size: u64,
    pub sha256: Sha256,
    /// The rate limit of the transfer; `None` for unlimited.
    pub bytes_per_second: Option<u64>,
    /// Obsolete copies of the blob on the target that the new copy may replace.
    pub replaces: Vec<CopyId>,
}

/// The calls of a file server's blob store. Dropping a future or a stream ends the call.
pub trait BlobClient: Send + Sync + 'static {
    /// Streams a new copy, and returns once it is durable.
    fn put(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: BlobStream,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>>;

    /// As [`BlobClient::put`], for a sender that hashes the body, so that the server need not. `digests` is awaited
    /// after the end of the body, and nothing is stored before that; `None` aborts the call. The error is `Corrupt` if
    /// the server's CRC differs.
    ///
    /// A server of an earlier release computes the SHA-256 itself, so the caller must still compare the receipt.
    fn put_hashed(
        &self,
        to: &ServerAddress,
        copy: PutCopy,
        body: BlobStream,
        digests: BoxFuture<'static, Option<BlobDigests>>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>> {
        let abort = stream::once(digests).filter_map(|digests| ready(digests.is_none().then(|| Err(cancelled()))));
        // Omit the length, so that the server stores nothing until the stream ends and the call can still be aborted.
        self.put(to, PutCopy { length: None, ..copy }, body.chain(abort).boxed())
    }

    /// Stores a buffered copy of at most [`MAX_COPY_BYTES`], and returns once it is durable. Concurrent copies for one
    /// server are batched. If the future is dropped, the copy may still be stored.
    fn put_small(&self, to: &ServerAddress, copy: BatchedCopy) -> BoxFuture<'static, Result<StoredCopy, BlobError>>;

    /// The bytes in `range` (all of them where it is `None`), checked against their chunk checksums by the server.
    fn get(
        &self,
        from: &ServerAddress,
        blob_id: BlobId,
        range: Option<Range<u64>>,
    ) -> BoxFuture<'static, Result<OpenCopy, BlobError>>;

    /// Asks whether the server holds the blob, without its bytes.
    fn head(&self, at: &ServerAddress, blob_id: BlobId) -> BoxFuture<'static, Result<StoredCopy, BlobError>>;

    /// Makes `to` fetch a copy from another file server, and returns once it is verified and durable.
    fn copy(&self, to: &ServerAddress, order: ServerCopyRequest) -> BoxFuture<'static, Result<StoredCopy, BlobError>>;

    /// Makes the server verify every chunk of a copy of `size` bytes, and returns a receipt for its current epoch.
    /// Fails with `Missing` if it lacks that copy, and `Corrupt` if the copy is damaged. `bytes_per_second` limits the
    /// read rate.
    fn verify(
        &self,
        at: &ServerAddress,
        blob_id: BlobId,
        copy_id: CopyId,
        size: u64,
        bytes_per_second: Option<u64>,
    ) -> BoxFuture<'static, Result<StoredCopy, BlobError>>;

    /// Deletes exactly this copy; a missing copy is not an error. `CopyId(0)` deletes a copy only if damage has made
    /// its id unreadable.
    fn delete(&self, at: &ServerAddress, blob_id: BlobId, copy_id: CopyId)
    -> BoxFuture<'static, Result<(), BlobError>>;

    /// As [`BlobClient::delete`], for a copy that the directory lists as garbage at `position`. A server that has been
    /// sent a later position refuses.
    fn erase(
        &self,
        at: &ServerAddress,
        (blob_id, copy_id): (BlobId, CopyId),
        _position: LogPosition,
    ) -> BoxFuture<'static, Result<(), BlobError>> {
        self.delete(at, blob_id, copy_id)
    }

    /// Starts a scrub of all copies on the server, without waiting for it to finish.
    fn scrub(&self, at: &ServerAddress) -> BoxFuture<'static, Result<(), BlobError>>;

    /// Sends the directory's log position, and returns the highest one that the server has received. `None` if the
    /// server runs a release that stores none.
    fn exchange_position(
        &self,
        _at: &ServerAddress,
        _position: LogPosition,
    ) -> BoxFuture<'static, Result<Option<LogPosition>, BlobError>> {
        Box::pin(ready(Ok(None)))
    }
}
