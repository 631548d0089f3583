//! `/uploads`: files that come in several requests, by tus 1.0.0 (the protocol for resumable uploads that has clients in all
//! languages), and JSON calls beside it. The IETF's draft of the same is not settled, and its clients are few.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Path, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::body::{check_codings, checked_content_type, told};
use super::linger::linger;
use super::request::{Json, Keyed, LockHeader, Query, idempotency_key, paging, parse_query, precondition};
use super::routing::content_length;
use super::{App, view};
use crate::error::HttpResult;
use crate::headers::condition::ETag;
use crate::headers::dates::read_seconds;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Begun, Described, NewUpload, Received, Target, Upload, digest_so_far};
use ringmaster_domain::query::UploadStat;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::Purpose;
use ringmaster_domain::{ContentId, WallTime};
use ringmaster_protocol::api;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::uploads::{
    DEFER_LENGTH, EXPIRES, EXTENSIONS, FILE_ID, Finish, LENGTH, MAX_SIZE, OFFSET, OFFSET_OCTETS, RESUMABLE, SUPPORTED,
    Target as Named, UploadInfo, Uploads, VERSION,
};

mod extents;
mod metadata;
pub(crate) mod parts;

pub(crate) use extents::extents;
use metadata::{Metadata, target};

const UNDERSTOOD: &str = "creation,creation-with-upload,creation-defer-length,expiration,termination";

/// What a client may ask before it begins.
pub(crate) async fn options(State(node): State<App>) -> Response {
    let mut response = StatusCode::NO_CONTENT.into_response();
    let headers = response.headers_mut();
    headers.insert(header::ALLOW, HeaderValue::from_static("GET, HEAD, POST"));
    headers.insert(SUPPORTED, HeaderValue::from_static(VERSION));
    headers.insert(EXTENSIONS, HeaderValue::from_static(UNDERSTOOD));
    headers.insert(MAX_SIZE, HeaderValue::from(node.settings.max_file_bytes));
    tus(response)
}

/// Begins an upload, and takes what the request brings of it.
pub(crate) async fn create(caller: Caller, request: Request) -> HttpResult<Response> {
    let (parts, body) = request.into_parts();
    let (caller, begun) = match begin(caller, &parts).await {
        Ok(begun) => begun,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error.into());
        }
    };
    let mut response = StatusCode::CREATED.into_response();
    let brings = parts.headers.get(header::CONTENT_TYPE).is_some_and(|value| value == OFFSET_OCTETS);
    let is_empty = number(&parts.headers, LENGTH)? == Some(0);
    // A retry may find that the upload has these bytes already. If it lacks others, the client continues from its offset.
    let is_whole = |open: &UploadStat| open.upload.length == Some(open.size);
    match &begun.open {
        Some(open) if open.offset() == 0 && (brings || is_whole(open)) => {
            let received = take(&caller, (open, 0, 0), None, (body, &parts.headers)).await?;
            describe_received(&mut response, &received)?;
            expires(&mut response, &caller, begun.upload_id).await?;
        }
        open if (brings || is_empty) && open.as_ref().is_none_or(is_whole) => {
            let mut stream = told(body.into_data_stream());
            let received = caller.receive_again(begun.upload_id, &mut stream).await;
            if received.is_err() {
                linger(Body::from_stream(stream), &parts.headers);
            }
            describe_received(&mut response, &received?)?;
        }
        open => {
            linger(body, &parts.headers);
            let (offset, expires_at) =
                open.as_ref().map_or((0, begun.expires_at), |open| (open.offset(), open.upload.wall_expires_at));
            response.headers_mut().insert(OFFSET, HeaderValue::from(offset));
            response.headers_mut().insert(EXPIRES, http_date(expires_at)?);
        }
    }
    response.headers_mut().insert(header::LOCATION, text(format!("/uploads/{}", begun.upload_id))?);
    Ok(tus(response))
}

