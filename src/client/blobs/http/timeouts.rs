//! Time limits for the response of a file server.

use std::time::Duration;

use reqwest::Response;

use super::response::unreachable;
use super::{ANSWER_TIMEOUT, BlobError, ServerAddress};
use ringmaster_trust::SendError;

pub(super) async fn in_time(
    at: &ServerAddress,
    answer: impl Future<Output = Result<Response, SendError>>,
) -> Result<Response, BlobError> {
    within(ANSWER_TIMEOUT, at, answer).await
}

pub(super) async fn within(
    patience: Duration,
    at: &ServerAddress,
    answer: impl Future<Output = Result<Response, SendError>>,
) -> Result<Response, BlobError> {
    match tokio::time::timeout(patience, answer).await {
        Ok(answer) => answer.map_err(|error| unreachable(at.server_id, &error)),
        Err(_) => Err(BlobError::Unreachable {
            server_id: at.server_id,
            cause: format!("no response within {} s", patience.as_secs()),
        }),
    }
}
