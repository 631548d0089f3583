//! `/admin/backup/…`: the index at one log position, the blobs that it references, and the hold that suspends their
//! erasure.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::request::{Json, Query};
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{BlobId, HoldId};
use ringmaster_protocol::admin::{BackupBlobQuery, HoldRequest, ReleaseHoldRequest};

pub(crate) async fn hold(caller: Caller, Json(request): Json<HoldRequest>) -> HttpResult<StatusCode> {
    caller.hold(hold_id(&request.hold_id)?, request.ttl_ms, request.renew).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn release(caller: Caller, Json(request): Json<ReleaseHoldRequest>) -> HttpResult<StatusCode> {
    caller.release(hold_id(&request.hold_id)?).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn hold_id(text: &str) -> ApiResult<HoldId> {
    HoldId::parse(text)
        .ok_or_else(|| ApiError::invalid("hold_id must be 32 lower-case hexadecimal digits: generate a random one"))
}

pub(crate) async fn index(caller: Caller) -> HttpResult<Response> {
    Ok(octets(Body::from_stream(caller.backup_index().await?)))
}

pub(crate) async fn blob(caller: Caller, Query(request): Query<BackupBlobQuery>) -> HttpResult<Response> {
    let blob_id = BlobId::parse(&request.blob_id)
        .ok_or_else(|| ApiError::invalid("blob_id must be 32 lower-case hexadecimal digits: take it from the index"))?;
    let remaining = request
        .size
        .checked_sub(request.offset)
        .ok_or_else(|| ApiError::invalid("the offset is beyond the end: omit it to read from the start"))?;
    let bytes = caller.backup_blob(blob_id, request.offset..request.size).await?;
    let mut response = octets(bytes.map_or_else(Body::empty, Body::from_stream));
    response.headers_mut().insert(header::CONTENT_LENGTH, HeaderValue::from(remaining));
    Ok(response)
}

fn octets(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response()
}