async fn begin(caller: Caller, parts: &Parts) -> ApiResult<(Caller, Begun)> {
    // Before anything is said of the request.
    caller.user().await?;
    let headers = &parts.headers;
    check_version(headers)?;
    check_codings(headers)?;
    let metadata = Metadata::read(headers)?;
    let named = metadata.named(parse_query(&parts.uri)?)?;
    let length = number(headers, LENGTH)?;
    if length.is_none() && headers.get(DEFER_LENGTH).is_none_or(|value| value != "1") {
        return Err(ApiError::invalid("the size is not given: send Upload-Length, or Upload-Defer-Length: 1"));
    }
    let lock = LockHeader::read(headers)?.proof(metadata.get("lock_token").map(str::to_owned));
    let target = target(&named, precondition(headers)?, lock)?;
    let media_type = checked_content_type(metadata.content_type())?;
    let caller = caller.showing(lock).under(idempotency_key(headers)?)?;
    let described = Described::changed_at(media_type, metadata.get("mtime").and_then(read_seconds));
    let begun = caller.begin_upload(NewUpload { target, described, length }).await?;
    Ok((caller, begun))
}

/// How far an upload has come.
pub(crate) async fn head(caller: Caller, Path(id): Path<String>) -> HttpResult<Response> {
    let mut response = StatusCode::OK.into_response();
    match caller.upload(known_id(&caller, &id).await?).await? {
        Upload::Open(found) => {
            let headers = response.headers_mut();
            headers.insert(OFFSET, HeaderValue::from(found.offset()));
            match found.upload.length {
                Some(length) => headers.insert(LENGTH, HeaderValue::from(length)),
                None => headers.insert(DEFER_LENGTH, HeaderValue::from_static("1")),
            };
            headers.insert(EXPIRES, http_date(found.upload.wall_expires_at)?);
        }
        Upload::File(stat, size) => {
            let headers = response.headers_mut();
            headers.insert(OFFSET, HeaderValue::from(size));
            headers.insert(LENGTH, HeaderValue::from(size));
            describe_file(&mut response, &stat)?;
        }
    }
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(tus(response))
}

/// Takes the next bytes.
pub(crate) async fn patch(caller: Caller, Path(id): Path<String>, request: Request) -> HttpResult<Response> {
    let (parts, body) = request.into_parts();
    let (found, offset, length) = match admit(&caller, &id, &parts.headers).await {
        Ok(admitted) => admitted,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error.into());
        }
    };
    let comes = content_length(&parts.headers).unwrap_or(0);
    let received = take(&caller, (&found, offset, comes), length, (body, &parts.headers)).await?;
    let mut response = StatusCode::NO_CONTENT.into_response();
    describe_received(&mut response, &received)?;
    expires(&mut response, &caller, found.upload_id).await?;
    Ok(tus(response))
}

/// Hands so many bytes on, which begin at `offset`.
async fn take(
    caller: &Caller,
    (found, offset, comes): (&UploadStat, u64, u64),
    length: Option<u64>,
    (body, headers): (Body, &HeaderMap),
) -> ApiResult<Received> {
    let mut stream = told(body.into_data_stream());
    let received = caller.receive(found, (offset, comes), length, &mut stream).await;
    if received.is_err() {
        linger(Body::from_stream(stream), headers);
    }
    received
}

/// The upload, where its next bytes begin, and the size of the whole if that is told now.
async fn admit(caller: &Caller, id: &str, headers: &HeaderMap) -> ApiResult<(UploadStat, u64, Option<u64>)> {
    let found = caller.open_upload(known_id(caller, id).await?).await?;
    check_version(headers)?;
    if headers.get(header::CONTENT_TYPE).is_none_or(|value| value != OFFSET_OCTETS) {
        return Err(ApiError::invalid(format!("the body of a PATCH is {OFFSET_OCTETS}: say so in Content-Type")));
    }
    check_codings(headers)?;
    let offset = number(headers, OFFSET)?
        .ok_or_else(|| ApiError::invalid("no Upload-Offset is given: ask for it with HEAD, and go on from there"))?;
    Ok((found, offset, number(headers, LENGTH)?))
}

