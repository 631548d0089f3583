//! One target of an upload: a small buffer, and a task that streams it to a file server.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinError;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use crate::hooks::tuned_count;
use ringmaster_client::blobs::{BlobClient, BlobError, PutCopy, ServerAddress, StoredCopy};
use ringmaster_domain::{BlobId, CopyId, ServerId};
use ringmaster_platform::task;
use ringmaster_protocol::batch::BatchedCopy;
use ringmaster_protocol::blob::BlobDigests;

/// Pieces per lane, 1 MiB at [`PIECE_BYTES`](crate::transfer::digest::PIECE_BYTES) each. That absorbs a short disk
/// stall at full speed, and still allows hundreds of concurrent uploads.
const BUFFER_PIECES: usize = 8;
/// How long an abandoned call with a complete body may run, so that the copy it stores can be deleted. After that, the
/// server's inventory finds the copy.
const ABANDONED_CALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a call that can no longer succeed may run, so that the server sees the abort and can report an error.
const FAILED_CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The timeout for deleting an abandoned copy.
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a lane did not take a piece.
#[derive(Debug)]
pub(super) enum LaneSendError {
    /// The buffer stayed full until the timeout.
    Stalled,
    /// The call to the server has ended.
    Failed(BlobError),
}

type LaneResult = Result<StoredCopy, BlobError>;

type LaneFuture = BoxFuture<'static, Result<LaneResult, JoinError>>;

enum LaneCallState {
    /// A small body, which is not sent before it has passed its checks.
    Unsent(LaneFuture),
    /// Dropping the future aborts the call.
    Running(LaneFuture),
    /// A copy may exist, and the lane is still responsible for deleting it.
    Stored,
    /// No cleanup is needed.
    Finished,
}

pub(super) struct UploadLane {
    pub(super) to: ServerAddress,
    pub(super) copy_id: CopyId,
    blobs: Arc<dyn BlobClient>,
    blob_id: BlobId,
    /// `None` once the body is complete.
    input: Option<LaneInput>,
    call: LaneCallState,
}

/// Dropping it ends the body without digests, which aborts the call.
struct LaneInput {
    pieces: mpsc::Sender<Bytes>,
    digests: oneshot::Sender<BlobDigests>,
}

impl UploadLane {
    pub(super) fn open(blobs: &Arc<dyn BlobClient>, to: ServerAddress, copy: PutCopy) -> Self {
        let (pieces, mut receiver) = mpsc::channel(tuned_count("pieces in a lane", BUFFER_PIECES, 1..=8));
        let (blob_id, copy_id) = (copy.blob_id, copy.copy_id);
        let body = stream::poll_fn(move |cx| receiver.poll_recv(cx)).map(Ok).boxed();
        let (digests, awaited) = oneshot::channel();
        let put = blobs.put_hashed(&to, copy, body, awaited.map(Result::ok).boxed());
        let call = LaneCallState::Running(AbortOnDropHandle::new(task::spawn(put)).boxed());
        Self { to, copy_id, blobs: Arc::clone(blobs), blob_id, input: Some(LaneInput { pieces, digests }), call }
    }

    /// A lane for a small, complete body. It needs no task: the body is sent when the receipt is awaited.
    pub(super) fn batched(blobs: &Arc<dyn BlobClient>, to: ServerAddress, copy: BatchedCopy) -> Self {
        let (blob_id, copy_id) = (copy.blob_id, copy.copy_id);
        let call = LaneCallState::Unsent(blobs.put_small(&to, copy).map(Ok).boxed());
        Self { to, copy_id, blobs: Arc::clone(blobs), blob_id, input: None, call }
    }

    /// Whether the piece could be taken at once.
    pub(super) fn try_send(&self, piece: &Bytes) -> bool {
        self.input.as_ref().is_some_and(|input| input.pieces.try_send(piece.clone()).is_ok())
    }

