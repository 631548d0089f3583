//! The WebDAV PUT handler.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;

use super::change::check_parent;
use super::conditions::Shown;
use super::error::{Answer, Refusal};
use super::url::Place;
use super::verify::{Claims, Verified};
use crate::headers::condition::{ETag, Expected};
use crate::headers::dates::mtime;
use crate::http::body::{check_codings, content_type, told};
use crate::http::digests::Digests;
use crate::http::linger::linger;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{Described, Length, Storing, Target};
use ringmaster_domain::Version;
use ringmaster_protocol::api::MTIME;
use ringmaster_protocol::problem::Code;

/// Request headers with which a client sends only a part of a file. Storing that part as the file would destroy the rest.
const PARTIAL: [&str; 4] = ["Content-Range", "Range", "X-Update-Range", "OC-Chunked"];

/// Creates a file, or replaces an existing file with its next version, in one commit.
pub(super) async fn put(caller: &Caller, place: &Place, parts: &Parts, body: Body, shown: &Shown) -> Answer {
    let (storing, described, claims, digests) = match read_head(caller, place, &parts.headers, shown).await {
        Ok(read) => read,
        Err(refusal) => {
            linger(body, &parts.headers);
            return Err(refusal);
        }
    };
    let expects_absent = matches!(storing.target, Target::New(_));
    let mut stream = Verified::new(digests.check(told(body.into_data_stream())), claims);
    let stored = match caller.store(storing, described, &mut stream).await {
        Ok(stored) => stored,
        Err(error) => {
            let (rest, mismatch) = stream.into_parts();
            linger(Body::from_stream(rest), &parts.headers);
            return Err(refused(mismatch.unwrap_or_else(|| digests.explain(error)), expects_absent));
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
) -> Result<(Storing, Described, Claims, Digests), Refusal> {
    check_codings(headers)?;
    if let Some(name) = PARTIAL.into_iter().find(|name| headers.contains_key(*name)) {
        return Err(ApiError::invalid(format!("partial writes are not supported ({name}): send the whole file")).into());
    }
    let (claims, digests) = (Claims::of(headers)?, Digests::of(headers)?);
    check_parent(caller, place).await?;
    let target = shown.expected(caller, place, headers).await?.target(place.at(), shown.proof_of_file());
    let length = claims.length.map_or(Length::Unknown, Length::Known);
    let described = Described::changed_at(content_type(headers)?, mtime(headers));
    Ok((Storing { target, length, digest: digests.sha256() }, described, claims, digests))
}

fn refused(error: ApiError, expects_absent: bool) -> Refusal {
    if expects_absent && error.code == Code::AlreadyExists {
        return Expected::failed().into();
    }
    // The target is a directory.
    Refusal::of(error, Code::AlreadyExists, StatusCode::METHOD_NOT_ALLOWED)
}
