//! Evaluates `If-Match`, `If-None-Match` and `If-Unmodified-Since` for a request that changes an entry.

use axum::http::HeaderMap;

use super::request::conditions;
use crate::headers::condition::ExpectedEntry;
use crate::headers::dates::unmodified_since;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::WallTime;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::FileRef;
use ringmaster_protocol::api::IDEMPOTENCY_KEY;
use ringmaster_protocol::problem::Code;

/// Returns the state that the commit of a REST call requires of `file`.
///
/// # Errors
/// As for [`expected_dated`]. Also when a condition needs the current entry and the request has an idempotency key: a
/// retry would see the effect of the first attempt and get a different response.
pub(crate) async fn expected(caller: &Caller, file: &FileRef, headers: &HeaderMap) -> ApiResult<ExpectedEntry> {
    if headers.contains_key(IDEMPOTENCY_KEY) && conditions(headers)?.expected(unmodified_since(headers)).is_none() {
        return Err(ApiError::invalid(
            "Idempotency-Key cannot be combined with If-Unmodified-Since or with a file's ETag in If-None-Match: send If-Match \
             with the ETag that the file must have",
        ));
    }
    expected_dated(caller, file, headers, |stat| stat.modified_at).await
}

/// Returns the state that the commit requires of `file`. `last_modified` gives the API's `Last-Modified` date.
///
/// # Errors
/// When a header is not valid, or a condition is already known to be false.
pub(crate) async fn expected_dated(
    caller: &Caller,
    file: &FileRef,
    headers: &HeaderMap,
    last_modified: fn(&Stat) -> WallTime,
) -> ApiResult<ExpectedEntry> {
    let (conditions, since) = (conditions(headers)?, unmodified_since(headers));
    if let Some(expected) = conditions.expected(since) {
        return Ok(expected);
    }
    match caller.stat(file.clone()).await {
        Ok(stat) => conditions.expected_of(since, Some((&stat, last_modified(&stat).0 / 1000))),
        Err(error) if error.code == Code::NotFound => conditions.expected_of(since, None),
        Err(error) => Err(error),
    }
}
