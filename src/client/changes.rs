//! Reads the change feed.

use std::time::Duration;

use super::directory::DirectoryClient;
use super::error::ClientError;
use super::request::DirectoryRequest;
use super::response::BufferedResponse;
use super::retry::AttemptFailure;
use ringmaster_protocol::api::FileSelector;
use ringmaster_protocol::changes::{CURSOR_EXPIRED, ChangesResponse, MAX_WAIT};

impl DirectoryClient {
    /// The changes of an entry and below it since `cursor`; without one, an empty page with the current cursor. If
    /// there are none yet, the node waits for at most `wait`, which is capped at a minute. An empty page can also come
    /// earlier.
    ///
    /// `None` means that the cursor has expired: get a new one, and then list again.
    ///
    /// # Errors
    /// Refused with `not_found` if the entry is gone or no longer visible, and `invalid_request` for a malformed
    /// cursor.
    pub async fn changes(
        &self,
        file: &FileSelector,
        cursor: Option<&str>,
        wait: Duration,
    ) -> Result<Option<ChangesResponse>, ClientError> {
        let request = DirectoryRequest::get("/changes").file(file).query_opt("cursor", cursor);
        match self.long_poll(&request, cursor.map_or(Duration::ZERO, |_| wait.min(MAX_WAIT))).await {
            Ok(response) => response.json().map(Some),
            Err(error) if error.problem().is_some_and(|problem| problem.code == CURSOR_EXPIRED) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Only the first attempt waits, so that the wait does not use up the time for retries.
    async fn long_poll(&self, request: &DirectoryRequest, wait: Duration) -> Result<BufferedResponse, ClientError> {
        if !wait.is_zero() {
            let waiting = request.clone().query("wait", format!("{}ms", wait.as_millis()));
            let node = self.transport.nodes.choose(false);
            let attempt =
                self.attempt_buffered(&node, &waiting, wait.saturating_add(self.transport.limits.answer), 0).await;
            match self.transport.record_result(&node, attempt) {
                Ok(response) => return Ok(response),
                Err(AttemptFailure::Final(error)) => return Err(error),
                // Pause before asking without a wait, so that a node that refuses long polls is not polled in a tight
                // loop.
                Err(_) => tokio::time::sleep(wait.min(self.transport.limits.max_backoff / 4)).await,
            }
        }
        self.call(request).await
    }
}
