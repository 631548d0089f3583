//! `/admin/lost/…` and `/readable`: data that has no usable copy.

use axum::Json as ResponseBody;
use axum::extract::Request;
use axum::http::StatusCode;

use super::body;
use super::linger::DrainOnDropBody;
use super::request::{Json, KeyedCaller, Query, parse_query};
use super::write_routing::content_length;
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{ContentId, ExtentAt, FileId};
use ringmaster_protocol::lost::{
    ExtentName, LostExtentList, LostFileList, LostQuery, ReadableQuery, ReadableResponse, WriteOffRequest,
    WriteOffResponse,
};

pub(super) async fn files(caller: Caller, Query(query): Query<LostQuery>) -> HttpResult<ResponseBody<LostFileList>> {
    Ok(ResponseBody(caller.lost_files(query.cursor).await?))
}

pub(super) async fn extents(
    caller: Caller,
    Query(query): Query<LostQuery>,
) -> HttpResult<ResponseBody<LostExtentList>> {
    Ok(ResponseBody(caller.lost_extents(query.cursor).await?))
}

pub(super) async fn refill(caller: Caller, request: Request) -> HttpResult<StatusCode> {
    let (parts, bytes) = request.into_parts();
    let mut bytes = body::with_string_errors(DrainOnDropBody::new(bytes, &parts.headers));
    let at = extent_at(&parse_query(&parts.uri)?)?;
    caller.refill(at, content_length(&parts.headers), &mut bytes).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn write_off(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<WriteOffRequest>,
) -> HttpResult<ResponseBody<WriteOffResponse>> {
    let extents = request.extents.iter().map(extent_at).collect::<ApiResult<_>>()?;
    Ok(ResponseBody(caller.write_off(extents).await?))
}

pub(super) async fn readable(
    caller: Caller,
    Query(query): Query<ReadableQuery>,
) -> HttpResult<ResponseBody<ReadableResponse>> {
    Ok(ResponseBody(caller.readable(FileId(query.file_id)).await?))
}

fn extent_at(name: &ExtentName) -> ApiResult<ExtentAt> {
    let content_id = ContentId::parse(&name.content_id).ok_or_else(|| {
        ApiError::invalid("content_id must be 32 lower-case hexadecimal digits: take it from /admin/lost/extents")
    })?;
    Ok(ExtentAt { content_id, offset: name.offset })
}
