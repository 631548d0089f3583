//! `/write` and `/update`: uploads a file as a raw body or as a form field.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::conditional::expected;
use super::digests::RequestDigests;
use super::linger::linger;
use super::request::{LockHeader, check_new, file_ref, parse_query};
use super::write_routing::{self, UploadRoute, content_length};
use super::{SharedNode, body, view};
use crate::error::HttpResult;
use crate::headers::condition::{ETag, ExpectedEntry};
use crate::headers::dates::mtime;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{ContentMetadata, DeclaredLength, StoreRequest, StoreTarget, path_ref};
use ringmaster_domain::Version;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;

pub(crate) async fn write(State(node): State<SharedNode>, request: Request) -> HttpResult<Response> {
    Ok(receive(node, request, WriteEndpoint::Write).await?)
}

pub(crate) async fn update(State(node): State<SharedNode>, request: Request) -> HttpResult<Response> {
    Ok(receive(node, request, WriteEndpoint::Update).await?)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteEndpoint {
    Write,
    Update,
}

#[derive(Deserialize)]
struct WriteModeQuery {
    /// Replaces an existing file with a new version.
    #[serde(default)]
    replace: bool,
}

async fn receive(node: SharedNode, request: Request, endpoint: WriteEndpoint) -> ApiResult<Response> {
    let (parts, body) = request.into_parts();
    let (caller, body) = match write_routing::route(&node, &parts, body).await {
        Ok((UploadRoute::Redirect(response), _)) => return Ok(response),
        Ok((UploadRoute::Local(caller), body)) => (caller, body),
        Err((error, body)) => return refuse(error, body, &parts.headers),
    };
    let (caller, store_request, digests) = match read_head(&parts, caller, endpoint).await {
        Ok(read) => read,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    // With `replace=true`, the target is `New` only if a conditional header requires the file to be absent. An existing
    // file is then a failed precondition.
    let expects_absent =
        matches!(store_request.target, StoreTarget::New(_)) && parse_query::<WriteModeQuery>(&parts.uri)?.replace;
    let stored = if body::is_multipart(&parts.headers) {
        store_multipart(&caller, store_request, &digests, parts, body).await
    } else {
        store_raw(&caller, store_request, &digests, &parts, body).await
    };
    match stored {
        Ok(stat) => stored_response(endpoint, &stat),
        Err(error) if expects_absent && error.code == Code::AlreadyExists => Err(ExpectedEntry::failed()),
        Err(error) => Err(digests.explain(error)),
    }
}

fn refuse<T>(error: ApiError, body: Body, headers: &HeaderMap) -> ApiResult<T> {
    linger(body, headers);
    Err(error)
}

async fn read_head(
    parts: &Parts,
    caller: Caller,
    endpoint: WriteEndpoint,
) -> ApiResult<(Caller, StoreRequest, RequestDigests)> {
    if parts.method != Method::PUT && parts.method != Method::POST {
        return Err(ApiError::invalid("method not allowed: use PUT or POST"));
    }
    body::check_codings(&parts.headers)?;
    let name: FileSelector = parse_query(&parts.uri)?;
    let lock = LockHeader::read(&parts.headers)?.proof(None);
    let target = match endpoint {
        WriteEndpoint::Write => {
            let text = name
                .path
                .as_deref()
                .ok_or_else(|| ApiError::invalid("no path is specified: send path=… in the query"))?;
            if name.file_id.is_some() {
                return Err(ApiError::invalid("a new file is identified by its path: omit file_id, or use /update"));
            }
            let at = path_ref(text, name.owner.as_deref())?;
            if parse_query::<WriteModeQuery>(&parts.uri)?.replace {
                expected(&caller, &FileRef::Path(at.clone()), &parts.headers).await?.target(at, lock)
            } else {
                check_new(&parts.headers)?;
                StoreTarget::New(at)
            }
        }
        WriteEndpoint::Update => {
            let file = file_ref(&name)?;
            let precondition = expected(&caller, &file, &parts.headers).await?.precondition();
            StoreTarget::Version { file, precondition, lock }
        }
    };
    let length = match content_length(&parts.headers) {
        Some(length) if body::is_multipart(&parts.headers) => DeclaredLength::AtMost(length),
        Some(length) => DeclaredLength::Known(length),
        None => DeclaredLength::Unknown,
    };
    let (key, digests) = write_routing::key_and_digests(parts)?;
    Ok((
        caller.with_lock_tokens(lock).with_idempotency_key(key)?,
        StoreRequest { target, length, digest: digests.sha256() },
        digests,
    ))
}

async fn store_raw(
    caller: &Caller,
    store_request: StoreRequest,
    digests: &RequestDigests,
    parts: &Parts,
    body: Body,
) -> ApiResult<Stat> {
    let media_type = match body::content_type(&parts.headers) {
        Ok(media_type) => media_type,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let metadata = ContentMetadata::with_mtime(media_type, mtime(&parts.headers));
    let mut stream = digests.check(body::with_string_errors(body.into_data_stream()));
    let stored = caller.store(store_request, metadata, &mut stream).await;
    if stored.is_err() {
        linger(Body::from_stream(stream), &parts.headers);
    }
    stored
}

/// Stores a form's file. Its media type is inside the body, so the write is admitted first, before any of the body is
/// read.
async fn store_multipart(
    caller: &Caller,
    store_request: StoreRequest,
    digests: &RequestDigests,
    parts: Parts,
    body: Body,
) -> ApiResult<Stat> {
    let admitted = match caller.admit(store_request).await {
        Ok(admitted) => admitted,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let mtime = mtime(&parts.headers);
    let file = body::multipart_file(parts, body).await?;
    admitted.receive(ContentMetadata::with_mtime(file.content_type, mtime), &mut digests.check(file.bytes)).await
}

fn stored_response(endpoint: WriteEndpoint, stat: &Stat) -> ApiResult<Response> {
    let first = stat.content.as_ref().is_some_and(|content| content.version == Version(1));
    let status = if endpoint == WriteEndpoint::Write && first { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = (status, ResponseBody(view::stat(stat))).into_response();
    if let Some(content) = &stat.content {
        let etag = ETag { file_id: stat.file_id, version: content.version }.to_string();
        response.headers_mut().insert(header::ETAG, HeaderValue::from_str(&etag).map_err(ApiError::internal)?);
    }
    Ok(response)
}
