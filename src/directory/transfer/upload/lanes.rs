//! All targets of an upload. When one fails, the others continue.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;

use super::lane::{LaneSendError, UploadLane, unreachable_server};
use super::{UploadError, UploadedBlob};
use ringmaster_client::blobs::{BlobClient, BlobError, PutCopy, ServerAddress, StoredCopy};
use ringmaster_domain::{BlobId, CopyId, ServerId, Sha256};
use ringmaster_protocol::batch::BatchedCopy;
use ringmaster_protocol::blob::BlobDigests;

/// A target is dropped if it accepts nothing for this long while its buffer is full.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// Extra time for the last target. Dropping it would only fail the upload sooner, and when all targets stall at once
/// the cause is often a shared disk or network that recovers.
const LAST_TARGET_GRACE: Duration = Duration::from_secs(7);
/// A target is dropped if it sends no receipt for this long after the end of the body.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct UploadLanes {
    blob_id: BlobId,
    /// The remaining lanes, in the order of the targets. Never empty between calls.
    open: Vec<UploadLane>,
    lost: Vec<(ServerId, BlobError)>,
}

impl UploadLanes {
    pub(super) fn open(
        blobs: &Arc<dyn BlobClient>,
        targets: Vec<(ServerAddress, CopyId)>,
        blob_id: BlobId,
        length: Option<u64>,
        max_bytes: u64,
    ) -> Result<Self, UploadError> {
        let open = |(to, copy_id)| UploadLane::open(blobs, to, PutCopy { blob_id, copy_id, length, max_bytes });
        Self::of(blob_id, targets.into_iter().map(open).collect())
    }

    /// Lanes for a small body that is complete and has passed its checks.
    pub(super) fn batched(
        blobs: &Arc<dyn BlobClient>,
        targets: Vec<(ServerAddress, CopyId)>,
        blob_id: BlobId,
        bytes: &Bytes,
    ) -> Result<Self, UploadError> {
        let send =
            |(to, copy_id)| UploadLane::batched(blobs, to, BatchedCopy { blob_id, copy_id, bytes: bytes.clone() });
        Self::of(blob_id, targets.into_iter().map(send).collect())
    }

    fn of(blob_id: BlobId, open: Vec<UploadLane>) -> Result<Self, UploadError> {
        let mut lanes = Self { blob_id, open, lost: Vec::new() };
        lanes.check()?;
        Ok(lanes)
    }

    /// Gives every target the next piece. Waits for those whose buffer is full, and drops those that fail.
    pub(super) async fn send(&mut self, piece: Bytes) -> Result<(), UploadError> {
        let blocked: Vec<_> = self.open.iter_mut().filter(|lane| !lane.try_send(&piece)).collect();
        if blocked.is_empty() {
            return Ok(());
        }
        let failed = send_all(blocked, &piece).await;
        self.drop_failed(failed, piece).await
    }

    /// Drops the targets that did not accept the piece. If none accepted it, one stalled target gets more time.
    async fn drop_failed(&mut self, mut failed: Vec<LaneFailure>, piece: Bytes) -> Result<(), UploadError> {
        let stalled = failed.iter().position(|(_, error)| matches!(error, LaneSendError::Stalled));
        let spared = stalled.filter(|_| failed.len() == self.open.len()).map(|at| failed.remove(at).0);
        for (server_id, error) in failed {
            self.drop_target(server_id, error);
        }
        if let (Some(server_id), Some(lane)) = (spared, self.open.first_mut())
            && let Err(error) = lane.send(piece, LAST_TARGET_GRACE).await
        {
            self.drop_target(server_id, error);
        }
        self.check()
    }

    fn drop_target(&mut self, server_id: ServerId, error: LaneSendError) {
        self.open.retain(|lane| lane.to.server_id != server_id);
        let error = match error {
            LaneSendError::Failed(error) => error,
            LaneSendError::Stalled => unreachable_server(server_id, "it accepted no data while its buffer was full"),
        };
        tracing::warn!(%server_id, blob_id = %self.blob_id, %error, "a file server was dropped from an upload");
        self.lost.push((server_id, error));
    }

    fn check(&mut self) -> Result<(), UploadError> {
        if !self.open.is_empty() {
            return Ok(());
        }
        let errors: Vec<_> = std::mem::take(&mut self.lost).into_iter().map(|(_, error)| error).collect();
        let full = !errors.is_empty() && errors.iter().all(|error| matches!(error, BlobError::Full { .. }));
        Err(if full { UploadError::Full } else { UploadError::NoServerLeft(errors) })
    }

    /// Ends the body, waits for the receipts, and compares each with what was sent.
    pub(super) async fn finish(mut self, size: u64, digests: BlobDigests) -> Result<UploadedBlob, UploadError> {
        let sha256 = digests.sha256;
        self.open.iter_mut().for_each(|lane| lane.finish(digests));
        let results = join_all(self.open.iter_mut().map(|lane| lane.receipt(RECEIPT_TIMEOUT))).await;
        let mut copies = Vec::with_capacity(results.len());
        for (at, result) in results.into_iter().enumerate().rev() {
            let lane = &self.open[at];
            match result {
                Ok(copy) if receipt_matches(lane, &copy, size, sha256) => copies.push(copy),
                Ok(copy) => {
                    return Err(UploadError::Disagree(format!(
                        "sent {size} bytes with SHA-256 {sha256} as copy {} to file server {} of epoch {}, got {copy:?}",
                        lane.copy_id, lane.to.server_id, lane.to.epoch
                    )));
                }
                Err(error) => self.drop_target(lane.to.server_id, LaneSendError::Failed(error)),
            }
        }
        self.check()?;
        copies.reverse();
        let (lost, causes) = self.lost.into_iter().map(|(server_id, error)| (server_id, Arc::new(error))).unzip();
        Ok(UploadedBlob {
            blob_id: self.blob_id,
            size,
            sha256,
            copies,
            servers: self.open.into_iter().map(UploadLane::keep).collect(),
            lost,
            causes,
            whole: None,
        })
    }
}

type LaneFailure = (ServerId, LaneSendError);

/// Sends the piece to all `lanes`, and returns the failures.
async fn send_all(lanes: Vec<&mut UploadLane>, piece: &Bytes) -> Vec<LaneFailure> {
    let sends = lanes
        .into_iter()
        .map(async |lane| lane.send(piece.clone(), STALL_TIMEOUT).await.err().map(|error| (lane.to.server_id, error)));
    join_all(sends).await.into_iter().flatten().collect()
}

fn receipt_matches(lane: &UploadLane, copy: &StoredCopy, size: u64, sha256: Sha256) -> bool {
    (copy.server_id, copy.epoch, copy.copy_id, copy.size, copy.sha256)
        == (lane.to.server_id, lane.to.epoch, lane.copy_id, size, sha256)
}