/// Gives an upload up.
pub(crate) async fn delete(caller: Caller, Path(id): Path<String>) -> HttpResult<Response> {
    caller.end_upload(known_id(&caller, &id).await?).await?;
    Ok(tus(StatusCode::NO_CONTENT.into_response()))
}

#[derive(Deserialize)]
pub(crate) struct Page {
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn list(caller: Caller, Query(asked): Query<Page>) -> HttpResult<ResponseBody<Uploads>> {
    let page = caller.uploads(paging(asked.cursor, asked.limit)?).await?;
    Ok(ResponseBody(Uploads { uploads: page.uploads.iter().map(shown).collect(), next_cursor: page.next }))
}

fn shown(found: &UploadStat) -> UploadInfo {
    let upload = &found.upload;
    let (file_id, at, update) = parts::named(&upload.purpose);
    let part_of = match &upload.purpose {
        Purpose::Part { upload_id, .. } => Some(upload_id.to_string()),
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

/// Makes a file of what has all its bytes: after a refusal, or as another one than it was begun for.
pub(crate) async fn finish(
    Keyed(caller): Keyed,
    lock: LockHeader,
    headers: HeaderMap,
    Json(asked): Json<Finish>,
) -> HttpResult<ResponseBody<api::Stat>> {
    let id = known_id(&caller, &asked.upload_id).await?;
    let Finish { file_id, path, owner, update, lock_token, .. } = asked;
    let target = another(&Named { file_id, path, owner, update }, &headers, &lock, lock_token)?;
    Ok(ResponseBody(view::stat(&caller.finish_upload(id, target).await?)))
}

/// What an upload is to become, where that is not what it was begun for.
fn another(
    named: &Named,
    headers: &HeaderMap,
    lock: &LockHeader,
    lock_token: Option<String>,
) -> ApiResult<Option<Target>> {
    let condition = precondition(headers)?;
    (*named != Named::default()).then(|| target(named, condition, lock.proof(lock_token))).transpose()
}

fn describe_received(response: &mut Response, received: &Received) -> ApiResult<()> {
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

/// Says when an upload ends, where it has not become a file.
async fn expires(response: &mut Response, caller: &Caller, id: ContentId) -> ApiResult<()> {
    if let Ok(found) = caller.open_upload(id).await {
        response.headers_mut().insert(EXPIRES, http_date(found.upload.wall_expires_at)?);
    }
    Ok(())
}

fn tus(mut response: Response) -> Response {
    response.headers_mut().insert(HeaderName::from_static(RESUMABLE), HeaderValue::from_static(VERSION));
    response
}

fn check_version(headers: &HeaderMap) -> ApiResult<()> {
    match headers.get(RESUMABLE) {
        Some(version) if version == VERSION => Ok(()),
        Some(_) => Err(ApiError::new(Code::VersionConflict, "this node speaks tus 1.0.0: send Tus-Resumable: 1.0.0")),
        None => Err(ApiError::invalid("no Tus-Resumable is given: send Tus-Resumable: 1.0.0")),
    }
}

fn number(headers: &HeaderMap, name: &str) -> ApiResult<Option<u64>> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let number = value.to_str().ok().and_then(|text| text.trim().parse().ok());
    number.map(Some).ok_or_else(|| ApiError::invalid(format!("{name} is no number of bytes: send one")))
}

/// Who is not logged in does not learn what an id looks like.
async fn known_id(caller: &Caller, text: &str) -> ApiResult<ContentId> {
    match ContentId::parse(text) {
        Some(id) => Ok(id),
        None => {
            caller.user().await?;
            Err(ApiError::new(Code::NotFound, "there is no such upload: its id is 32 hexadecimal digits"))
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
