//! PUT.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;

use super::change::check_parent;
use super::conditions::Shown;
use super::error::{Answer, Refusal};
use super::url::Place;
use crate::headers::condition::{ETag, Tags};
use crate::headers::dates::mtime;
use crate::http::body::{announced_digest, check_codings, content_type, told};
use crate::http::linger::linger;
use crate::http::request::conditions;
use crate::http::routing::content_length;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Described, Length, Storing, Target};
use ringmaster_domain::Version;
use ringmaster_protocol::api::MTIME;
use ringmaster_protocol::problem::Code;

/// What is there gets its next version, in one commit.
pub(super) async fn put(caller: &Caller, place: &Place, parts: &Parts, body: Body, shown: &Shown) -> Answer {
    let (storing, described) = match read_head(caller, place, &parts.headers, shown).await {
        Ok(read) => read,
        Err(refusal) => {
            linger(body, &parts.headers);
            return Err(refusal);
        }
    };
    let mut stream = told(body.into_data_stream());
    let stored = match caller.store(storing, described, &mut stream).await {
        Ok(stored) => stored,
        Err(error) => {
            linger(Body::from_stream(stream), &parts.headers);
            return Err(refused(error, &parts.headers));
        }
    };
    let version = stored.content.as_ref().map_or(Version(1), |content| content.version);
    let status = if version == Version(1) { StatusCode::CREATED } else { StatusCode::NO_CONTENT };
    let mut response = status.into_response();
    let etag = ETag { file_id: stored.file_id, version }.to_string();
    response.headers_mut().insert(header::ETAG, HeaderValue::from_str(&etag).map_err(ApiError::internal)?);
    if mtime(&parts.headers).is_some() {
        response.headers_mut().insert(HeaderName::from_static(MTIME), HeaderValue::from_static("accepted"));
    }
    Ok(response)
}

async fn read_head(
    caller: &Caller,
    place: &Place,
    headers: &HeaderMap,
    shown: &Shown,
) -> Result<(Storing, Described), Refusal> {
    check_codings(headers)?;
    if headers.contains_key(header::CONTENT_RANGE) {
        return Err(ApiError::invalid("a part of a file cannot be written (Content-Range): send the whole file").into());
    }
    let target = match conditions(headers)?.if_none_match {
        Some(Tags::Any) => Target::New(place.at()),
        Some(Tags::List(_)) => {
            let detail = "If-None-Match takes * here, for a file that is not there yet: send If-Match for one that is";
            return Err(ApiError::invalid(detail).into());
        }
        None => Target::Replacing(place.at(), shown.replace(headers)?),
    };
    check_parent(caller, place).await?;
    let length = content_length(headers).map_or(Length::Unknown, Length::Known);
    let described = Described::changed_at(content_type(headers)?, mtime(headers));
    Ok((Storing { target, length, digest: announced_digest(headers)? }, described))
}

fn refused(error: ApiError, headers: &HeaderMap) -> Refusal {
    // Of a file it was asked that there be none; otherwise a directory stands where the file is to go.
    let asked = headers.contains_key(header::IF_NONE_MATCH);
    let status = if asked { StatusCode::PRECONDITION_FAILED } else { StatusCode::METHOD_NOT_ALLOWED };
    Refusal::of(error, Code::AlreadyExists, status)
}
