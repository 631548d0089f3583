//! Fetching a copy from another file server.
//!
//! A chunk that is damaged at the source is taken from the copy that is about to be replaced here, if that one has it.
//! So two copies that are damaged in different chunks repair each other. The SHA-256 of the result is checked as for
//! any other copy.
//!
//! If the source is this server itself, it rewrites its own copy under the new id. In this way, repair can reuse a copy
//! that was already scheduled for deletion.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};

use super::authorize::{BlobApiCaller, authorize};
use super::blobs::{parse_blob_id, receipt_response};
use super::error::BlobApiError;
use super::{BlobApiContext, COPY_STALL_TIMEOUT, read_json};
use crate::check::check;
use crate::hooks::FileServerRarePath;
use crate::intake::{IntakeLimits, receive_copy};
use crate::load::TrafficClass;
use crate::store::{BlobStore, BlobStoreError, DurableCopy, NewCopy};
use crate::throttle::ByteThrottle;
use crate::transfer::{IntakeError, blocking};
use ringmaster_client::blobs::http::HttpBlobs;
use ringmaster_client::blobs::{BlobError, BlobStream as BlobBody, ServerAddress};
use ringmaster_protocol::blob::CopyBlobRequest;
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;
use ringmaster_types::{BlobId, CopyId};

/// Maximum consecutive retries of a broken connection without progress.
const MAX_RETRIES: u32 = 2;
/// Lower rates are raised to this one, or the connection could look stalled to the source.
const MIN_BYTES_PER_SECOND: u64 = 64 * 1024;

pub(super) async fn copy(
    State(context): State<Arc<BlobApiContext>>,
    Path(blob_id): Path<String>,
    caller: BlobApiCaller,
    body: Body,
) -> Result<Response, BlobApiError> {
    let blob_id = parse_blob_id(&blob_id)?;
    let granted = authorize(&context, &caller, CapabilityMethod::Copy, Some(blob_id)).await?;
    let request: CopyBlobRequest = read_json(body).await?;
    if request.size > granted.max_bytes {
        let detail = format!("The capability allows only {} bytes: request a larger one.", granted.max_bytes);
        return Err(BlobApiError::new(Code::TooLarge, detail));
    }
    let replaces = match local_copy_status(&context, blob_id, &request).await? {
        LocalCopyStatus::Absent => None,
        LocalCopyStatus::Replaceable(copy_id) => Some(copy_id),
        LocalCopyStatus::AlreadyStored(stored) => return receipt_response(&context, &granted, &stored),
    };
    let source = source(&context, &request)?;
    let pace = request.bytes_per_second.map(|pace| ByteThrottle::new(pace.max(MIN_BYTES_PER_SECOND)));
    let (peers, traffic) = match caller.traffic() {
        TrafficClass::LastCopyRepair => (context.peers.for_last_copies(), TrafficClass::LastCopyRepair),
        // Leaders before 0.3.0 do not mark their repairs as background work.
        TrafficClass::Client | TrafficClass::Background => (context.peers.clone(), TrafficClass::Background),
    };
    let (call, store) = (context.metrics.load.admit(traffic, &context.clock).await, Arc::clone(&context.store));
    let bytes = PeerCopySource { peers, store, address: source, blob_id, request: request.clone() }.stream(pace);
    let new = NewCopy { blob_id, copy_id: request.copy_id, length: Some(request.size), replaces };
    let limits =
        IntakeLimits { max_bytes: request.size, sha256: Some(request.sha256), stall_timeout: COPY_STALL_TIMEOUT };
    let stored = receive_copy(Arc::clone(&context.store), new, limits, call.meter(bytes)).await.map_err(copy_failed)?;
    receipt_response(&context, &granted, &stored)
}

/// The state of this server's existing copy of the blob to fetch.
enum LocalCopyStatus {
    Absent,
    /// The copy is scheduled for deletion, or damaged.
    Replaceable(CopyId),
    AlreadyStored(DurableCopy),
}

/// Lets a retry succeed without fetching the data again. A different copy is verified: if it is intact the request
/// conflicts, because a server holds one copy per blob; if it is damaged, the new copy repairs it.
async fn local_copy_status(
    context: &BlobApiContext,
    blob_id: BlobId,
    request: &CopyBlobRequest,
) -> Result<LocalCopyStatus, BlobApiError> {
    let store = Arc::clone(&context.store);
    match blocking(move || store.confirm(blob_id)).await? {
        Ok(record)
            if (record.copy_id, record.size, record.sha256) == (request.copy_id, request.size, request.sha256) =>
        {
            Ok(LocalCopyStatus::AlreadyStored(DurableCopy::new(record, true)))
        }
        Ok(record) if request.replaces.contains(&record.copy_id) => Ok(LocalCopyStatus::Replaceable(record.copy_id)),
        Ok(record) => match check(&context.store, blob_id, Some(record.copy_id), None).await {
            Ok(_) => Err(BlobStoreError::Conflict(record.copy_id).into()),
            Err(IntakeError::Store(BlobStoreError::Damaged { .. })) => Ok(LocalCopyStatus::Replaceable(record.copy_id)),
            Err(IntakeError::Store(BlobStoreError::Missing)) => Ok(LocalCopyStatus::Absent),
            Err(error) => Err(error.into()),
        },
        // The new copy replaces a damaged one.
        Err(BlobStoreError::Missing | BlobStoreError::Damaged { .. }) => Ok(LocalCopyStatus::Absent),
        Err(error) => Err(error.into()),
    }
}

