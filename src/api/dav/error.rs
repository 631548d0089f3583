//! Maps API errors to WebDAV status codes.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::error::HttpError;
use ringmaster_directory::error::ApiError;
use ringmaster_protocol::problem::Code;

pub(super) type DavResult = Result<Response, DavError>;

/// An API error, with an optional WebDAV status that overrides the usual status of its code.
#[derive(Debug)]
pub(super) struct DavError {
    pub(super) error: ApiError,
    status: Option<StatusCode>,
    allowed: Option<&'static str>,
}

impl From<ApiError> for DavError {
    fn from(error: ApiError) -> Self {
        Self { error, status: None, allowed: None }
    }
}

impl DavError {
    pub(super) fn new(status: StatusCode, code: Code, detail: &str) -> Self {
        Self::from(ApiError::new(code, detail)).with_status(status)
    }

    pub(super) fn method_not_allowed(allowed: &'static str) -> Self {
        let detail = format!("method not allowed: use one of {allowed}");
        Self { allowed: Some(allowed), ..Self::from(ApiError::new(Code::MethodNotAllowed, detail)) }
    }

    pub(super) fn with_status(self, status: StatusCode) -> Self {
        Self { status: Some(status), ..self }
    }

    /// Converts `error`, overriding its status if it has the given `code`.
    pub(super) fn remap(error: ApiError, code: Code, status: StatusCode) -> Self {
        let matches_code = error.code == code;
        let dav_error = Self::from(error);
        if matches_code { dav_error.with_status(status) } else { dav_error }
    }
}

impl IntoResponse for DavError {
    fn into_response(self) -> Response {
        let is_unauthenticated = self.error.code == Code::Unauthenticated;
        let mut response = HttpError(self.error).into_response();
        if let Some(status) = self.status {
            *response.status_mut() = status;
        }
        if let Some(allowed) = self.allowed {
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
        }
        if is_unauthenticated {
            // WebDAV clients can prompt for a username and a password, but not for a token.
            let challenge = HeaderValue::from_static("Basic realm=\"Ringmaster\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}
