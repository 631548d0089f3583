//! Handlers for batches of small writes, small reads and deletions.

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use axum::Json;
use axum::body::{Body, BodyDataStream};
use axum::extract::State;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep, timeout};

use super::authorize::{BlobApiCaller, authorize};
use super::blobs::discard;
use super::error::BlobApiError;
use super::parallel_read::read_all;
use super::position::permit_deletion;
use super::{BlobApiContext, read_body};
use crate::store::{BlobStore, CopyRecord, DurableCopy};
use crate::transfer::{blocking, blocking_inline};
use ringmaster_platform::task;
use ringmaster_protocol::batch::{
    self, BatchDeleteResponse, BatchReadRange, BatchReadResponse, BatchWriteResponse, BatchedCopy, MAX_BYTES,
};
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;
use ringmaster_types::Sha256;

/// A slower read is omitted from the response, so that it does not delay the rest of the batch. The caller retries it
/// individually, with the full timeout. A spinning disk needs a tenth of this time.
const USER_READ_TIMEOUT: Duration = Duration::from_millis(200);
/// Unpacked copies of one call that are written concurrently. Each takes a thread from a pool that reads need too.
const MAX_CONCURRENT_STORES: usize = 32;
/// Large copies of one call that are deleted concurrently. Each needs its own syncs.
const MAX_CONCURRENT_DELETES: usize = 16;
/// No further item of a batch is started after this time, because the caller waits only ten seconds.
const BATCH_TIME_LIMIT: Duration = Duration::from_secs(4);

pub(super) async fn put(
    State(context): State<Arc<BlobApiContext>>,
    caller: BlobApiCaller,
    body: Body,
) -> Result<Json<BatchWriteResponse>, BlobApiError> {
    let mut body = body.into_data_stream();
    let result = store_all(&context, &caller, &mut body).await;
    result.map(Json).map_err(|failure| refuse(failure, body))
}

async fn store_all(
    context: &BlobApiContext,
    caller: &BlobApiCaller,
    body: &mut BodyDataStream,
) -> Result<BatchWriteResponse, BlobApiError> {
    let granted = authorize(context, caller, CapabilityMethod::PutBatch, None).await?;
    let epoch = granted.epoch()?;
    let copies = batch::read(read_body(body, MAX_BYTES, context.stall_timeout).await?).ok_or_else(invalid_batch)?;
    context.metrics.count_batch(copies.len());
    let call = context.admit(caller).await;
    call.count(copies.iter().map(|copy| copy.bytes.len()).sum());
    let (store, all_copies) = (Arc::clone(&context.store), copies.clone());
    let packed = blocking_inline(move || store.store_packed(&all_copies)).await?;
    let outcomes = packed.into_iter().zip(copies).map(async |(packed, copy)| match packed {
        Some(outcome) => outcome.map_err(BlobApiError::from),
        None => store_unpacked(context, copy).await,
    });
    let outcomes: Vec<_> = stream::iter(outcomes).buffered(MAX_CONCURRENT_STORES).collect().await;
    let outcomes = outcomes.into_iter().zip(caller.request_ids());
    let copies = outcomes.map(|(outcome, request_id)| {
        let DurableCopy { record, existed } = outcome.map_err(|failure| failure.into_batch_failure(request_id))?;
        if !existed {
            context.metrics.stored.inc();
            context.metrics.stored_bytes.inc_by(record.size);
        }
        Ok(batch::BatchCopyReceipt { copy_id: record.copy_id, size: record.size, sha256: record.sha256 })
    });
    let copies = copies.collect();
    Ok(BatchWriteResponse { cluster_id: granted.cluster_id, server_id: granted.server_id, epoch, copies })
}

async fn store_unpacked(context: &BlobApiContext, copy: BatchedCopy) -> Result<DurableCopy, BlobApiError> {
    let store = Arc::clone(&context.store);
    Ok(blocking(move || store.store_unpacked(&copy)).await??)
}

pub(super) async fn read(
    State(context): State<Arc<BlobApiContext>>,
    caller: BlobApiCaller,
    body: Body,
) -> Result<Bytes, BlobApiError> {
    let mut body = body.into_data_stream();
    let result = read_batch(&context, &caller, &mut body).await;
    result.map_err(|failure| refuse(failure, body))
}

async fn read_batch(
    context: &BlobApiContext,
    caller: &BlobApiCaller,
    body: &mut BodyDataStream,
) -> Result<Bytes, BlobApiError> {
    let granted = authorize(context, caller, CapabilityMethod::GetBatch, None).await?;
    let parts =
        batch::read_parts(&read_body(body, MAX_BYTES, context.stall_timeout).await?).ok_or_else(invalid_batch)?;
    let call = context.admit(caller).await;
    let outcomes = read_parts(&context.store, parts, caller.is_for_user()).await;
    let (mut found, mut digests) = (Vec::with_capacity(outcomes.len()), Vec::with_capacity(outcomes.len()));
    let parts = outcomes.into_iter().zip(caller.request_ids()).map(|(outcome, request_id)| {
        let Some((sha256, bytes)) = outcome.transpose().map_err(|failure| failure.into_batch_failure(request_id))?
        else {
            return Ok(None);
        };
        let length = bytes.len() as u64;
        context.metrics.served_bytes.inc_by(length);
        found.push(bytes);
        digests.push(sha256);
        Ok(Some(length))
    });
    let head = BatchReadResponse {
        cluster_id: granted.cluster_id,
        server_id: granted.server_id,
        parts: parts.collect(),
        digests,
    };
    call.count(found.iter().map(Bytes::len).sum());
    batch::write_response(&head, &found).map_err(|error| BlobApiError::new(Code::Internal, error.to_string()))
}