/// Looks up the source in the directory's latest server list. An address in the request would let any holder of a
/// capability direct this server anywhere. `None` stands for this server.
fn source(context: &BlobApiContext, request: &CopyBlobRequest) -> Result<Option<ServerAddress>, BlobApiError> {
    let view = context.view.borrow();
    let source_id = request.source_server_id;
    if view.bound.is_some_and(|(_, own)| own == source_id) {
        if !request.replaces.is_empty() {
            return Ok(None);
        }
        return Err(BlobApiError::new(
            Code::InvalidRequest,
            "The source and the target are the same file server: choose another source.",
        ));
    }
    let entry = view.servers.get(&source_id).ok_or_else(|| {
        let detail =
            format!("File server {source_id} is not known to this server yet: try again after the next heartbeat.");
        BlobApiError::new(Code::NoReplicaAvailable, detail)
    })?;
    Ok(Some(ServerAddress { server_id: entry.server_id, epoch: entry.epoch, uuid: entry.uuid, url: entry.url.clone() }))
}

/// Maps the source's errors so that the caller can tell which of the two servers is at fault.
fn copy_failed(error: IntakeError) -> BlobApiError {
    let code = match &error {
        IntakeError::Broken(cause) => match cause.downcast_ref() {
            Some(BlobError::Missing { .. }) => Code::NotFound,
            Some(BlobError::Corrupt { .. }) => Code::DataCorrupt,
            _ => Code::NoReplicaAvailable,
        },
        IntakeError::Stalled(_) => Code::NoReplicaAvailable,
        IntakeError::TooLarge(_)
        | IntakeError::WrongLength { .. }
        | IntakeError::WrongDigest { .. }
        | IntakeError::WrongCrc { .. } => Code::ChecksumMismatch,
        IntakeError::Store(_) | IntakeError::Interrupted(_) => return error.into(),
    };
    BlobApiError::new(code, format!("Cannot read the copy from the source: {error}"))
}

/// The state of a transfer from the source.
struct PeerCopyStream {
    source: PeerCopySource,
    body: Option<BlobBody>,
    offset: u64,
    /// Consecutive failures without progress.
    failures: u32,
    pace: Option<ByteThrottle>,
}

impl PeerCopyStream {
    async fn next(&mut self) -> Result<Option<Bytes>, BlobError> {
        let Some(address) = &self.source.address else {
            if self.offset >= self.source.request.size {
                return Ok(None);
            }
            let server_id = self.source.request.source_server_id;
            return self.next_from_own_copy().await.map(Some).ok_or(BlobError::Missing { server_id });
        };
        let body = match &mut self.body {
            Some(body) => body,
            // All data has arrived, but the connection did not end cleanly.
            None if self.offset > 0 && self.offset >= self.source.request.size => return Ok(None),
            None => self.body.insert(self.source.open(address, self.offset).await?),
        };
        let Some(bytes) = body.next().await.transpose()? else { return Ok(None) };
        Ok(Some(self.advance(bytes).await))
    }

    /// The rest of the current chunk from this server's own copy, if it has one and the chunk is sound.
    async fn next_from_own_copy(&mut self) -> Option<Bytes> {
        let PeerCopySource { ref store, blob_id, ref request, .. } = self.source;
        let (store, sha256, offset) = (Arc::clone(store), request.sha256, self.offset);
        let bytes = blocking(move || store.read_chunk(blob_id, sha256, offset)).await.ok()?.ok()?;
        Some(self.advance(bytes).await)
    }

    async fn advance(&mut self, bytes: Bytes) -> Bytes {
        self.offset += bytes.len() as u64;
        self.failures = 0;
        if let Some(pace) = &mut self.pace {
            pace.spend(bytes.len() as u64).await;
        }
        bytes
    }
}

/// The blob to fetch and the server that holds it.
struct PeerCopySource {
    peers: HttpBlobs,
    /// This server's store.
    store: Arc<BlobStore>,
    /// `None` if this server is the source.
    address: Option<ServerAddress>,
    blob_id: BlobId,
    request: CopyBlobRequest,
}

impl PeerCopySource {
    /// Streams the data, resuming after a broken connection. If a damaged chunk caused the break, the source reports
    /// that on the next request, which starts at that chunk.
    fn stream(self, pace: Option<ByteThrottle>) -> impl Stream<Item = Result<Bytes, BlobError>> + Send {
        let state = PeerCopyStream { source: self, body: None, offset: 0, failures: 0, pace };
        stream::unfold(Some(state), |state| async move {
            let mut state = state?;
            loop {
                let error = match state.next().await {
                    Ok(None) => return None,
                    Ok(Some(bytes)) => return Some((Ok(bytes), Some(state))),
                    Err(error) => error,
                };
                state.failures += 1;
                state.body = None;
                if matches!(error, BlobError::Corrupt { .. })
                    && let Some(bytes) = state.next_from_own_copy().await
                {
                    FileServerRarePath::ChunkFromOwnCopy.reached();
                    return Some((Ok(bytes), Some(state)));
                }
                if state.failures > MAX_RETRIES || !matches!(error, BlobError::Unreachable { .. }) {
                    return Some((Err(error), None));
                }
            }
        })
    }

    async fn open(&self, address: &ServerAddress, offset: u64) -> Result<BlobBody, BlobError> {
        // The first request has no range, so that a size mismatch is detected.
        let range = (offset > 0).then_some(offset..self.request.size);
        Ok(self.peers.get_with(address, self.blob_id, range, &self.request.source_capability).await?.body)
    }
}
