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

use super::authorize::{Caller, authorize};
use super::blobs::discard;
use super::error::Failure;
use super::parts::read_all;
use super::position::permit_deletion;
use super::{Context, read_whole};
use crate::store::{CopyRecord, Store, Stored};
use crate::transfer::{blocking, blocking_here};
use ringmaster_platform::task;
use ringmaster_protocol::batch::{self, BatchAnswer, BatchDeleted, BatchRead, BatchedCopy, MAX_BYTES, Part};
use ringmaster_protocol::capability::Method;
use ringmaster_protocol::problem::Code;
use ringmaster_types::Sha256;

/// A slower read is omitted from the response, so that it does not delay the rest of the batch. The caller retries it
/// individually, with the full timeout. A spinning disk needs a tenth of this time.
const SLOWEST: Duration = Duration::from_millis(200);
/// Unpacked copies of one call that are written concurrently. Each takes a thread from a pool that reads need too.
const STORED_AT_ONCE: usize = 32;
/// Large copies of one call that are deleted concurrently. Each needs its own syncs.
const DELETED_AT_ONCE: usize = 16;
/// No further item of a batch is started after this time, because the caller waits only ten seconds.
const IN_TIME: Duration = Duration::from_secs(4);

pub(super) async fn put(
    State(context): State<Arc<Context>>,
    caller: Caller,
    body: Body,
) -> Result<Json<BatchAnswer>, Failure> {
    let mut body = body.into_data_stream();
    let answer = store_all(&context, &caller, &mut body).await;
    answer.map(Json).map_err(|failure| refuse(failure, body))
}

async fn store_all(context: &Context, caller: &Caller, body: &mut BodyDataStream) -> Result<BatchAnswer, Failure> {
    let granted = authorize(context, caller, Method::PutBatch, None).await?;
    let epoch = granted.epoch()?;
    let copies = batch::read(read_whole(body, MAX_BYTES, context.pause).await?).ok_or_else(no_batch)?;
    context.metrics.count_batch(copies.len());
    let call = context.admit(caller).await;
    call.count(copies.iter().map(|copy| copy.bytes.len()).sum());
    let (store, together) = (Arc::clone(&context.store), copies.clone());
    let packed = blocking_here(move || store.store_packed(&together)).await?;
    let outcomes = packed.into_iter().zip(copies).map(async |(packed, copy)| match packed {
        Some(outcome) => outcome.map_err(Failure::from),
        None => store_alone(context, copy).await,
    });
    let outcomes: Vec<_> = stream::iter(outcomes).buffered(STORED_AT_ONCE).collect().await;
    let outcomes = outcomes.into_iter().zip(caller.request_ids());
    let copies = outcomes.map(|(outcome, request_id)| {
        let Stored { record, existed } = outcome.map_err(|failure| failure.of_one(request_id))?;
        if !existed {
            context.metrics.stored.inc();
            context.metrics.stored_bytes.inc_by(record.size);
        }
        Ok(batch::Stored { copy_id: record.copy_id, size: record.size, sha256: record.sha256 })
    });
    let copies = copies.collect();
    Ok(BatchAnswer { cluster_id: granted.cluster_id, server_id: granted.server_id, epoch, copies })
}

async fn store_alone(context: &Context, copy: BatchedCopy) -> Result<Stored, Failure> {
    let store = Arc::clone(&context.store);
    Ok(blocking(move || store.store_alone(&copy)).await??)
}

pub(super) async fn read(State(context): State<Arc<Context>>, caller: Caller, body: Body) -> Result<Bytes, Failure> {
    let mut body = body.into_data_stream();
    let answer = find_all(&context, &caller, &mut body).await;
    answer.map_err(|failure| refuse(failure, body))
}

async fn find_all(context: &Context, caller: &Caller, body: &mut BodyDataStream) -> Result<Bytes, Failure> {
    let granted = authorize(context, caller, Method::GetBatch, None).await?;
    let parts = batch::read_parts(&read_whole(body, MAX_BYTES, context.pause).await?).ok_or_else(no_batch)?;
    let call = context.admit(caller).await;
    let outcomes = read_parts(&context.store, parts, caller.is_for_user()).await;
    let (mut found, mut digests) = (Vec::with_capacity(outcomes.len()), Vec::with_capacity(outcomes.len()));
    let parts = outcomes.into_iter().zip(caller.request_ids()).map(|(outcome, request_id)| {
        let Some((sha256, bytes)) = outcome.transpose().map_err(|failure| failure.of_one(request_id))? else {
            return Ok(None);
        };
        let length = bytes.len() as u64;
        context.metrics.served_bytes.inc_by(length);
        found.push(bytes);
        digests.push(sha256);
        Ok(Some(length))
    });
    let head =
        BatchRead { cluster_id: granted.cluster_id, server_id: granted.server_id, parts: parts.collect(), digests };
    call.count(found.iter().map(Bytes::len).sum());
    batch::write_answer(&head, &found).map_err(|error| Failure::new(Code::Internal, error.to_string()))
}

