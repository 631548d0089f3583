//! Per-request state for logs and metrics.

use std::sync::Arc;

use http::StatusCode;
use parking_lot::Mutex;
use s3s::S3Error;
use s3s::path::S3Path;

use super::error::Failed;
use ringmaster_directory::service::shedding::InFlightRequest;

/// Collects a request's operation, target and error while it is processed.
#[derive(Clone)]
pub(super) struct RequestContext {
    id: Arc<str>,
    noted: Arc<Mutex<Noted>>,
}

/// The bucket and the key that a request names.
#[derive(Clone, Default)]
pub(super) struct Subject {
    pub(super) bucket: Option<Box<str>>,
    pub(super) key: Option<Box<str>>,
}

#[derive(Default)]
struct Noted {
    call: &'static str,
    subject: Subject,
    in_hand: Option<InFlightRequest>,
    code: String,
    cause: String,
}

impl RequestContext {
    pub(super) fn new(id: &str) -> Self {
        Self { id: id.into(), noted: Arc::default() }
    }

    fn with<T>(&self, read: impl FnOnce(&mut Noted) -> T) -> T {
        read(&mut self.noted.lock())
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    /// Records the operation, and the bucket and key that it is about.
    pub(super) fn begins(&self, call: &str, path: &S3Path) {
        self.with(|noted| {
            noted.call = CALLS.iter().find(|known| **known == call).copied().unwrap_or("other");
            noted.subject = match path {
                S3Path::Root => Subject::default(),
                S3Path::Bucket { bucket } => Subject { bucket: Some(bucket.clone()), key: None },
                S3Path::Object { bucket, key } => Subject { bucket: Some(bucket.clone()), key: Some(key.clone()) },
            };
        });
    }

    pub(super) fn subject(&self) -> Subject {
        self.with(|noted| noted.subject.clone())
    }

    pub(super) fn holds(&self, in_hand: Option<InFlightRequest>) {
        self.with(|noted| noted.in_hand = in_hand);
    }

    pub(super) fn call(&self) -> &'static str {
        self.with(|noted| if noted.call.is_empty() { "other" } else { noted.call })
    }

    /// Records an outgoing error for the log, and adds the request id to it.
    pub(super) fn note(&self, mut error: S3Error) -> S3Error {
        self.with(|noted| {
            noted.code = error.code().as_str().to_owned();
            let failed = error.source().and_then(|source| source.downcast_ref::<Failed>());
            noted.cause = match (failed, error.source()) {
                (Some(Failed(failed)), _) => failed.cause.clone().unwrap_or_default(),
                (None, Some(source)) => source.to_string(),
                (None, None) => String::new(),
            };
        });
        error.set_request_id(&*self.id);
        error
    }

    /// Extracts the error code from a response body, the only place where s3s reports why it refused a request itself.
    pub(super) fn read_code(&self, answer: &[u8]) {
        let text = String::from_utf8_lossy(answer);
        let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
        self.with(|noted| {
            if noted.code.is_empty() {
                noted.code = code.unwrap_or_default().to_owned();
            }
        });
    }

    /// The one place where a failed request is logged.
    pub(super) fn log(&self, span: &tracing::Span, status: StatusCode) {
        let call = self.call();
        span.record("call", call);
        self.with(|noted| {
            noted.in_hand = None;
            let (code, cause, status) = (noted.code.as_str(), noted.cause.as_str(), status.as_u16());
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
const CALLS: [&str; 33] = [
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
