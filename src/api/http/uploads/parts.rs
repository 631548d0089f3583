//! `/uploads/parts`: multipart uploads. Parts are numbered, and may arrive in any order at any node.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Path, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::metadata::target;
use super::{UploadPageQuery, conditions, parse_upload_id, text};
use crate::error::HttpResult;
use crate::headers::dates::mtime;
use crate::http::body::{check_codings, checked_content_type, with_string_errors};
use crate::http::digests::RequestDigests;
use crate::http::linger::linger;
use crate::http::request::{Json, KeyedCaller, LockHeader, Query, paging, parse_query};
use crate::http::view;
use crate::http::write_routing::content_length;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{ContentMetadata, PartRequest, check_completed_target};
use ringmaster_domain::query::MultipartUploadStat;
use ringmaster_domain::rows::PartDigest;
use ringmaster_domain::terms::{FileRef, UploadPurpose};
use ringmaster_domain::{ContentId, Sha256};
use ringmaster_protocol::api;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{
    BeginPartsRequest, CompletePartsRequest, MultipartUploadInfo, PartInfo, PartListResponse,
    UploadTargetQuery as Named,
};

pub(crate) async fn begin(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(request): Json<BeginPartsRequest>,
) -> HttpResult<Response> {
    let BeginPartsRequest { file_id, path, owner, update, content_type, lock_token } = request;
    let target_query = Named { file_id, path, owner, update };
    let (caller, lock) = lock.attach_to(caller, lock_token);
    let target = target(&target_query, &headers, lock)?;
    let metadata = ContentMetadata::with_mtime(checked_content_type(&content_type)?, mtime(&headers));
    let upload = caller.begin_parts(&target, metadata).await?;
    let mut response = (StatusCode::CREATED, ResponseBody(to_json(&upload))).into_response();
    response.headers_mut().insert(header::LOCATION, text(format!("/uploads/parts/{}", upload.upload_id))?);
    Ok(response)
}

#[derive(Deserialize)]
struct PartNumberQuery {
    part: Option<String>,
}

pub(crate) async fn put(
    caller: Caller,
    Path(id): Path<String>,
    request: Request,
) -> HttpResult<ResponseBody<PartInfo>> {
    let (parts, body) = request.into_parts();
    let (part, digests) = match read_part(&caller, &id, &parts).await {
        Ok(read) => read,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error.into());
        }
    };
    let mut stream = digests.check(with_string_errors(body.into_data_stream()));
    match caller.put_part(part, ContentMetadata::default(), &mut stream).await {
        Ok(stored) => Ok(ResponseBody(PartInfo {
            part: part.number,
            size: stored.size,
            sha256: stored.sha256.to_string(),
            put_at: None,
        })),
        Err(error) => {
            linger(Body::from_stream(stream), &parts.headers);
            Err(digests.explain(error).into())
        }
    }
}

async fn read_part(caller: &Caller, id: &str, parts: &Parts) -> ApiResult<(PartRequest, RequestDigests)> {
    let upload_id = parse_upload_id(caller, id).await?;
    check_codings(&parts.headers)?;
    let request: PartNumberQuery = parse_query(&parts.uri)?;
    let number =
        request.part.as_deref().ok_or_else(|| ApiError::invalid("no part is specified: send part=… (1 to 10000)"))?;
    let number: u32 =
        number.parse().map_err(|_| ApiError::invalid("the part number is invalid: send part=… (1 to 10000)"))?;
    if let Some(purpose) = purpose_if_conditional(caller, upload_id, &parts.headers).await? {
        conditions::check_repeated(&purpose, &parts.headers)?;
    }
    let digests = RequestDigests::of(&parts.headers)?;
    Ok((PartRequest { upload_id, number, length: content_length(&parts.headers), digest: digests.sha256() }, digests))
}

/// Returns an upload's purpose, if the request has conditions and the upload is still open.
async fn purpose_if_conditional(
    caller: &Caller,
    id: ContentId,
    headers: &HeaderMap,
) -> ApiResult<Option<UploadPurpose>> {
    if !conditions::is_conditional(headers) {
        return Ok(None);
    }
    match caller.parts_after(id, 0, 1).await {
        Ok(page) => Ok(Some(page.upload.upload.purpose)),
        Err(error) if error.code == Code::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

pub(crate) async fn list(
    caller: Caller,
    Path(id): Path<String>,
    Query(request): Query<UploadPageQuery>,
) -> HttpResult<ResponseBody<PartListResponse>> {
    let id = parse_upload_id(&caller, &id).await?;
    let page = caller.parts(id, paging(request.cursor, request.limit)?).await?;
    let parts = page.parts.iter().map(|(number, part)| PartInfo {
        part: *number,
        size: part.size,
        sha256: part.sha256.to_string(),
        put_at: Some(view::time(part.put_at)),
    });
    Ok(ResponseBody(PartListResponse { upload: to_json(&page.upload), parts: parts.collect(), next_cursor: page.next }))
}

pub(crate) async fn complete(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Path(id): Path<String>,
    Json(request): Json<CompletePartsRequest>,
) -> HttpResult<ResponseBody<api::EntryInfo>> {
    let upload_id = parse_upload_id(&caller, &id).await?;
    let CompletePartsRequest { parts, file_id, path, owner, update, lock_token } = request;
    let target_query = Named { file_id, path, owner, update };
    let (caller, lock) = lock.attach_to(caller, lock_token);
    let target = if target_query != Named::default() {
        Some(target(&target_query, &headers, lock)?)
    } else if let Some(purpose) = purpose_if_conditional(&caller, upload_id, &headers).await? {
        conditions::finish_target(&purpose, &headers)?
    } else {
        None
    };
    let list = parts.iter().map(|part| Ok((part.part, PartDigest::Sha256(digest(part.part, &part.sha256)?))));
    let stat = caller.complete_parts(upload_id, list.collect::<ApiResult<_>>()?, None, target.clone()).await?;
    Ok(ResponseBody(view::stat(&check_completed_target(stat, target.as_ref())?)))
}

fn digest(number: u32, text: &str) -> ApiResult<Sha256> {
    let mut bytes = [0; 32];
    hex::decode_to_slice(text, &mut bytes).map_err(|_| {
        ApiError::invalid(format!(
            "the sha256 of part {number} is not valid: send the 64 hexadecimal digits returned when the part was \
             uploaded"
        ))
    })?;
    Ok(Sha256(bytes))
}

fn to_json(found: &MultipartUploadStat) -> MultipartUploadInfo {
    let upload = &found.upload;
    let (file_id, at, update) = target_fields(&upload.purpose);
    MultipartUploadInfo {
        upload_id: found.upload_id.to_string(),
        parts: found.parts.count,
        bytes: found.parts.bytes,
        completing: found.parts.completing.is_some(),
        content_type: upload.content_type.clone(),
        path: at.map(|at| at.path.to_string()),
        owner: at.and_then(|at| at.owner.clone()),
        file_id,
        update,
        expires_at: view::time(upload.wall_expires_at),
    }
}

/// Returns an upload's target: its file id or path, and whether it updates an existing file.
pub(super) fn target_fields(
    purpose: &UploadPurpose,
) -> (Option<u64>, Option<&ringmaster_domain::terms::PathRef>, bool) {
    match purpose {
        UploadPurpose::Write { at, .. } => (None, Some(at), false),
        UploadPurpose::Update { file: FileRef::Path(at), .. } => (None, Some(at), true),
        UploadPurpose::Update { file: FileRef::Id(id), .. } => (Some(id.0), None, true),
        UploadPurpose::Restore { .. } | UploadPurpose::Part { .. } => (None, None, false),
    }
}