pub(super) async fn delete(
    State(context): State<Arc<Context>>,
    caller: Caller,
    body: Body,
) -> Result<Json<BatchDeleted>, Failure> {
    let mut body = body.into_data_stream();
    let answer = delete_all(&context, &caller, &mut body).await;
    answer.map(Json).map_err(|failure| refuse(failure, body))
}

async fn delete_all(context: &Context, caller: &Caller, body: &mut BodyDataStream) -> Result<BatchDeleted, Failure> {
    let granted = authorize(context, caller, Method::DeleteBatch, None).await?;
    permit_deletion(context, caller).await?;
    let copies = batch::read_deletions(&read_whole(body, MAX_BYTES, context.pause).await?).ok_or_else(no_batch)?;
    let (store, together, begun) = (Arc::clone(&context.store), copies.clone(), Instant::now());
    let packed = blocking(move || store.delete_packed(&together)).await?;
    let outcomes = packed.into_iter().zip(copies).map(async |(packed, (blob_id, copy_id))| match packed {
        Some(outcome) => outcome.map_err(Failure::from),
        None if begun.elapsed() > IN_TIME => {
            Err(Failure::new(Code::TooManyRequests, "The disk is busy with earlier requests: try again."))
        }
        None => {
            let store = Arc::clone(&context.store);
            Ok(blocking(move || store.delete(blob_id, copy_id)).await??)
        }
    });
    let outcomes: Vec<_> = stream::iter(outcomes).buffered(DELETED_AT_ONCE).collect().await;
    let copies = outcomes.into_iter().zip(caller.request_ids()).map(|(outcome, request_id)| {
        let was_there = outcome.map_err(|failure| failure.of_one(request_id))?;
        context.metrics.deleted.inc_by(u64::from(was_there));
        Ok(())
    });
    let copies = copies.collect();
    Ok(BatchDeleted { cluster_id: granted.cluster_id, server_id: granted.server_id, copies })
}

/// Drains the body and closes the connection, because unread data would block the next call.
fn refuse(failure: Failure, body: BodyDataStream) -> Failure {
    task::spawn(discard(body));
    failure.closing()
}

/// Returns one result per range; `None` for a read that timed out.
async fn read_parts(
    store: &Arc<Store>,
    parts: Vec<Part>,
    for_user: bool,
) -> Vec<Option<Result<(Sha256, Bytes), Failure>>> {
    let (known, patience) = if for_user {
        let cached = store.read_cached(&parts);
        if cached.len() == parts.len() {
            return cached.into_iter().map(Ok).map(Some).collect();
        }
        (cached.into_iter().enumerate().collect(), SLOWEST)
    } else {
        (read_neighbours(store, &parts).await, IN_TIME)
    };
    let (store, count) = (Arc::clone(store), parts.len());
    let read = move |at| known.get(&at).cloned().map_or_else(|| read_part(&store, parts[at]), Ok);
    read_all(count, sleep(patience), read).await
}

/// Reads ranges in disk order until the time limit. Not used for user reads, because a hung sector blocks all later
/// ranges.
async fn read_neighbours(store: &Arc<Store>, parts: &[Part]) -> BTreeMap<usize, (Sha256, Bytes)> {
    let (store, parts, (give, given)) = (Arc::clone(store), parts.to_vec(), mpsc::sync_channel(parts.len()));
    let reading =
        blocking(move || store.read_neighbours(&parts, |at, sha256, bytes| give.send((at, (sha256, bytes))).is_ok()));
    drop(timeout(IN_TIME / 2, reading).await);
    given.try_iter().collect()
}

/// Returns the copy's digest and the verified data of the range.
fn read_part(store: &Arc<Store>, part: Part) -> Result<(Sha256, Bytes), Failure> {
    let reader = store.read(part.blob_id)?;
    let CopyRecord { size, sha256, .. } = reader.record();
    if part.end > size {
        return Err(Failure::new(Code::RangeNotSatisfiable, format!("The blob has {size} bytes.")));
    }
    Ok((sha256, reader.select(&(part.start..part.end)).all()?))
}

fn no_batch() -> Failure {
    Failure::new(
        Code::InvalidRequest,
        "The request body is not a valid batch: see src/protocol/batch.rs for the format.",
    )
}