    /// Ends the body, which allows the server to store it.
    pub(super) fn finish(&mut self, digests: BlobDigests) {
        self.call = match std::mem::replace(&mut self.call, LaneCallState::Finished) {
            LaneCallState::Unsent(call) => LaneCallState::Running(call),
            call => call,
        };
        if let Some(input) = self.input.take() {
            // Sending fails if the call has already ended. `receipt` then reports the call's error.
            let _ = input.digests.send(digests);
        }
    }

    /// Waits up to `max_wait` for buffer space for the piece.
    pub(super) async fn send(&mut self, piece: Bytes, max_wait: Duration) -> Result<(), LaneSendError> {
        if let Some(input) = &self.input
            && timeout(max_wait, input.pieces.send(piece)).await.map_err(|_| LaneSendError::Stalled)?.is_ok()
        {
            return Ok(());
        }
        // The receiver was dropped, so the call has finished or is about to.
        let error = match self.receipt(FAILED_CALL_TIMEOUT).await {
            Err(error) => error,
            Ok(_) => self.unreachable("it sent a receipt before the end of the body"),
        };
        Err(LaneSendError::Failed(error))
    }

    /// Waits up to `max_wait` for the file server's response.
    pub(super) async fn receipt(&mut self, max_wait: Duration) -> LaneResult {
        let LaneCallState::Running(call) = &mut self.call else {
            return Err(self.unreachable("it has already responded"));
        };
        match timeout(max_wait, call).await {
            Ok(Ok(result)) => {
                self.call = match &result {
                    Err(error) if !self.may_be_stored(error) => LaneCallState::Finished,
                    _ => LaneCallState::Stored,
                };
                result
            }
            Ok(Err(_)) => {
                self.call = LaneCallState::Finished;
                Err(self.unreachable("the call was interrupted"))
            }
            Err(_) => Err(self.unreachable(&format!("it sent no receipt within {} s", max_wait.as_secs()))),
        }
    }

    /// If the connection fails after the last piece, the copy may or may not be stored.
    fn may_be_stored(&self, error: &BlobError) -> bool {
        self.input.is_none() && matches!(error, BlobError::Unreachable { .. })
    }

    fn unreachable(&self, cause: &str) -> BlobError {
        unreachable_server(self.to.server_id, cause)
    }

    /// Takes the copy over from the lane, which would delete it otherwise.
    pub(super) fn keep(mut self) -> ServerAddress {
        self.call = LaneCallState::Finished;
        self.to.clone()
    }
}

impl Drop for UploadLane {
    /// Aborts the call, and deletes any stored copy in the background.
    fn drop(&mut self) {
        let is_body_complete = self.input.take().is_none();
        let call = std::mem::replace(&mut self.call, LaneCallState::Finished);
        if matches!(call, LaneCallState::Finished | LaneCallState::Unsent(_))
            || tokio::runtime::Handle::try_current().is_err()
        {
            return;
        }
        let (blobs, to, blob_id, copy_id) = (Arc::clone(&self.blobs), self.to.clone(), self.blob_id, self.copy_id);
        task::spawn(async move {
            if let LaneCallState::Running(call) = call
                && !await_abandoned_call(call, is_body_complete).await
            {
                return;
            }
            // Log nothing here: `UploadLanes` logs a failed lane, and the caller logs a failed upload.
            let _ = timeout(DELETE_TIMEOUT, blobs.delete(&to, blob_id, copy_id)).await;
        });
    }
}

pub(super) fn unreachable_server(server_id: ServerId, cause: &str) -> BlobError {
    BlobError::Unreachable { server_id, cause: cause.to_owned() }
}

/// Waits for an abandoned call to end. Returns whether a copy may have been stored.
async fn await_abandoned_call(call: LaneFuture, is_body_complete: bool) -> bool {
    match timeout(if is_body_complete { ABANDONED_CALL_TIMEOUT } else { FAILED_CALL_TIMEOUT }, call).await {
        Ok(Ok(Ok(_))) => true,
        Ok(Ok(Err(BlobError::Unreachable { .. })) | Err(_)) | Err(_) => is_body_complete,
        Ok(Ok(Err(_))) => false,
    }
}
