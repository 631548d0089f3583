//! `/uploads`: resumable uploads by tus 1.0.0, which has clients in all common languages, and related JSON endpoints.
//! The IETF draft for resumable uploads is not final, and has few clients.

use std::sync::Arc;

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{MatchedPath, Path, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::body::{check_codings, checked_content_type, with_string_errors};
use super::linger::{DrainOnDropBody, linger};
use super::request::{self, Json, KeyedCaller, LockHeader, Query, idempotency_key, paging, parse_query};
use super::write_routing::content_length;
use super::{SharedNode, view};
use crate::error::{HttpError, HttpResult};
use crate::headers::condition::ETag;
use crate::headers::dates::{mtime, parse_seconds};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{
    ContentMetadata, NewUpload, OutOfOrderExtent, ReceiveOutcome, ResumableUploadState, awaits_commit, digest_so_far,
    resume_offset,
};
use ringmaster_domain::attributes::VersionAttributes;
use ringmaster_domain::query::UploadStat;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::UploadPurpose;
use ringmaster_domain::{ContentId, WallTime};
use ringmaster_protocol::api;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{
    DEFER_LENGTH, EXPIRES, EXTENSIONS, EXTENT_BYTES, FILE_ID, FinishUploadRequest, HASH_STATE, LENGTH, MAX_SIZE,
    METADATA, OFFSET, OFFSET_OCTETS, RESUMABLE, SUPPORTED, UploadInfo, UploadList, UploadTargetQuery as Named, VERSION,
};

mod conditions;
mod extents;
mod metadata;
pub(crate) mod parts;
mod verified;

pub(crate) use extents::extents;
use metadata::{TusMetadata, target};
use verified::VerifiedTusBody;

/// The response header for an upload that has all its bytes but is not yet committed as a file. Its offset is reported
/// as one byte less than its length, so that tus clients do not consider it finished.
const UNCOMMITTED: &str = "ringmaster-uncommitted";
const TUS_EXTENSIONS: &str = "creation,creation-with-upload,creation-defer-length,expiration,termination";

/// Names the protocol version in every response of a tus route, errors included.
pub(super) async fn add_tus_version<F: Future<Output = Response>>(
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
    let is_tus = matches!(route, Some("/uploads" | "/uploads/{upload_id}"));
    let mut response = next(request).await;
    if is_tus {
        response.headers_mut().insert(RESUMABLE, HeaderValue::from_static(VERSION));
        if response.status() == StatusCode::PRECONDITION_FAILED {
            response.headers_mut().insert(SUPPORTED, HeaderValue::from_static(VERSION));
        }
    }
    response
}

pub(crate) async fn options(State(node): State<SharedNode>) -> Response {
    capabilities(&node, "GET, HEAD, POST")
}

pub(crate) async fn options_of_upload(State(node): State<SharedNode>) -> Response {
    capabilities(&node, "HEAD, PATCH, DELETE")
}

fn capabilities(node: &SharedNode, allow: &'static str) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    headers.insert(header::ALLOW, HeaderValue::from_static(allow));
    headers.insert(SUPPORTED, HeaderValue::from_static(VERSION));
    headers.insert(EXTENSIONS, HeaderValue::from_static(TUS_EXTENSIONS));
    headers.insert(MAX_SIZE, HeaderValue::from(node.settings.max_file_bytes));
    response
}

/// Creates an upload, and stores any data that the request carries.
pub(crate) async fn create(caller: Caller, request: Request) -> HttpResult<Response> {
    let (parts, body) = request.into_parts();
    let (caller, new) = match read_creation(caller, &parts).await {
        Ok(read) => read,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let VerifiedTusBody { body, memory: _memory } = VerifiedTusBody::read(body, &parts.headers).await?;
    let started = match caller.begin_upload(new).await {
        Ok(started) => started,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let mut response = StatusCode::CREATED.into_response();
    let has_data = has_upload_type(&parts.headers);
    let is_empty = number(&parts.headers, LENGTH)? == Some(0);
    // If this request is a retry, the upload may already contain its data. If the upload is still incomplete, the
    // response gives the offset from which the client continues.
    match &started.open {
        Some(open) if open.offset() == 0 && (has_data || awaits_commit(open)) => {
            let received = receive(&caller, (open, 0, 0), None, (body, &parts.headers)).await?;
            describe_received(&mut response, &received)?;
            add_expiry(&mut response, &caller, started.upload_id).await?;
        }
        open if (has_data || is_empty) && open.as_ref().is_none_or(awaits_commit) => {
            let mut stream = with_string_errors(body.into_data_stream());
            let received = caller.receive_retry(started.upload_id, &mut stream).await;
            if received.is_err() {
                linger(Body::from_stream(stream), &parts.headers);
            }
            describe_received(&mut response, &received?)?;
        }
        open => {
            linger(body, &parts.headers);
            let (offset, expires_at) = open
                .as_ref()
                .map_or((0, started.expires_at), |open| (resume_offset(open), open.upload.wall_expires_at));
            response.headers_mut().insert(OFFSET, HeaderValue::from(offset));
            response.headers_mut().insert(EXPIRES, http_date(expires_at)?);
        }
    }
    response.headers_mut().insert(header::LOCATION, text(format!("/uploads/{}", started.upload_id))?);
    Ok(response)
}

fn refuse(error: ApiError, body: Body, headers: &HeaderMap) -> HttpResult<Response> {
    linger(body, headers);
    Err(error.into())
}

async fn read_creation(caller: Caller, parts: &Parts) -> ApiResult<(Caller, NewUpload)> {
    // Authenticate first, so that only known users see validation errors.
    caller.user().await?;
    let headers = &parts.headers;
    check_version(headers)?;
    check_codings(headers)?;
    let metadata = TusMetadata::read(headers)?;
    let target_query = metadata.merged_target(parse_query(&parts.uri)?)?;
    let length = number(headers, LENGTH)?;
    match headers.get(DEFER_LENGTH) {
        Some(value) if value != "1" => return Err(ApiError::invalid("Upload-Defer-Length must be 1")),
        None if length.is_none() => {
            return Err(ApiError::invalid("the upload size is missing: send Upload-Length, or Upload-Defer-Length: 1"));
        }
        _ => {}
    }
    if number(headers, OFFSET)?.is_some_and(|offset| offset != 0) {
        return Err(ApiError::invalid("a new upload starts at byte 0: leave Upload-Offset out, or resume with PATCH"));
    }
    let lock = LockHeader::read(headers)?.proof(metadata.get("lock_token").map(str::to_owned));
    let target = target(&target_query, headers, lock)?;
    let media_type = checked_content_type(metadata.content_type())?;
    let mtime = metadata.get("mtime").and_then(parse_seconds).or_else(|| mtime(headers));
    let attributes = VersionAttributes { mtime, headers: metadata.to_stored(), ..VersionAttributes::default() };
    let content_metadata = ContentMetadata::new(media_type, Arc::new(move || attributes.clone()));
    Ok((
        caller.with_lock_tokens(lock).with_idempotency_key(idempotency_key(headers)?)?,
        NewUpload { target, metadata: content_metadata, length },
    ))
}

/// Reports an upload's progress. The offset equals the length only once the upload is a file.
pub(crate) async fn head(caller: Caller, Path(id): Path<String>, request_headers: HeaderMap) -> HttpResult<Response> {
    let upload = caller.upload(parse_upload_id(&caller, &id).await?).await?;
    check_version_if_present(&request_headers)?;
    let mut response = StatusCode::OK.into_response();
    let attributes = match &upload {
        ResumableUploadState::Open(found) => {
            let extent_bytes = caller.extent_bytes().await?;
            let headers = response.headers_mut();
            headers.insert(EXTENT_BYTES, HeaderValue::from(extent_bytes));
            headers.insert(OFFSET, HeaderValue::from(resume_offset(found)));
            // An uncommitted upload must report an offset below its length, so a length of 0 is withheld.
            match found.upload.length.filter(|length| *length > 0) {
                Some(length) => headers.insert(LENGTH, HeaderValue::from(length)),
                None => headers.insert(DEFER_LENGTH, HeaderValue::from_static("1")),
            };
            if awaits_commit(found) {
                headers.insert(UNCOMMITTED, HeaderValue::from_static("true"));
            }
            headers.insert(EXPIRES, http_date(found.upload.wall_expires_at)?);
            found.upload.attributes.as_deref()
        }
        ResumableUploadState::File(stat, size) => {
            let headers = response.headers_mut();
            headers.insert(OFFSET, HeaderValue::from(*size));
            headers.insert(LENGTH, HeaderValue::from(*size));
            describe_file(&mut response, stat)?;
            stat.content.as_ref().and_then(|content| content.attributes.as_deref())
        }
    };
    if let Some(metadata) = TusMetadata::stored(attributes) {
        response.headers_mut().insert(METADATA, text(metadata.to_owned())?);
    }
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

/// Adds the request's body to an upload.
pub(crate) async fn patch(caller: Caller, Path(id): Path<String>, request: Request) -> HttpResult<Response> {
    let (parts, body) = request.into_parts();
    let headers = &parts.headers;
    let upload = match find(&caller, &id, headers).await {
        Ok(upload) => upload,
        Err(error) => return refuse(error, body, headers),
    };
    if !has_upload_type(headers) {
        linger(body, headers);
        let error = ApiError::invalid(format!("the Content-Type of a PATCH request must be {OFFSET_OCTETS}"));
        return Ok((StatusCode::UNSUPPORTED_MEDIA_TYPE, HttpError(error)).into_response());
    }
    let (offset, length, ahead) = match read_patch(&upload, headers) {
        Ok(read) => read,
        Err(error) => return refuse(error, body, headers),
    };
    let VerifiedTusBody { body, memory: _memory } = VerifiedTusBody::read(body, headers).await?;
    let mut response = StatusCode::NO_CONTENT.into_response();
    let received = match upload {
        ResumableUploadState::Open(found) => {
            let body_length = content_length(headers).unwrap_or(0);
            let received = match ahead {
                Some(extent) => receive_ahead(&caller, &found, extent, (body, headers)).await?,
                None => receive(&caller, (&found, offset, body_length), length, (body, headers)).await?,
            };
            add_expiry(&mut response, &caller, found.upload_id).await?;
            received
        }
        ResumableUploadState::File(stat, size) => {
            caller
                .receive_late(*stat, size, offset, &mut with_string_errors(DrainOnDropBody::new(body, headers)))
                .await?
        }
    };
    describe_received(&mut response, &received)?;
    Ok(response)
}

/// Stores the request's body, which begins at `offset` in the upload.
async fn receive(
    caller: &Caller,
    (found, offset, body_length): (&UploadStat, u64, u64),
    length: Option<u64>,
    (body, headers): (Body, &HeaderMap),
) -> ApiResult<ReceiveOutcome> {
    let mut stream = with_string_errors(body.into_data_stream());
    let received = caller.receive(found, (offset, body_length), length, &mut stream).await;
    if received.is_err() {
        linger(Body::from_stream(stream), headers);
    }
    received
}

async fn receive_ahead(
    caller: &Caller,
    found: &UploadStat,
    extent: OutOfOrderExtent,
    (body, headers): (Body, &HeaderMap),
) -> ApiResult<ReceiveOutcome> {
    let mut stream = with_string_errors(body.into_data_stream());
    let received = caller.receive_ahead(found, extent, &mut stream).await;
    if received.is_err() {
        linger(Body::from_stream(stream), headers);
    }
    received
}

async fn find(caller: &Caller, id: &str, headers: &HeaderMap) -> ApiResult<ResumableUploadState> {
    let upload = caller.upload(parse_upload_id(caller, id).await?).await?;
    check_version(headers)?;
    Ok(upload)
}

/// Returns the offset of a `PATCH`, the upload's total size if declared, and the request's extent if it may arrive out
/// of order.
fn read_patch(
    upload: &ResumableUploadState,
    headers: &HeaderMap,
) -> ApiResult<(u64, Option<u64>, Option<OutOfOrderExtent>)> {
    check_codings(headers)?;
    let offset = number(headers, OFFSET)?.ok_or_else(|| {
        ApiError::invalid("Upload-Offset is missing: get the offset with HEAD, and resume from there")
    })?;
    let range = request::text(headers, header::CONTENT_RANGE.as_str())?;
    if range.is_some_and(|range| !range.starts_with(&format!("bytes {offset}-"))) {
        return Err(ApiError::invalid("Content-Range does not start at Upload-Offset: leave it out"));
    }
    if let ResumableUploadState::Open(found) = upload {
        conditions::check_repeated(&found.upload.purpose, headers)?;
    }
    let length = number(headers, LENGTH)?;
    let Some(state) = request::text(headers, HASH_STATE)? else { return Ok((offset, length, None)) };
    let mut hash_state = [0; 32];
    hex::decode_to_slice(state, &mut hash_state)
        .map_err(|_| ApiError::invalid("Ringmaster-Hash-State must be 64 hexadecimal digits"))?;
    match (content_length(headers), length) {
        (Some(size), None) => Ok((offset, None, Some(OutOfOrderExtent { offset, size, hash_state }))),
        _ => Err(ApiError::invalid("with Ringmaster-Hash-State, send Content-Length and omit Upload-Length")),
    }
}

fn has_upload_type(headers: &HeaderMap) -> bool {
    let media_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok()?.split(';').next());
    media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case(OFFSET_OCTETS))
}

/// Aborts an upload. Conditional headers are ignored, because they concern the target file, which does not change.
pub(crate) async fn delete(caller: Caller, Path(id): Path<String>, headers: HeaderMap) -> HttpResult<StatusCode> {
    let id = parse_upload_id(&caller, &id).await?;
    check_version_if_present(&headers)?;
    caller.end_upload(id).await?;
    Ok(StatusCode::NO_CONTENT)
}

#[derive(Deserialize)]
pub(crate) struct UploadPageQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn list(
    caller: Caller,
    Query(params): Query<UploadPageQuery>,
) -> HttpResult<ResponseBody<UploadList>> {
    let page = caller.uploads(paging(params.cursor, params.limit)?).await?;
    Ok(ResponseBody(UploadList { uploads: page.uploads.iter().map(to_json).collect(), next_cursor: page.next }))
}

fn to_json(found: &UploadStat) -> UploadInfo {
    let upload = &found.upload;
    let (file_id, at, update) = parts::target_fields(&upload.purpose);
    let part_of = match &upload.purpose {
        UploadPurpose::Part { upload_id, .. } => Some(upload_id.to_string()),
        _ => None,
    };
    UploadInfo {
        upload_id: found.upload_id.to_string(),
        offset: found.offset(),
        length: upload.length,
        stored: found.size,
        sha256: digest_so_far(found).map(|digest| digest.to_string()).unwrap_or_default(),
        content_type: upload.content_type.clone(),
        path: at.map(|at| at.path.to_string()),
        owner: at.and_then(|at| at.owner.clone()),
        file_id,
        update,
        parts: upload.parts.map(|parts| parts.count),
        part_of,
        expires_at: view::time(upload.wall_expires_at),
    }
}

/// Commits a fully received upload as a file, either after a rejected commit or to a different target.
pub(crate) async fn finish(
    KeyedCaller(caller): KeyedCaller,
    lock: LockHeader,
    headers: HeaderMap,
    Json(request): Json<FinishUploadRequest>,
) -> HttpResult<ResponseBody<api::EntryInfo>> {
    let id = parse_upload_id(&caller, &request.upload_id).await?;
    let FinishUploadRequest { file_id, path, owner, update, lock_token, .. } = request;
    let (caller, lock) = lock.attach_to(caller, lock_token);
    let target_query = Named { file_id, path, owner, update };
    let target = if target_query != Named::default() {
        Some(target(&target_query, &headers, lock)?)
    } else if conditions::is_conditional(&headers)
        && let ResumableUploadState::Open(found) = caller.upload(id).await?
    {
        conditions::finish_target(&found.upload.purpose, &headers)?
    } else {
        None
    };
    Ok(ResponseBody(view::stat(&caller.finish_upload(id, target).await?)))
}

fn describe_received(response: &mut Response, received: &ReceiveOutcome) -> ApiResult<()> {
    response.headers_mut().insert(OFFSET, HeaderValue::from(received.offset));
    received.finished.as_ref().map_or(Ok(()), |stat| describe_file(response, stat))
}

fn describe_file(response: &mut Response, stat: &Stat) -> ApiResult<()> {
    let headers = response.headers_mut();
    headers.insert(FILE_ID, HeaderValue::from(stat.file_id.0));
    if let Some(content) = &stat.content {
        let etag = ETag { file_id: stat.file_id, version: content.version };
        headers.insert(header::ETAG, text(etag.to_string())?);
    }
    Ok(())
}

/// Adds `Upload-Expires` if the upload is still open.
async fn add_expiry(response: &mut Response, caller: &Caller, id: ContentId) -> ApiResult<()> {
    if let Ok(found) = caller.open_upload(id).await {
        response.headers_mut().insert(EXPIRES, http_date(found.upload.wall_expires_at)?);
    }
    Ok(())
}

/// `HEAD` and `DELETE` also serve clients that do not speak tus.
fn check_version_if_present(headers: &HeaderMap) -> ApiResult<()> {
    if headers.contains_key(RESUMABLE) { check_version(headers) } else { Ok(()) }
}

fn check_version(headers: &HeaderMap) -> ApiResult<()> {
    match headers.get(RESUMABLE) {
        Some(version) if version == VERSION => Ok(()),
        Some(_) => Err(ApiError::new(Code::VersionConflict, "this node supports tus 1.0.0: send Tus-Resumable: 1.0.0")),
        None => Err(ApiError::invalid("Tus-Resumable is missing: send Tus-Resumable: 1.0.0")),
    }
}

fn number(headers: &HeaderMap, name: &str) -> ApiResult<Option<u64>> {
    let Some(value) = request::text(headers, name)? else { return Ok(None) };
    let number = value.parse().ok();
    number.map(Some).ok_or_else(|| ApiError::invalid(format!("{name} must be a number of bytes")))
}

/// Parses an upload id. Only an authenticated caller is told the expected format.
async fn parse_upload_id(caller: &Caller, text: &str) -> ApiResult<ContentId> {
    match ContentId::parse(text) {
        Some(id) => Ok(id),
        None => {
            caller.user().await?;
            Err(ApiError::new(Code::NotFound, "there is no such upload: an upload id is 32 hexadecimal digits"))
        }
    }
}

fn text(value: String) -> ApiResult<HeaderValue> {
    HeaderValue::from_str(&value).map_err(ApiError::internal)
}

fn http_date(time: WallTime) -> ApiResult<HeaderValue> {
    let millis = i64::try_from(time.0).unwrap_or(i64::MAX);
    let at = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    let printer = jiff::fmt::rfc2822::DateTimePrinter::new();
    text(printer.timestamp_to_rfc9110_string(&at).map_err(ApiError::internal)?)
}