pub(super) async fn delete(
    State(context): State<Arc<BlobApiContext>>,
    caller: BlobApiCaller,
    body: Body,
) -> Result<Json<BatchDeleteResponse>, BlobApiError> {
    let mut body = body.into_data_stream();
    let result = delete_all(&context, &caller, &mut body).await;
    result.map(Json).map_err(|failure| refuse(failure, body))
}

async fn delete_all(
    context: &BlobApiContext,
    caller: &BlobApiCaller,
    body: &mut BodyDataStream,
) -> Result<BatchDeleteResponse, BlobApiError> {
    let granted = authorize(context, caller, CapabilityMethod::DeleteBatch, None).await?;
    permit_deletion(context, caller).await?;
    let copies =
        batch::read_deletions(&read_body(body, MAX_BYTES, context.stall_timeout).await?).ok_or_else(invalid_batch)?;
    let (store, all_copies, started) = (Arc::clone(&context.store), copies.clone(), Instant::now());
    let packed = blocking(move || store.delete_packed(&all_copies)).await?;
    let outcomes = packed.into_iter().zip(copies).map(async |(packed, (blob_id, copy_id))| match packed {
        Some(outcome) => outcome.map_err(BlobApiError::from),
        None if started.elapsed() > BATCH_TIME_LIMIT => {
            Err(BlobApiError::new(Code::TooManyRequests, "The disk is busy with earlier requests: try again."))
        }
        None => {
            let store = Arc::clone(&context.store);
            Ok(blocking(move || store.delete(blob_id, copy_id)).await??)
        }
    });
    let outcomes: Vec<_> = stream::iter(outcomes).buffered(MAX_CONCURRENT_DELETES).collect().await;
    let copies = outcomes.into_iter().zip(caller.request_ids()).map(|(outcome, request_id)| {
        let existed = outcome.map_err(|failure| failure.into_batch_failure(request_id))?;
        context.metrics.deleted.inc_by(u64::from(existed));
        Ok(())
    });
    let copies = copies.collect();
    Ok(BatchDeleteResponse { cluster_id: granted.cluster_id, server_id: granted.server_id, copies })
}

/// Drains the body and closes the connection, because unread data would block the next call.
fn refuse(failure: BlobApiError, body: BodyDataStream) -> BlobApiError {
    task::spawn(discard(body));
    failure.closing()
}

/// Returns one result per range; `None` for a read that timed out.
async fn read_parts(
    store: &Arc<BlobStore>,
    parts: Vec<BatchReadRange>,
    for_user: bool,
) -> Vec<Option<Result<(Sha256, Bytes), BlobApiError>>> {
    let (prefetched, time_limit) = if for_user {
        let cached = store.read_cached(&parts);
        if cached.len() == parts.len() {
            return cached.into_iter().map(Ok).map(Some).collect();
        }
        (cached.into_iter().enumerate().collect(), USER_READ_TIMEOUT)
    } else {
        (read_neighbours(store, &parts).await, BATCH_TIME_LIMIT)
    };
    let (store, count) = (Arc::clone(store), parts.len());
    let read = move |index| prefetched.get(&index).cloned().map_or_else(|| read_part(&store, parts[index]), Ok);
    read_all(count, sleep(time_limit), read).await
}

/// Reads ranges in disk order until the time limit. Not used for user reads, because a hung sector blocks all later
/// ranges.
async fn read_neighbours(store: &Arc<BlobStore>, parts: &[BatchReadRange]) -> BTreeMap<usize, (Sha256, Bytes)> {
    let (store, parts, (sender, receiver)) = (Arc::clone(store), parts.to_vec(), mpsc::sync_channel(parts.len()));
    let reading = blocking(move || {
        store.read_neighbours(&parts, |index, sha256, bytes| sender.send((index, (sha256, bytes))).is_ok())
    });
    drop(timeout(BATCH_TIME_LIMIT / 2, reading).await);
    receiver.try_iter().collect()
}

/// Returns the copy's digest and the verified data of the range.
fn read_part(store: &Arc<BlobStore>, part: BatchReadRange) -> Result<(Sha256, Bytes), BlobApiError> {
    let reader = store.read(part.blob_id)?;
    let CopyRecord { size, sha256, .. } = reader.record();
    if part.end > size {
        return Err(BlobApiError::new(Code::RangeNotSatisfiable, format!("The blob has {size} bytes.")));
    }
    Ok((sha256, reader.select(&(part.start..part.end)).read_to_end()?))
}

fn invalid_batch() -> BlobApiError {
    BlobApiError::new(
        Code::InvalidRequest,
        "The request body is not a valid batch: see src/protocol/batch.rs for the format.",
    )
}
