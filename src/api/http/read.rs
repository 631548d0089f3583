//! `/read`: downloads, with conditional and range requests.

use std::ops::Range;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine as _;

use super::request::{Query, conditions, file_ref};
use super::tickets::{DownloadCaller, attachment};
use crate::error::{HttpError, HttpResult};
use crate::headers::condition::{ConditionOutcome, ETag, range_applies};
use crate::headers::dates;
use crate::headers::range::{RangeSelection, content_range, select_range, unsatisfied_range};
use crate::media_type;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::response::{ContentStat, Stat};
use ringmaster_domain::terms::FileRef;
use ringmaster_domain::{Version, WallTime};
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::problem::Code;
use ringmaster_protocol::versions::ReadFileQuery;

/// A cache must revalidate before each use, so that a revoked permission takes effect at once.
pub(super) const CACHE_CONTROL: &str = "private, no-cache, no-transform";

pub(crate) async fn read(
    DownloadCaller(caller): DownloadCaller,
    method: Method,
    headers: HeaderMap,
    Query(name): Query<ReadFileQuery>,
) -> HttpResult<Response> {
    let version = name.version.map(Version);
    let file = file_ref(&FileSelector { file_id: name.file_id, path: name.path, owner: name.owner })?;
    let mut response = content(&caller, file, version, method, headers).await?;
    if let Some(name) = &name.download {
        response.headers_mut().insert(header::CONTENT_DISPOSITION, attachment(name)?);
    }
    Ok(response)
}

/// Serves a file's content according to the conditional and `Range` headers. REST, WebDAV and links share this logic.
pub(crate) async fn content(
    caller: &Caller,
    file: FileRef,
    version: Option<Version>,
    method: Method,
    headers: HeaderMap,
) -> ApiResult<Response> {
    content_dated(caller, file, version, method, headers, |stat| stat.modified_at).await
}

/// Like [`content`], but `last_modified` gives the `Last-Modified` date.
pub(crate) async fn content_dated(
    caller: &Caller,
    file: FileRef,
    version: Option<Version>,
    method: Method,
    headers: HeaderMap,
    last_modified: fn(&Stat) -> WallTime,
) -> ApiResult<Response> {
    let request = DownloadRequest { method, headers, last_modified };
    let (head, bytes) = caller.open(file, version, |stat, content| request.response_head(stat, content)).await?;
    Ok(match bytes {
        Some(bytes) => Response::from_parts(head.into_parts().0, Body::from_stream(bytes)),
        None => head,
    })
}

/// The parts of a download request that are evaluated against the version that is opened.
struct DownloadRequest {
    method: Method,
    headers: HeaderMap,
    last_modified: fn(&Stat) -> WallTime,
}

/// The range for a response without file content.
const EMPTY_RANGE: Range<u64> = 0..0;

impl DownloadRequest {
    /// Returns the response head and the byte range to send.
    fn response_head(&self, stat: &Stat, content: &ContentStat) -> ApiResult<(Response, Range<u64>)> {
        let etag = ETag { file_id: stat.file_id, version: content.version };
        let modified = (self.last_modified)(stat);
        match dates::evaluate(&self.headers, conditions(&self.headers)?.evaluate(Some(etag), true), modified) {
            ConditionOutcome::Proceed => {}
            ConditionOutcome::NotModified => {
                let (etag, date) = (etag.to_string(), dates::http_date(modified));
                let head = [(header::ETAG, etag), (header::LAST_MODIFIED, date)];
                return Ok(((StatusCode::NOT_MODIFIED, head).into_response(), EMPTY_RANGE));
            }
            ConditionOutcome::Failed => {
                return Err(ApiError::new(
                    Code::VersionConflict,
                    "the file has changed and does not satisfy If-Match or If-Unmodified-Since: read it again",
                ));
            }
        }
        let size = content.size;
        let range = self
            .headers
            .get(header::RANGE)
            .filter(|_| self.method == Method::GET && range_applies(&self.headers, etag));
        let (status, range) = match range
            .and_then(|value| value.to_str().ok())
            .map_or(RangeSelection::Full, |text| select_range(text, size))
        {
            RangeSelection::Full => (StatusCode::OK, 0..size),
            RangeSelection::Part(range) => (StatusCode::PARTIAL_CONTENT, range),
            RangeSelection::Unsatisfiable => return Ok((range_not_satisfiable(size), EMPTY_RANGE)),
        };
        let head = head(status, (modified, content, etag), media_type::of(stat).unwrap_or_default(), &range)?;
        Ok((head, if self.method == Method::HEAD { EMPTY_RANGE } else { range }))
    }
}

fn head(
    status: StatusCode,
    (modified, content, etag): (WallTime, &ContentStat, ETag),
    media_type: &str,
    range: &Range<u64>,
) -> ApiResult<Response> {
    let value = |text: String| HeaderValue::from_str(&text).map_err(ApiError::internal);
    let mut response = status.into_response();
    let headers = response.headers_mut();
    let content_type = HeaderValue::from_str(media_type);
    headers.insert(header::CONTENT_TYPE, content_type.unwrap_or(HeaderValue::from_static("application/octet-stream")));
    headers.insert(header::CONTENT_LENGTH, HeaderValue::from(range.end - range.start));
    headers.insert(header::ACCEPT_RANGES, HeaderValue::from_static("bytes"));
    headers.insert(header::ETAG, value(etag.to_string())?);
    headers.insert(header::LAST_MODIFIED, value(dates::http_date(modified))?);
    if let Some(sha256) = content.sha256 {
        let digest = base64::engine::general_purpose::STANDARD.encode(sha256.0);
        headers.insert("repr-digest", value(format!("sha-256=:{digest}:"))?);
    }
    // Whether its type is declared or inferred, a user's file runs no script in this origin.
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static(CACHE_CONTROL));
    if status == StatusCode::PARTIAL_CONTENT {
        headers.insert(header::CONTENT_RANGE, value(content_range(range, content.size))?);
    }
    Ok(response)
}

fn range_not_satisfiable(size: u64) -> Response {
    let error =
        ApiError::new(Code::RangeNotSatisfiable, format!("the file has {size} bytes: request a range within it"));
    let mut response = HttpError(error).into_response();
    if let Ok(value) = HeaderValue::from_str(&unsatisfied_range(size)) {
        response.headers_mut().insert(header::CONTENT_RANGE, value);
    }
    response
}
