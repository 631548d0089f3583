//! Per-request state for logs and metrics.

use std::sync::Arc;

use http::StatusCode;
use parking_lot::Mutex;
use s3s::S3Error;
use s3s::path::S3Path;

use super::error::S3ErrorSource;
use ringmaster_directory::service::shedding::InFlightRequest;

/// Collects a request's operation, target and error while it is processed.
#[derive(Clone)]
pub(super) struct S3RequestContext {
    id: Arc<str>,
    state: Arc<Mutex<S3RequestState>>,
}

/// The bucket and the key that a request names.
#[derive(Clone, Default)]
pub(super) struct S3RequestSubject {
    pub(super) bucket: Option<Box<str>>,
    pub(super) key: Option<Box<str>>,
}

#[derive(Default)]
struct S3RequestState {
    operation: &'static str,
    subject: S3RequestSubject,
    in_flight: Option<InFlightRequest>,
    code: String,
    cause: String,
}

impl S3RequestContext {
    pub(super) fn new(id: &str) -> Self {
        Self { id: id.into(), state: Arc::default() }
    }

    fn with<T>(&self, read: impl FnOnce(&mut S3RequestState) -> T) -> T {
        read(&mut self.state.lock())
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Records the operation, and the bucket and key that it is about.
    pub(super) fn set_operation(&self, operation: &str, path: &S3Path) {
        self.with(|state| {
            state.operation = OPERATIONS.iter().find(|known| **known == operation).copied().unwrap_or("other");
            state.subject = match path {
                S3Path::Root => S3RequestSubject::default(),
                S3Path::Bucket { bucket } => S3RequestSubject { bucket: Some(bucket.clone()), key: None },
                S3Path::Object { bucket, key } => {
                    S3RequestSubject { bucket: Some(bucket.clone()), key: Some(key.clone()) }
                }
            };
        });
    }

    pub(super) fn subject(&self) -> S3RequestSubject {
        self.with(|state| state.subject.clone())
    }

    pub(super) fn set_in_flight(&self, in_flight: Option<InFlightRequest>) {
        self.with(|state| state.in_flight = in_flight);
    }

    pub(super) fn operation(&self) -> &'static str {
        self.with(|state| if state.operation.is_empty() { "other" } else { state.operation })
    }

    /// Records an outgoing error for the log, and adds the request id to it.
    pub(super) fn record_error(&self, mut error: S3Error) -> S3Error {
        self.with(|state| {
            state.code = error.code().as_str().to_owned();
            let failed = error.source().and_then(|source| source.downcast_ref::<S3ErrorSource>());
            state.cause = match (failed, error.source()) {
                (Some(S3ErrorSource(failed)), _) => failed.cause.clone().unwrap_or_default(),
                (None, Some(source)) => source.to_string(),
                (None, None) => String::new(),
            };
        });
        error.set_request_id(&*self.id);
        error
    }

    /// Extracts the error code from a response body, the only place where s3s reports why it refused a request itself.
    pub(super) fn read_code(&self, response: &[u8]) {
        let text = String::from_utf8_lossy(response);
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
        self.with(|state| {
            if state.code.is_empty() {
                state.code = code.unwrap_or_default().to_owned();
            }
        });
    }

    /// The one place where a failed request is logged.
    pub(super) fn log(&self, span: &tracing::Span, status: StatusCode) {
        let operation = self.operation();
        span.record("call", operation);
        self.with(|state| {
            state.in_flight = None;
            let (code, cause, status) = (state.code.as_str(), state.cause.as_str(), status.as_u16());
            match status {
                500 => tracing::error!(code, cause, "request failed"),
                501.. => tracing::warn!(code, cause, status, "request not served"),
                400.. => tracing::debug!(code, cause, status, "request rejected"),
                _ => tracing::debug!(status, "request completed"),
            }
        });
    }
}

/// The operations that have their own metric label. All others count as `other`.
const OPERATIONS: [&str; 33] = [
    "AbortMultipartUpload",
    "CompleteMultipartUpload",
    "CopyObject",
    "CreateBucket",
    "CreateMultipartUpload",
    "DeleteBucket",
    "DeleteObject",
    "DeleteObjectTagging",
    "DeleteObjects",
    "GetBucketAcl",
    "GetBucketLocation",
    "GetBucketVersioning",
    "GetObject",
    "GetObjectAcl",
    "GetObjectAttributes",
    "GetObjectTagging",
    "HeadBucket",
    "HeadObject",
    "ListBuckets",
    "ListMultipartUploads",
    "ListObjectVersions",
    "ListObjects",
    "ListObjectsV2",
    "ListParts",
    "PutBucketAcl",
    "PutObject",
    "PutObjectAcl",
    "PutObjectTagging",
    "UploadPart",
    "UploadPartCopy",
    "GetBucketPolicy",
    "GetBucketTagging",
    "GetBucketEncryption",
];
