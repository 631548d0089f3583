//! `/admin/lost/…` and `/readable`: data that has no usable copy.

use axum::Json as ResponseBody;
use axum::extract::Request;
use axum::http::StatusCode;

use super::body;
use super::linger::Lingering;
use super::request::{Json, Keyed, Query, parse_query};
use super::routing::content_length;
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::{ContentId, ExtentAt, FileId};
use ringmaster_protocol::lost::{
    ExtentName, LostExtents, LostFiles, LostQuery, Readable, ReadableQuery, WriteOff, WrittenOff,
};

pub(super) async fn files(caller: Caller, Query(query): Query<LostQuery>) -> HttpResult<ResponseBody<LostFiles>> {
    Ok(ResponseBody(caller.lost_files(query.cursor).await?))
}

pub(super) async fn extents(caller: Caller, Query(query): Query<LostQuery>) -> HttpResult<ResponseBody<LostExtents>> {
    Ok(ResponseBody(caller.lost_extents(query.cursor).await?))
}

pub(super) async fn refill(caller: Caller, request: Request) -> HttpResult<StatusCode> {
    let (parts, bytes) = request.into_parts();
    let mut bytes = body::told(Lingering::new(bytes, &parts.headers));
    let at = extent_at(&parse_query(&parts.uri)?)?;
    caller.refill(at, content_length(&parts.headers), &mut bytes).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn write_off(
    Keyed(caller): Keyed,
    Json(request): Json<WriteOff>,
) -> HttpResult<ResponseBody<WrittenOff>> {
    let extents = request.extents.iter().map(extent_at).collect::<ApiResult<_>>()?;
    Ok(ResponseBody(caller.write_off(extents).await?))
}

pub(super) async fn readable(caller: Caller, Query(query): Query<ReadableQuery>) -> HttpResult<ResponseBody<Readable>> {
    Ok(ResponseBody(caller.readable(FileId(query.file_id)).await?))
}

fn extent_at(name: &ExtentName) -> ApiResult<ExtentAt> {
    let content_id = ContentId::parse(&name.content_id).ok_or_else(|| {
        ApiError::invalid("content_id must be 32 lower-case hexadecimal digits: take it from /admin/lost/extents")
    })?;
    Ok(ExtentAt { content_id, offset: name.offset })
}
