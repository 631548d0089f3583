//! Turns the directory's errors into HTTP responses.

use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use ringmaster_directory::error::ApiError;

/// The result of a handler.
pub(crate) type HttpResult<T> = Result<T, HttpError>;

/// An [`ApiError`] that axum can send. It travels in the response's extensions to the outermost layer, which writes the
/// body.
#[derive(Clone)]
pub(crate) struct HttpError(pub(crate) ApiError);

impl From<ApiError> for HttpError {
    fn from(error: ApiError) -> Self {
        Self(error)
    }
}

impl IntoResponse for HttpError {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.0.code.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let mut response = status.into_response();
        response.extensions_mut().insert(self);
        response
    }
}
