//! Time limits for calls to a file server.

use std::time::Duration;

use reqwest::Response;

use super::response::unreachable;
use super::{BlobError, RESPONSE_TIMEOUT, ServerAddress};
use ringmaster_trust::HttpSendError;

/// The base lifetime of the capability (an access token) with which one file server reads a blob from another. The
/// expected transfer time is added to it.
const COPY_LIFETIME_MS: u64 = 60_000;
/// Bytes per second assumed when computing the lifetime of a copy's read capability, unless the copy is paced slower.
const MIN_COPY_RATE: u64 = 1024 * 1024;

pub(super) async fn with_default_timeout(
    at: &ServerAddress,
    response: impl Future<Output = Result<Response, HttpSendError>>,
) -> Result<Response, BlobError> {
    with_timeout(RESPONSE_TIMEOUT, at, response).await
}

pub(super) async fn with_timeout(
    timeout: Duration,
    at: &ServerAddress,
    response: impl Future<Output = Result<Response, HttpSendError>>,
) -> Result<Response, BlobError> {
    match tokio::time::timeout(timeout, response).await {
        Ok(response) => response.map_err(|error| unreachable(at.server_id, &error)),
        Err(_) => Err(BlobError::Unreachable {
            server_id: at.server_id,
            cause: format!("no response within {} s", timeout.as_secs()),
        }),
    }
}

/// How long the target of a copy may keep reading from the source, in milliseconds.
pub(super) fn copy_lifetime_ms(size: u64, bytes_per_second: Option<u64>) -> u64 {
    let min_rate = bytes_per_second.unwrap_or(MIN_COPY_RATE).clamp(1, MIN_COPY_RATE);
    COPY_LIFETIME_MS.saturating_add((size / min_rate).saturating_mul(1000))
}
