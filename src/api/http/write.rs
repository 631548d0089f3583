//! `/write` and `/update`: bytes in, raw or as a field of a form.

use axum::Json as ResponseBody;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::linger::{expects_continue, linger};
use super::request::{LockHeader, file_ref, idempotency_key, parse_query, precondition};
use super::routing::{self, Route, content_length};
use super::{App, body, view};
use crate::error::{HttpError, HttpResult};
use crate::headers::condition::ETag;
use crate::headers::dates::mtime;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Described, Length, Storing, Target, path_ref};
use ringmaster_domain::Version;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::Replace;
use ringmaster_protocol::api::FileName;

pub(crate) async fn write(State(node): State<App>, request: Request) -> HttpResult<Response> {
    Ok(answer(node, request, Call::Write).await?)
}

pub(crate) async fn update(State(node): State<App>, request: Request) -> HttpResult<Response> {
    Ok(answer(node, request, Call::Update).await?)
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Call {
    Write,
    Update,
}

#[derive(Deserialize)]
struct Mode {
    /// What is there gets its next version.
    #[serde(default)]
    replace: bool,
}

/// A client that waits with its body and is sent away keeps it, and the connection ends. It says so, because a proxy or a
/// client that went on using the connection would lose its next request.
async fn answer(node: App, request: Request, call: Call) -> ApiResult<Response> {
    let waits = expects_continue(request.headers());
    let result = receive(node, request, call).await;
    if !waits || result.as_ref().is_ok_and(|response| response.status().is_success()) {
        return result;
    }
    let mut response = result.unwrap_or_else(|error| HttpError(error).into_response());
    response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
    Ok(response)
}

async fn receive(node: App, request: Request, call: Call) -> ApiResult<Response> {
    let (parts, body) = request.into_parts();
    let (caller, body) = match routing::route(&node, &parts, body).await {
        Ok((Route::Elsewhere(response), _)) => return Ok(response),
        Ok((Route::Here(caller), body)) => (caller, body),
        Err((error, body)) => return refuse(error, body, &parts.headers),
    };
    let (caller, storing) = match read_head(&parts, caller, call) {
        Ok(read) => read,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let stored = if body::is_multipart(&parts.headers) {
        take_multipart(&caller, storing, parts, body).await?
    } else {
        take_raw(&caller, storing, &parts, body).await?
    };
    answer_of(call, &stored)
}

fn refuse<T>(error: ApiError, body: Body, headers: &HeaderMap) -> ApiResult<T> {
    linger(body, headers);
    Err(error)
}

fn read_head(parts: &Parts, caller: Caller, call: Call) -> ApiResult<(Caller, Storing)> {
    if parts.method != Method::PUT && parts.method != Method::POST {
        return Err(ApiError::invalid("this call takes PUT or POST"));
    }
    body::check_codings(&parts.headers)?;
    if parts.headers.contains_key(header::CONTENT_RANGE) {
        return Err(ApiError::invalid("a part of a file cannot be written (Content-Range): send the whole file"));
    }
    let name: FileName = parse_query(&parts.uri)?;
    let lock = LockHeader::read(&parts.headers)?.proof(None);
    let target = match call {
        Call::Write => {
            let text =
                name.path.as_deref().ok_or_else(|| ApiError::invalid("no path is named: give path=… in the query"))?;
            if name.file_id.is_some() {
                return Err(ApiError::invalid("a new file is named by its path: leave out file_id, or use /update"));
            }
            let at = path_ref(text, name.owner.as_deref())?;
            if parse_query::<Mode>(&parts.uri)?.replace {
                let precondition = precondition(&parts.headers)?;
                Target::Replacing(at, Replace { precondition, lock })
            } else {
                Target::New(at)
            }
        }
        Call::Update => Target::Version { file: file_ref(&name)?, precondition: precondition(&parts.headers)?, lock },
    };
    let length = match content_length(&parts.headers) {
        Some(length) if body::is_multipart(&parts.headers) => Length::AtMost(length),
        Some(length) => Length::Known(length),
        None => Length::Unknown,
    };
    let digest = body::announced_digest(&parts.headers)?;
    Ok((caller.showing(lock).under(idempotency_key(&parts.headers)?)?, Storing { target, length, digest }))
}

async fn take_raw(caller: &Caller, storing: Storing, parts: &Parts, body: Body) -> ApiResult<Stat> {
    let media_type = match body::content_type(&parts.headers) {
        Ok(media_type) => media_type,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let described = Described::changed_at(media_type, mtime(&parts.headers));
    let mut stream = body::told(body.into_data_stream());
    let stored = caller.store(storing, described, &mut stream).await;
    if stored.is_err() {
        linger(Body::from_stream(stream), &parts.headers);
    }
    stored
}

/// Of a form the media type comes with the body, which is asked for when the change could happen.
async fn take_multipart(caller: &Caller, storing: Storing, parts: Parts, body: Body) -> ApiResult<Stat> {
    let admitted = match caller.admit(storing).await {
        Ok(admitted) => admitted,
        Err(error) => return refuse(error, body, &parts.headers),
    };
    let mtime = mtime(&parts.headers);
    let file = body::multipart_file(parts, body).await?;
    admitted.take(Described::changed_at(file.content_type, mtime), &mut body::told(file.bytes)).await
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
