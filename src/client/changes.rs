//! Reads the change feed.

use std::time::Duration;

use super::directory::Directory;
use super::error::ClientError;
use super::request::Request;
use super::response::Answer;
use super::retry::Failure;
use ringmaster_protocol::api::FileName;
use ringmaster_protocol::changes::{CURSOR_EXPIRED, Changes, MAX_WAIT};

impl Directory {
    /// The changes of an entry and below it since `cursor`; without one, an empty page with the current cursor. If there
    /// are none yet, the node waits for at most `wait`, which is capped at a minute. An empty page can also come earlier.
    ///
    /// `None` means that the cursor has expired: get a new one, and then list again.
    ///
    /// # Errors
    /// Refused with `not_found` if the entry is gone or no longer visible, and `invalid_request` for a malformed cursor.
    pub async fn changes(
        &self,
        file: &FileName,
        cursor: Option<&str>,
        wait: Duration,
    ) -> Result<Option<Changes>, ClientError> {
        let request = Request::get("/changes").file(file).query_opt("cursor", cursor);
        match self.long_poll(&request, cursor.map_or(Duration::ZERO, |_| wait.min(MAX_WAIT))).await {
            Ok(answer) => answer.json().map(Some),
            Err(error) if error.problem().is_some_and(|problem| problem.code == CURSOR_EXPIRED) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Only the first attempt waits, so that the wait does not use up the time for retries.
    async fn long_poll(&self, request: &Request, wait: Duration) -> Result<Answer, ClientError> {
        if !wait.is_zero() {
            let waiting = request.clone().query("wait", format!("{}ms", wait.as_millis()));
            let node = self.wire.nodes.choose(false);
            let attempt = self.whole_attempt(&node, &waiting, wait.saturating_add(self.wire.limits.answer), 0).await;
            match self.wire.noted(&node, attempt) {
                Ok(answer) => return Ok(answer),
                Err(Failure::Final(error)) => return Err(error),
                // A node that has no free slot for waiting is polled at this pace.
                Err(_) => tokio::time::sleep(wait.min(self.wire.limits.max_backoff / 4)).await,
            }
        }
        self.call(request).await
    }
}
