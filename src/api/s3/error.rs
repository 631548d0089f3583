//! Converts API errors to S3 errors.

use std::borrow::Cow;

use http::StatusCode;
use s3s::{S3Error, S3ErrorCode};

use ringmaster_directory::error::ApiError;
use ringmaster_protocol::problem::Code;

/// The kind of resource that a request targets. It selects among S3's codes for the same error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum S3ResourceKind {
    Bucket,
    Object,
    Upload,
}

/// Converts an API error. Clients retry after 500, 502, 503 and 504, so only errors that a retry may resolve get those
/// statuses.
pub(super) fn to_s3(error: ApiError, resource: S3ResourceKind) -> S3Error {
    let code = match (error.code, resource) {
        (Code::NotFound, S3ResourceKind::Bucket) => S3ErrorCode::NoSuchBucket,
        (Code::NotFound, S3ResourceKind::Object) => S3ErrorCode::NoSuchKey,
        (Code::NotFound, S3ResourceKind::Upload) => S3ErrorCode::NoSuchUpload,
        (Code::AlreadyExists, S3ResourceKind::Bucket) => S3ErrorCode::BucketAlreadyOwnedByYou,
        (Code::NotEmpty, S3ResourceKind::Bucket) => S3ErrorCode::BucketNotEmpty,
        (Code::InvalidPath, _) => S3ErrorCode::InvalidArgument,
        (Code::InvalidRequest, _) => S3ErrorCode::InvalidRequest,
        (Code::Unauthenticated, _) => S3ErrorCode::InvalidAccessKeyId,
        // S3 has no error code for a lock that another client holds.
        (Code::Forbidden | Code::Locked, _) => S3ErrorCode::AccessDenied,
        (Code::MethodNotAllowed, _) => S3ErrorCode::MethodNotAllowed,
        (Code::AlreadyExists | Code::NotEmpty | Code::ChangeUnderWay | Code::OffsetConflict, _) => {
            S3ErrorCode::OperationAborted
        }
        (Code::VersionConflict, _) => S3ErrorCode::PreconditionFailed,
        (Code::TooLarge, _) => S3ErrorCode::EntityTooLarge,
        (Code::RangeNotSatisfiable, _) => S3ErrorCode::InvalidRange,
        (Code::ChecksumMismatch, _) => S3ErrorCode::BadDigest,
        (Code::HeadTooLarge, _) => S3ErrorCode::RequestHeaderSectionTooLarge,
        (Code::NotImplemented, _) => S3ErrorCode::NotImplemented,
        (Code::TooManyRequests | Code::Overloaded, _) => S3ErrorCode::SlowDown,
        (
            Code::IssuerUnavailable
            | Code::NoLeader
            | Code::NoFileServer
            | Code::Restoring
            | Code::NoReplicaAvailable
            | Code::OutcomeUnknown,
            _,
        ) => S3ErrorCode::ServiceUnavailable,
        (Code::DataCorrupt | Code::Internal | Code::IdempotencyKeyReused, _) => S3ErrorCode::InternalError,
        (Code::StorageFull | Code::DirectoryFull, _) => S3ErrorCode::Custom("StorageFull".into()),
        (Code::QuotaExceeded, _) => S3ErrorCode::Custom("QuotaExceeded".into()),
    };
    let status = match error.code {
        Code::StorageFull | Code::DirectoryFull | Code::QuotaExceeded => Some(StatusCode::INSUFFICIENT_STORAGE),
        _ => None,
    };
    let mut converted = S3Error::with_message(code, message(&error, resource).to_owned());
    if let Some(status) = status {
        converted.set_status_code(status);
    }
    converted.set_source(Box::new(S3ErrorSource(error)));
    converted
}

/// The service's message without its advice about the HTTP API, which an S3 client cannot follow.
fn message(error: &ApiError, resource: S3ResourceKind) -> &str {
    let names_route =
        |hint: &str| ["GET /", "POST /", "PUT /", "PATCH", "DELETE /"].iter().any(|route| hint.contains(route));
    match (error.code, resource) {
        (Code::NotFound, S3ResourceKind::Bucket) => "the bucket does not exist, or the access key has no access to it",
        (Code::NotFound, S3ResourceKind::Object) => "the key does not exist, or the access key has no access to it",
        (Code::NotFound, S3ResourceKind::Upload) => {
            "the upload does not exist: it was completed or aborted, or has expired"
        }
        (Code::NotEmpty, S3ResourceKind::Bucket) => "the bucket is not empty: delete its objects first",
        (Code::NotEmpty, _) => "the key is a folder that is not empty",
        _ => match error.detail.rsplit_once(": ") {
            Some((problem, hint)) if names_route(hint) => problem,
            _ => &error.detail,
        },
    }
}

/// Builds an S3 error with a code that s3s does not define.
pub(super) fn custom(code: &'static str, status: StatusCode, message: impl Into<Cow<'static, str>>) -> S3Error {
    let mut error = S3Error::with_message(S3ErrorCode::Custom(code.into()), message);
    error.set_status_code(status);
    error
}

/// The source of an S3 error. It carries the internal cause to the request log, and clients never see it.
#[derive(Debug, thiserror::Error)]
#[error("{}: {}", .0.code.as_str(), .0.detail)]
pub(super) struct S3ErrorSource(pub(super) ApiError);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn maps_every_code_and_only_transient_errors_are_retryable() {
        let retryable = [
            Code::TooManyRequests,
            Code::Overloaded,
            Code::IssuerUnavailable,
            Code::NoLeader,
            Code::NoFileServer,
            Code::Restoring,
            Code::NoReplicaAvailable,
            Code::OutcomeUnknown,
            Code::DataCorrupt,
            Code::Internal,
            Code::IdempotencyKeyReused,
        ];
        for code in Code::ALL {
            for resource in [S3ResourceKind::Bucket, S3ResourceKind::Object, S3ResourceKind::Upload] {
                let converted = to_s3(ApiError::new(*code, "the sentence"), resource);
                let status = converted.status_code().map_or(0, |status| status.as_u16());
                let sent_again = matches!(status, 500 | 502 | 503 | 504);
                assert_eq!(sent_again, retryable.contains(code), "{code:?}: {status}");
                let is_reworded = matches!(code, Code::NotFound | Code::NotEmpty);
                assert_eq!(converted.message() != Some("the sentence"), is_reworded, "{code:?}");
            }
        }
    }

    #[test]
    fn advice_about_the_http_api_is_left_out() {
        let error = ApiError::invalid("this is a directory: list it with GET /list");
        assert_eq!(to_s3(error, S3ResourceKind::Object).message(), Some("this is a directory"));
    }

    #[test]
    fn not_found_names_the_missing_resource() {
        let code = |resource| to_s3(ApiError::new(Code::NotFound, ""), resource).code().as_str().to_owned();
        assert_eq!(code(S3ResourceKind::Bucket), "NoSuchBucket");
        assert_eq!(code(S3ResourceKind::Object), "NoSuchKey");
        assert_eq!(code(S3ResourceKind::Upload), "NoSuchUpload");
    }
}
