//! The calls that put, read and delete blobs.

use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Json;
use axum::body::{Body, BodyDataStream, HttpBody};
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::response::Builder;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};

use super::BlobApiContext;
use super::authorize::{AuthorizedBlobCall, BlobApiCaller, authorize};
use super::error::BlobApiError;
use super::position::permit_deletion;
use super::range::{RequestedBlobRange, UnsatisfiableBlobRange};
use crate::intake::{IntakeLimits, receive_hashed_copy};
use crate::inventory::item;
use crate::store::{CopyRecord, DurableCopy, NewCopy};
use crate::transfer::{IntakeError, PrimedCopyRead, blocking, open};
use ringmaster_platform::task;
use ringmaster_protocol::blob::{
    BlobDigests, BlobReceipt, CopyIdQuery, InventoryPage, InventoryQuery, MAX_INVENTORY_ITEMS, headers,
};
use ringmaster_protocol::capability::CapabilityMethod;
use ringmaster_protocol::problem::Code;
use ringmaster_types::BlobId;

/// How long the rest of a refused body is drained. Closing a connection with unread data would lose the error response.
/// The sender stops as soon as it receives the response.
const DISCARD_TIME: Duration = Duration::from_secs(10);

type Ctx = State<Arc<BlobApiContext>>;

pub(super) async fn put(
    State(context): Ctx,
    Path(blob_id): Path<String>,
    query: Result<Query<CopyIdQuery>, QueryRejection>,
    caller: BlobApiCaller,
    mut body: Body,
) -> Result<Response, BlobApiError> {
    let stored = async {
        let blob_id = parse_blob_id(&blob_id)?;
        let granted = authorize(&context, &caller, CapabilityMethod::Put, Some(blob_id)).await?;
        let Query(CopyIdQuery { copy_id }) = query.map_err(invalid_query)?;
        let length = declared_length(&caller.headers)?.or(body.size_hint().exact());
        let new = NewCopy { blob_id, copy_id, length, replaces: None };
        let limits = IntakeLimits { max_bytes: granted.max_bytes, sha256: None, stall_timeout: context.stall_timeout };
        let digests = OnceLock::new();
        let data = context.admit(&caller).await.meter(data_of(&mut body, &digests));
        let digests = announces_digests(&caller.headers).then_some(&digests);
        let stored = receive_hashed_copy(Arc::clone(&context.store), new, limits, data, digests).await;
        if let Err(error @ IntakeError::WrongCrc { .. }) = &stored {
            tracing::warn!(%blob_id, %error, "an upload was damaged on its way: check the memory of both machines");
        }
        let stored = stored?;
        receipt_response(&context, &granted, &stored)
    };
    match stored.await {
        Ok(response) => Ok(response),
        Err(failure) => {
            // Drain while responding. Otherwise the sender would learn too late that it must use another server, or
            // never if the connection breaks first.
            task::spawn(discard(body.into_data_stream()));
            Err(failure.closing())
        }
    }
}

fn declared_length(fields: &HeaderMap) -> Result<Option<u64>, BlobApiError> {
    let Some(value) = fields.get(headers::LENGTH) else { return Ok(None) };
    value.to_str().ok().and_then(|text| text.parse().ok()).map(Some).ok_or_else(|| {
        BlobApiError::new(
            Code::InvalidRequest,
            format!("The {} header is invalid: send a number of bytes.", headers::LENGTH),
        )
    })
}

fn announces_digests(fields: &HeaderMap) -> bool {
    let lists = fields.get_all(header::TRAILER).into_iter().filter_map(|list| list.to_str().ok());
    lists.flat_map(|list| list.split(',')).any(|name| name.trim().eq_ignore_ascii_case(headers::CRC))
}

/// The data of a body. Its trailers set `digests`.
fn data_of(body: &mut Body, digests: &OnceLock<BlobDigests>) -> impl Stream<Item = Result<Bytes, axum::Error>> + Send {
    stream::poll_fn(move |context| {
        Pin::new(&mut *body).poll_frame(context).map_ok(|frame| {
            if let Some(trailers) = frame.trailers_ref()
                && let Some(sent) = BlobDigests::from_trailers(|name| trailers.get(name)?.to_str().ok())
            {
                _ = digests.set(sent);
            }
            frame.into_data().unwrap_or_default()
        })
    })
}

/// The receipt of a stored copy.
pub(super) fn receipt_response(
    context: &BlobApiContext,
    granted: &AuthorizedBlobCall,
    stored: &DurableCopy,
) -> Result<Response, BlobApiError> {
    let receipt = receipt(granted, &stored.record)?;
    let status = if stored.existed { StatusCode::OK } else { StatusCode::CREATED };
    if !stored.existed {
        context.metrics.stored.inc();
        context.metrics.stored_bytes.inc_by(stored.record.size);
    }
    Ok((status, Json(receipt)).into_response())
}

pub(super) fn receipt(granted: &AuthorizedBlobCall, record: &CopyRecord) -> Result<BlobReceipt, BlobApiError> {
    Ok(BlobReceipt {
        cluster_id: granted.cluster_id,
        server_id: granted.server_id,
        epoch: granted.epoch()?,
        copy_id: record.copy_id,
        size: record.size,
        sha256: record.sha256,
    })
}

pub(super) async fn discard(mut body: BodyDataStream) {
    let reading = async { while let Some(Ok(_)) = body.next().await {} };
    // After a timeout the sender may see a broken connection instead of the refusal.
    let _ = tokio::time::timeout(DISCARD_TIME, reading).await;
}

