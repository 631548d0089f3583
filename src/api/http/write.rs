//! `/write` and `/update`: uploads a file as a raw body or as a form field.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::conditional::expected;
use super::digests::Digests;
use super::linger::linger;
use super::request::{LockHeader, check_new, file_ref, parse_query};
use super::routing::{self, Route, content_length};
use super::{App, body, view};
use crate::error::HttpResult;
use crate::headers::condition::{ETag, Expected};
use crate::headers::dates::mtime;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Described, Length, Storing, Target, path_ref};
use ringmaster_domain::Version;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::problem::Code;

pub(crate) async fn write(State(node): State<App>, request: Request) -> HttpResult<Response> {
    Ok(receive(node, request, Call::Write).await?)
}

pub(crate) async fn update(State(node): State<App>, request: Request) -> HttpResult<Response> {
    Ok(receive(node, request, Call::Update).await?)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Write,
    Update,
}

#[derive(Deserialize)]
struct Mode {
    /// Replaces an existing file with a new version.
    #[serde(default)]
    replace: bool,
}

async fn receive(node: App, request: Request, call: Call) -> ApiResult<Response> {
    let (parts, body) = request.into_parts();
    let (caller, body) = match routing::route(&node, &parts, body).await {
        Ok((Route::Elsewhere(response), _)) => return Ok(response),
        Ok((Route::Here(caller), body)) => (caller, body),
        Err((error, body)) => return refuse(error, body, &parts.headers),
    };
    let (caller, storing, digests) = match read_head(&parts, caller, call).await {
        Ok(read) => read,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    // With `replace=true`, only a condition makes the target a new file.
    let expects_absent = matches!(storing.target, Target::New(_)) && parse_query::<Mode>(&parts.uri)?.replace;
    let stored = if body::is_multipart(&parts.headers) {
        take_multipart(&caller, storing, &digests, parts, body).await
    } else {
        take_raw(&caller, storing, &digests, &parts, body).await
    };
    match stored {
        Ok(stat) => answer_of(call, &stat),
        Err(error) if expects_absent && error.code == Code::AlreadyExists => Err(Expected::failed()),
        Err(error) => Err(digests.explain(error)),
    }
}

fn refuse<T>(error: ApiError, body: Body, headers: &HeaderMap) -> ApiResult<T> {
    linger(body, headers);
    Err(error)
}

async fn read_head(parts: &Parts, caller: Caller, call: Call) -> ApiResult<(Caller, Storing, Digests)> {
    if parts.method != Method::PUT && parts.method != Method::POST {
        return Err(ApiError::invalid("method not allowed: use PUT or POST"));
    }
    body::check_codings(&parts.headers)?;
    let name: FileName = parse_query(&parts.uri)?;
    let lock = LockHeader::read(&parts.headers)?.proof(None);
    let target = match call {
        Call::Write => {
            let text = name
                .path
                .as_deref()
                .ok_or_else(|| ApiError::invalid("no path is specified: send path=… in the query"))?;
            if name.file_id.is_some() {
                return Err(ApiError::invalid("a new file is identified by its path: omit file_id, or use /update"));
            }
            let at = path_ref(text, name.owner.as_deref())?;
            if parse_query::<Mode>(&parts.uri)?.replace {
                expected(&caller, &FileRef::Path(at.clone()), &parts.headers).await?.target(at, lock)
            } else {
                check_new(&parts.headers)?;
                Target::New(at)
            }
        }
        Call::Update => {
            let file = file_ref(&name)?;
            let precondition = expected(&caller, &file, &parts.headers).await?.precondition();
            Target::Version { file, precondition, lock }
        }
    };
    let length = match content_length(&parts.headers) {
        Some(length) if body::is_multipart(&parts.headers) => Length::AtMost(length),
        Some(length) => Length::Known(length),
        None => Length::Unknown,
    };
    let (key, digests) = routing::key_and_digests(parts)?;
    Ok((caller.showing(lock).under(key)?, Storing { target, length, digest: digests.sha256() }, digests))
}

async fn take_raw(caller: &Caller, storing: Storing, digests: &Digests, parts: &Parts, body: Body) -> ApiResult<Stat> {
    let media_type = match body::content_type(&parts.headers) {
        Ok(media_type) => media_type,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let described = Described::changed_at(media_type, mtime(&parts.headers));
    let mut stream = digests.check(body::told(body.into_data_stream()));
    let stored = caller.store(storing, described, &mut stream).await;
    if stored.is_err() {
        linger(Body::from_stream(stream), &parts.headers);
    }
    stored
}

/// Stores a form's file. Its media type is inside the body, so the write is admitted first, before any of the body is
/// read.
async fn take_multipart(
    caller: &Caller,
    storing: Storing,
    digests: &Digests,
    parts: Parts,
    body: Body,
) -> ApiResult<Stat> {
    let admitted = match caller.admit(storing).await {
        Ok(admitted) => admitted,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let mtime = mtime(&parts.headers);
    let file = body::multipart_file(parts, body).await?;
    admitted.take(Described::changed_at(file.content_type, mtime), &mut digests.check(file.bytes)).await
}

fn answer_of(call: Call, stat: &Stat) -> ApiResult<Response> {
    let first = stat.content.as_ref().is_some_and(|content| content.version == Version(1));
    let status = if call == Call::Write && first { StatusCode::CREATED } else { StatusCode::OK };
    let mut response = (status, ResponseBody(view::stat(stat))).into_response();
    if let Some(content) = &stat.content {
        let etag = ETag { file_id: stat.file_id, version: content.version }.to_string();
        response.headers_mut().insert(header::ETAG, HeaderValue::from_str(&etag).map_err(ApiError::internal)?);
    }
    Ok(response)
}
