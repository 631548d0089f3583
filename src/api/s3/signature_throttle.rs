//! Throttles attempts to guess the secrets of imported access keys, which users choose and which may be weak. Each
//! signature check is recorded before the client can learn its result.

use s3s::{HttpResponse, S3ErrorCode, S3Result};

use super::error::{S3ResourceKind, to_s3};
use ringmaster_directory::service::caller::Caller;

/// Returns the result of a step that checks a signature, unless the client is throttled. Other failures, such as an
/// expired URL, are not guesses.
pub(super) fn limit<T>(caller: &Caller, result: S3Result<T>) -> S3Result<T> {
    let is_wrong = result.as_ref().is_err_and(|error| *error.code() == S3ErrorCode::SignatureDoesNotMatch);
    record(caller, is_wrong).and(result)
}

/// Like `limit`, for a check by s3s, which reports a failure as a response.
pub(super) fn limit_verified<T>(caller: &Caller, result: &Result<T, Box<HttpResponse>>) -> S3Result<()> {
    let is_wrong = result.as_ref().is_err_and(|refusal| {
        let document = refusal.body().bytes().unwrap_or_default();
        document.is_empty() || String::from_utf8_lossy(&document).contains("<Code>SignatureDoesNotMatch<")
    });
    record(caller, is_wrong)
}

fn record(caller: &Caller, is_wrong: bool) -> S3Result<()> {
    caller.record_signature(is_wrong).map_err(|error| to_s3(error, S3ResourceKind::Bucket))
}