pub(super) async fn read(
    State(context): Ctx,
    Path(blob_id): Path<String>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    let blob_id = parse_blob_id(&blob_id)?;
    let granted = authorize(&context, &caller, CapabilityMethod::Get, Some(blob_id)).await?;
    let call = context.admit(&caller).await;
    let requested = RequestedBlobRange::parse(&caller.headers);
    let is_full_read = requested == RequestedBlobRange::FULL;
    let opened =
        open(Arc::clone(&context.store), blob_id, !caller.is_for_user(), move |size| requested.within(size)).await?;
    let opened = match opened {
        Ok(opened) => opened,
        Err(UnsatisfiableBlobRange { size }) => {
            let failure = BlobApiError::new(Code::RangeNotSatisfiable, format!("The blob has {size} bytes."));
            return Ok(([(header::CONTENT_RANGE, format!("bytes */{size}"))], failure).into_response());
        }
    };
    let PrimedCopyRead { range, record, .. } = &opened;
    let mut response = response_headers(&granted, record).header(header::CONTENT_LENGTH, range.end - range.start);
    if is_full_read {
        response = response.status(StatusCode::OK);
    } else {
        let part = format!("bytes {}-{}/{}", range.start, range.end - 1, record.size);
        response = response.status(StatusCode::PARTIAL_CONTENT).header(header::CONTENT_RANGE, part);
    }
    let served = context.metrics.served_bytes.clone();
    let bytes = call.meter(opened.into_stream()).inspect(move |chunk| match chunk {
        Ok(chunk) => {
            served.inc_by(chunk.len() as u64);
        }
        // The client only sees an aborted connection, so log the cause here.
        Err(error) => tracing::error!(%blob_id, %error, "a read was interrupted"),
    });
    response.body(Body::from_stream(bytes)).map_err(internal)
}

pub(super) async fn head(
    State(context): Ctx,
    Path(blob_id): Path<String>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    let blob_id = parse_blob_id(&blob_id)?;
    let granted = authorize(&context, &caller, CapabilityMethod::Head, Some(blob_id)).await?;
    // The response confirms the copy for the current epoch, so fail if this server has no epoch yet.
    granted.epoch()?;
    let store = Arc::clone(&context.store);
    let record = blocking(move || store.confirm(blob_id)).await??;
    let response = response_headers(&granted, &record).header(header::CONTENT_LENGTH, record.size);
    response.body(Body::empty()).map_err(internal)
}

/// The headers that identify this server and the copy.
fn response_headers(granted: &AuthorizedBlobCall, record: &CopyRecord) -> Builder {
    let mut response = Response::builder()
        .header(header::CONTENT_TYPE, "application/octet-stream")
        .header(header::ACCEPT_RANGES, "bytes")
        .header(headers::CLUSTER_ID, granted.cluster_id.to_string())
        .header(headers::SERVER_ID, granted.server_id.0)
        .header(headers::COPY_ID, record.copy_id.to_string())
        .header(headers::SHA256, record.sha256.to_string());
    if let Some(epoch) = granted.known_epoch() {
        response = response.header(headers::EPOCH, epoch.0);
    }
    response
}

pub(super) async fn delete(
    State(context): Ctx,
    Path(blob_id): Path<String>,
    query: Result<Query<CopyIdQuery>, QueryRejection>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    let blob_id = parse_blob_id(&blob_id)?;
    authorize(&context, &caller, CapabilityMethod::Delete, Some(blob_id)).await?;
    // The log position, which detects a directory whose index was rolled back, is optional here. Directory nodes delete
    // through the batch call, and a caller that names a single copy need not have taken it from an index.
    if caller.headers.contains_key(ringmaster_protocol::safe_mode::LOG_POSITION) {
        permit_deletion(&context, &caller).await?;
    }
    let Query(CopyIdQuery { copy_id }) = query.map_err(invalid_query)?;
    let store = Arc::clone(&context.store);
    if blocking(move || store.delete(blob_id, copy_id)).await?? {
        context.metrics.deleted.inc();
    }
    Ok(StatusCode::NO_CONTENT.into_response())
}

pub(super) async fn inventory(
    State(context): Ctx,
    query: Result<Query<InventoryQuery>, QueryRejection>,
    caller: BlobApiCaller,
) -> Result<Response, BlobApiError> {
    let granted = authorize(&context, &caller, CapabilityMethod::Inventory, None).await?;
    let Query(InventoryQuery { after, limit }) = query.map_err(invalid_query)?;
    let limit = limit.unwrap_or(MAX_INVENTORY_ITEMS).clamp(1, MAX_INVENTORY_ITEMS);
    let store = Arc::clone(&context.store);
    let (listed, more) = blocking(move || store.list(after, limit)).await??;
    let next = listed.last().map(|last| last.blob_id).filter(|_| more);
    let page = InventoryPage {
        cluster_id: granted.cluster_id,
        server_id: granted.server_id,
        epoch: granted.epoch()?,
        items: listed.into_iter().map(item).collect(),
        next,
    };
    Ok(Json(page).into_response())
}

pub(super) fn parse_blob_id(text: &str) -> Result<BlobId, BlobApiError> {
    BlobId::parse(text).ok_or_else(|| {
        BlobApiError::new(Code::InvalidRequest, "The blob id is invalid: use 32 lower-case hexadecimal digits.")
    })
}

pub(super) fn invalid_query(rejection: QueryRejection) -> BlobApiError {
    BlobApiError::new(Code::InvalidRequest, format!("Correct the query string: {}.", rejection.body_text()))
}

fn internal(error: axum::http::Error) -> BlobApiError {
    IntakeError::Interrupted(error.to_string()).into()
}
