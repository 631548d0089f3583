//! After an upload, recreates missing copies from good ones and deletes unwanted copies.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, timeout, timeout_at};

use super::UploadedBlob;
use ringmaster_client::blobs::{BlobClient, BlobError, ServerAddress, ServerCopyRequest, StoredCopy};
use ringmaster_domain::{BlobId, CopyId};

/// The part of the copy timeout that does not depend on size.
const BASE_TIMEOUT: Duration = Duration::from_secs(10);
/// The timeout grows by one second per this many bytes, the rate at which a slow disk writes and reads back.
const BYTES_PER_SECOND: u64 = 20 * 1024 * 1024;
/// Caps the timeout, because the client is waiting and the file servers' receipts for the existing copies expire. The
/// repair job creates any copy that is still missing.
const MAX_TIMEOUT: Duration = Duration::from_secs(300);
const DELETE_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of recreating missing copies.
#[derive(Debug, Default)]
pub struct ReplacementCopies {
    /// The new copies, in the order of the candidates.
    pub copies: Vec<StoredCopy>,
    /// The errors of failed attempts, each naming the server at fault.
    pub failures: Vec<BlobError>,
}

/// Creates up to `wanted` more copies, server to server, on the first `candidates` that accept them. The caller decides
/// whether fewer are enough, and ensures that no candidate already holds a copy.
pub async fn restore_copies(
    blobs: &Arc<dyn BlobClient>,
    uploaded: &UploadedBlob,
    candidates: Vec<(ServerAddress, CopyId)>,
    wanted: usize,
) -> ReplacementCopies {
    let limit = (BASE_TIMEOUT + Duration::from_secs(uploaded.size / BYTES_PER_SECOND)).min(MAX_TIMEOUT);
    let deadline = Instant::now() + limit;
    let mut candidates = candidates.into_iter();
    let mut sources = uploaded.servers.iter().cycle();
    let mut restored = ReplacementCopies::default();
    // Each round copies concurrently to as many servers as copies are missing.
    while restored.copies.len() < wanted {
        let round: Vec<_> = candidates.by_ref().take(wanted - restored.copies.len()).zip(sources.by_ref()).collect();
        if round.is_empty() || Instant::now() >= deadline {
            break;
        }
        let transfers = round.into_iter().map(async |((to, copy_id), source)| {
            let order = ServerCopyRequest {
                blob_id: uploaded.blob_id,
                copy_id,
                source: source.clone(),
                size: uploaded.size,
                sha256: uploaded.sha256,
                bytes_per_second: None,
                replaces: Vec::new(),
            };
            let (server_id, source_id, blob_id) = (to.server_id, source.server_id, uploaded.blob_id);
            let (error, failure) = match timeout_at(deadline, copy(blobs, &to, order)).await {
                Ok(Ok(copy)) if receipt_matches(uploaded, &to, copy_id, &copy) => return Ok(copy),
                Ok(Ok(copy)) => (format!("its receipt does not match: {copy:?}"), None),
                Ok(Err(error)) => (error.to_string(), Some(error)),
                Err(_) => ("it timed out".to_owned(), None),
            };
            tracing::warn!(%server_id, %source_id, %blob_id, error, "cannot create a missing copy");
            Err(failure)
        });
        for outcome in join_all(transfers).await {
            match outcome {
                Ok(copy) => restored.copies.push(copy),
                Err(failure) => restored.failures.extend(failure),
            }
        }
    }
    restored
}

/// Copies the blob to `to`. If a failed upload stream left a copy there, that copy is replaced and not reused, because
/// the stream's cleanup may still delete it by id.
async fn copy(
    blobs: &Arc<dyn BlobClient>,
    to: &ServerAddress,
    mut order: ServerCopyRequest,
) -> Result<StoredCopy, BlobError> {
    match blobs.copy(to, order.clone()).await {
        Err(refused @ BlobError::Refused { .. }) => match blobs.head(to, order.blob_id).await {
            Ok(existing) => {
                order.replaces.push(existing.copy_id);
                blobs.copy(to, order).await
            }
            Err(_) => Err(refused),
        },
        result => result,
    }
}

fn receipt_matches(uploaded: &UploadedBlob, to: &ServerAddress, copy_id: CopyId, copy: &StoredCopy) -> bool {
    (copy.server_id, copy.epoch, copy.copy_id, copy.size, copy.sha256)
        == (to.server_id, to.epoch, copy_id, uploaded.size, uploaded.sha256)
}

/// Deletes copies that will never be referenced. Best effort; the server's inventory finds any that remain.
///
/// Only for copies that no command named, or whose command was rejected by an applied entry. A commit whose outcome is
/// unknown may yet be applied, and its copies must stay.
pub async fn discard(blobs: &Arc<dyn BlobClient>, blob_id: BlobId, copies: Vec<(ServerAddress, CopyId)>) {
    let deletions = copies.into_iter().map(async |(at, copy_id)| {
        let outcome = timeout(DELETE_TIMEOUT, blobs.delete(&at, blob_id, copy_id)).await;
        if !matches!(outcome, Ok(Ok(()) | Err(BlobError::Missing { .. }))) {
            tracing::debug!(
                server_id = %at.server_id,
                %blob_id,
                "an unneeded copy is left for the inventory to remove"
            );
        }
    });
    join_all(deletions).await;
}
