//! `/restore/…`: an operator makes a new cluster from a backup.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};

use super::callers::OperatorCaller;
use crate::error::HttpResult;
use crate::http::body;
use crate::http::linger::linger;
use crate::http::request::{Json, parse_query};
use crate::http::write_routing::content_length;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::membership::{self, RestoredContent};
use ringmaster_directory::node::SharedNode;
use ringmaster_domain::terms::RestoredRow;
use ringmaster_domain::{ClusterTime, ContentId, Sha256, Table};
use ringmaster_protocol::parse_sha256;
use ringmaster_protocol::restore::{
    ContentIdList, RestoreContentQuery, RestoreDoneRequest, RestoreRowsRequest, RestoreStatusResponse,
};

pub(super) async fn status(
    State(node): State<SharedNode>,
    _: OperatorCaller,
) -> HttpResult<ResponseBody<RestoreStatusResponse>> {
    Ok(ResponseBody(membership::restore_status(&node).await?))
}

pub(super) async fn rows(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    Json(request): Json<RestoreRowsRequest>,
) -> HttpResult<StatusCode> {
    let mut rows = Vec::with_capacity(request.rows.len());
    for row in &request.rows {
        let table = Table::named(&row.table).ok_or_else(|| ApiError::invalid("there is no such table"))?;
        let bytes =
            |text: &str| BASE64_STANDARD.decode(text).map_err(|_| ApiError::invalid("a row is not valid base64"));
        rows.push(RestoredRow { table, key: bytes(&row.key)?, value: bytes(&row.value)? });
    }
    membership::restore_rows(&node, digest(&request.backup)?, ClusterTime(request.taken_at), rows).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn missing(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    Json(request): Json<ContentIdList>,
) -> HttpResult<ResponseBody<ContentIdList>> {
    let contents = request.content_ids.iter().map(|id| content_id(id)).collect::<ApiResult<_>>()?;
    let missing = membership::missing_contents(&node, contents).await?;
    Ok(ResponseBody(ContentIdList { content_ids: missing.iter().map(ContentId::to_string).collect() }))
}

pub(super) async fn done(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    Json(request): Json<RestoreDoneRequest>,
) -> HttpResult<StatusCode> {
    membership::restore_done(&node, digest(&request.backup)?, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) async fn content(
    State(node): State<SharedNode>,
    _: OperatorCaller,
    request: Request,
) -> HttpResult<StatusCode> {
    let (parts, body) = request.into_parts();
    let content = match read_content(&parts) {
        Ok(content) => content,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error.into());
        }
    };
    let mut stream = body::with_string_errors(body.into_data_stream());
    let result = membership::restore_content(&node, content, &mut stream).await;
    if result.is_err() {
        linger(Body::from_stream(stream), &parts.headers);
    }
    Ok(result.map(|()| StatusCode::NO_CONTENT)?)
}

fn read_content(parts: &Parts) -> ApiResult<RestoredContent> {
    let request: RestoreContentQuery = parse_query(&parts.uri)?;
    let (backup, content_id) = (digest(&request.backup)?, content_id(&request.content_id)?);
    let row =
        BASE64_URL_SAFE_NO_PAD.decode(&request.row).map_err(|_| ApiError::invalid("the row is not valid base64"))?;
    Ok(RestoredContent { backup, content_id, row, length: content_length(&parts.headers) })
}

fn content_id(text: &str) -> ApiResult<ContentId> {
    ContentId::parse(text).ok_or_else(|| {
        ApiError::invalid("a content id must be 32 lower-case hexadecimal digits: take it from the index")
    })
}

fn digest(text: &str) -> ApiResult<Sha256> {
    parse_sha256(text)
        .ok_or_else(|| ApiError::invalid("a backup id must be the SHA-256 of its index, as 64 hexadecimal digits"))
}
