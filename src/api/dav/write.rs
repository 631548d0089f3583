//! The WebDAV PUT handler.

use axum::body::Body;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::IntoResponse;

use super::change::check_parent;
use super::conditions::MatchedConditions;
use super::error::{DavError, DavResult};
use super::url::DavPath;
use super::verify::{BodyClaims, VerifiedDavBody};
use crate::headers::condition::{ETag, ExpectedEntry};
use crate::headers::dates::mtime;
use crate::http::body::{check_codings, content_type, with_string_errors};
use crate::http::digests::RequestDigests;
use crate::http::linger::linger;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::caller::Caller;
use ringmaster_directory::service::files::{ContentMetadata, DeclaredLength, StoreRequest, StoreTarget};
use ringmaster_domain::Version;
use ringmaster_protocol::api::MTIME;
use ringmaster_protocol::problem::Code;

/// Request headers with which a client sends only a part of a file. Storing that part as the file would destroy the
/// rest.
const PARTIAL_WRITE_HEADERS: [&str; 4] = ["Content-Range", "Range", "X-Update-Range", "OC-Chunked"];

/// Creates a file, or replaces an existing file with its next version, in one commit.
pub(super) async fn put(
    caller: &Caller,
    path: &DavPath,
    parts: &Parts,
    body: Body,
    matched: &MatchedConditions,
) -> DavResult {
    let (request, metadata, claims, digests) = match parse_headers(caller, path, &parts.headers, matched).await {
        Ok(read) => read,
        Err(error) => {
            linger(body, &parts.headers);
            return Err(error);
        }
    };
    let expects_absent = matches!(request.target, StoreTarget::New(_));
    let mut stream = VerifiedDavBody::new(digests.check(with_string_errors(body.into_data_stream())), claims);
    let stored = match caller.store(request, metadata, &mut stream).await {
        Ok(stored) => stored,
        Err(error) => {
            let (rest, mismatch) = stream.into_parts();
            linger(Body::from_stream(rest), &parts.headers);
            return Err(to_dav_error(mismatch.unwrap_or_else(|| digests.explain(error)), expects_absent));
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

async fn parse_headers(
    caller: &Caller,
    path: &DavPath,
    headers: &HeaderMap,
    matched: &MatchedConditions,
) -> Result<(StoreRequest, ContentMetadata, BodyClaims, RequestDigests), DavError> {
    check_codings(headers)?;
    if let Some(name) = PARTIAL_WRITE_HEADERS.into_iter().find(|name| headers.contains_key(*name)) {
        return Err(ApiError::invalid(format!("partial writes are not supported ({name}): send the whole file")).into());
    }
    let (claims, digests) = (BodyClaims::of(headers)?, RequestDigests::of(headers)?);
    check_parent(caller, path).await?;
    let target = matched.expected(caller, path, headers).await?.target(path.at(), matched.proof_of_file());
    let length = claims.length.map_or(DeclaredLength::Unknown, DeclaredLength::Known);
    let metadata = ContentMetadata::with_mtime(content_type(headers)?, mtime(headers));
    Ok((StoreRequest { target, length, digest: digests.sha256() }, metadata, claims, digests))
}

fn to_dav_error(error: ApiError, expects_absent: bool) -> DavError {
    if expects_absent && error.code == Code::AlreadyExists {
        return ExpectedEntry::failed().into();
    }
    // The target is a directory.
    DavError::remap(error, Code::AlreadyExists, StatusCode::METHOD_NOT_ALLOWED)
}
