//! Converts errors into responses, and logs them in one place.

use std::sync::Arc;

use axum::Json;
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::time::Instant;
use tracing::Instrument as _;

use super::BlobApiContext;
use crate::store::BlobStoreError;
use crate::transfer::IntakeError;
use ringmaster_client::request_id::in_request;
use ringmaster_protocol::api::REQUEST_ID;
use ringmaster_protocol::batch::BatchFailure;
use ringmaster_protocol::blob::headers;
use ringmaster_protocol::problem::{Code, MEDIA_TYPE, Problem};

/// A failed call. It becomes a problem document in [`finish`], which knows the request id.
#[derive(Clone, Debug)]
pub(super) struct BlobApiError {
    pub(super) code: Code,
    detail: String,
    /// Whether the connection must be closed, because part of the request is still in flight.
    closes_connection: bool,
    /// The reason why the disk refuses writes, if that caused the error.
    refusal: Option<Arc<str>>,
}

impl BlobApiError {
    pub(super) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), closes_connection: false, refusal: None }
    }

    /// The error for a disk that refuses writes.
    fn unwritable(reason: Arc<str>, error: &BlobStoreError) -> Self {
        Self { refusal: Some(reason), ..Self::new(Code::NoFileServer, error.to_string()) }
    }

    /// Logs the error and converts it into the result of one batch item.
    pub(super) fn into_batch_failure(self, request_id: &str) -> BatchFailure {
        let Self { code, detail, refusal, .. } = self;
        tracing::warn!(request_id, code = code.as_str(), detail, "cannot store or read a copy in a batch");
        BatchFailure {
            code: code.as_str().to_owned(),
            detail,
            refusal: refusal.map(|reason| reason.as_ref().to_owned()),
        }
    }

    #[must_use]
    pub(super) fn closing(self) -> Self {
        Self { closes_connection: true, ..self }
    }
}

impl IntoResponse for BlobApiError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}

impl From<BlobStoreError> for BlobApiError {
    fn from(error: BlobStoreError) -> Self {
        let code = match &error {
            BlobStoreError::Missing => Code::NotFound,
            BlobStoreError::Damaged { .. } => Code::DataCorrupt,
            BlobStoreError::Conflict(_) => Code::AlreadyExists,
            BlobStoreError::Full => Code::StorageFull,
            BlobStoreError::Refused(reason) => return Self::unwritable(Arc::clone(reason), &error),
            BlobStoreError::Unready => return Self::unwritable(Arc::from(error.to_string()), &error),
            BlobStoreError::Io { .. } | BlobStoreError::Newer(_) => Code::Internal,
        };
        Self::new(code, error.to_string())
    }
}

impl From<IntakeError> for BlobApiError {
    fn from(error: IntakeError) -> Self {
        let code = match error {
            IntakeError::Store(error) => return error.into(),
            IntakeError::Broken(_) | IntakeError::Stalled(_) | IntakeError::WrongLength { .. } => Code::InvalidRequest,
            IntakeError::TooLarge(_) => Code::TooLarge,
            IntakeError::WrongDigest { .. } | IntakeError::WrongCrc { .. } => Code::ChecksumMismatch,
            IntakeError::Interrupted(_) => Code::Internal,
        };
        Self::new(code, error.to_string())
    }
}

/// Assigns each request an id, and turns failures into problem documents.
pub(super) async fn finish<F: Future<Output = Response>>(
    context: &BlobApiContext,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let request_id = request
        .headers()
        .get(REQUEST_ID)
        .and_then(|id| id.to_str().ok())
        .filter(|id| {
            (1..=64).contains(&id.len()) && id.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        })
        .map_or_else(|| hex::encode(context.clock.random::<8>()), ToOwned::to_owned);
    let method = request.method().clone();
    let path = request.uri().path().to_owned();
    let (started, matched) = (Instant::now(), request.extensions().get::<MatchedPath>().cloned());
    let span = tracing::info_span!("call", request_id, %method, path);
    let mut response = in_request(&request_id, next(request).instrument(span)).await;
    let pattern = matched.as_ref().map_or("unknown", MatchedPath::as_str);
    let known = [Method::GET, Method::HEAD, Method::PUT, Method::POST, Method::DELETE].contains(&method);
    let verb = if known { method.as_str() } else { "OTHER" };
    context.metrics.count(format!("{verb} {pattern}"), started.elapsed());
    if let Some(failure) = response.extensions_mut().remove::<BlobApiError>() {
        let BlobApiError { code, detail, closes_connection, refusal } = failure;
        let code_text = code.as_str();
        match code.status() {
            500 => tracing::error!(request_id, %method, path, code = code_text, detail, "request failed"),
            501.. => tracing::warn!(
                request_id,
                %method,
                path,
                code = code_text,
                detail,
                "request cannot be served at the moment"
            ),
            _ => tracing::debug!(request_id, %method, path, code = code_text, detail, "request rejected"),
        }
        let headers = std::mem::take(response.headers_mut());
        response = (response.status(), Json(Problem::new(code, detail, &request_id))).into_response();
        response.headers_mut().extend(headers.into_iter().filter(|(name, _)| {
            name.as_ref().is_some_and(|name| *name != header::CONTENT_LENGTH && *name != header::CONTENT_TYPE)
        }));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(MEDIA_TYPE));
        response.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        response.headers_mut().insert(headers::CODE, HeaderValue::from_static(code.as_str()));
        if let Some(refusal) = refusal {
            let text = HeaderValue::from_str(&refusal).unwrap_or(HeaderValue::from_static("it refuses"));
            response.headers_mut().insert(headers::REFUSAL, text);
        }
        if closes_connection {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
    if let Ok(id) = HeaderValue::from_str(&request_id) {
        response.headers_mut().insert(REQUEST_ID, id);
    }
    response
}
