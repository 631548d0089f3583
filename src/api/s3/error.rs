//! Converts API errors to S3 errors.

use std::borrow::Cow;

use http::StatusCode;
use s3s::{S3Error, S3ErrorCode};

use ringmaster_directory::error::ApiError;
use ringmaster_protocol::problem::Code;

/// The kind of resource that a request targets. It selects among S3's codes for the same error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum About {
    Bucket,
    Object,
    Upload,
}

/// Converts an API error. Clients retry after 500, 502, 503 and 504, so only errors that a retry may resolve get those
/// statuses.
pub(super) fn of(error: ApiError, about: About) -> S3Error {
    let code = match (error.code, about) {
        (Code::NotFound, About::Bucket) => S3ErrorCode::NoSuchBucket,
        (Code::NotFound, About::Object) => S3ErrorCode::NoSuchKey,
        (Code::NotFound, About::Upload) => S3ErrorCode::NoSuchUpload,
        (Code::AlreadyExists, About::Bucket) => S3ErrorCode::BucketAlreadyOwnedByYou,
        (Code::NotEmpty, About::Bucket) => S3ErrorCode::BucketNotEmpty,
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
    let mut told = S3Error::with_message(code, message(&error, about).to_owned());
    if let Some(status) = status {
        told.set_status_code(status);
    }
    told.set_source(Box::new(Failed(error)));
    told
}

/// The service's message without its advice about the HTTP API, which an S3 client cannot follow.
fn message(error: &ApiError, about: About) -> &str {
    let names_route =
        |hint: &str| ["GET /", "POST /", "PUT /", "PATCH", "DELETE /"].iter().any(|route| hint.contains(route));
    match (error.code, about) {
        (Code::NotFound, About::Bucket) => "the bucket does not exist, or the access key has no access to it",
        (Code::NotFound, About::Object) => "the key does not exist, or the access key has no access to it",
        (Code::NotFound, About::Upload) => "the upload does not exist: it was completed or aborted, or has expired",
        (Code::NotEmpty, About::Bucket) => "the bucket is not empty: delete its objects first",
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
pub(super) struct Failed(pub(super) ApiError);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_of_ours_has_one_of_s3_and_only_what_may_go_well_is_sent_again() {
        let again = [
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
            for about in [About::Bucket, About::Object, About::Upload] {
                let told = of(ApiError::new(*code, "the sentence"), about);
                let status = told.status_code().map_or(0, |status| status.as_u16());
                let sent_again = matches!(status, 500 | 502 | 503 | 504);
                assert_eq!(sent_again, again.contains(code), "{code:?}: {status}");
                let is_reworded = matches!(code, Code::NotFound | Code::NotEmpty);
                assert_eq!(told.message() != Some("the sentence"), is_reworded, "{code:?}");
            }
        }
    }

    #[test]
    fn advice_about_the_http_api_is_left_out() {
        let error = ApiError::invalid("this is a directory: list it with GET /list");
        assert_eq!(of(error, About::Object).message(), Some("this is a directory"));
    }

    #[test]
    fn what_is_missing_is_named() {
        let code = |about| of(ApiError::new(Code::NotFound, ""), about).code().as_str().to_owned();
        assert_eq!(code(About::Bucket), "NoSuchBucket");
        assert_eq!(code(About::Object), "NoSuchKey");
        assert_eq!(code(About::Upload), "NoSuchUpload");
    }
}
