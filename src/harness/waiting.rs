//! Waiting for a condition, with a deadline.

use std::time::Duration;

use super::DEADLINE;

/// Waits until a condition holds.
pub async fn until(what: &str, holds: impl AsyncFnMut() -> bool) {
    within(DEADLINE, what, holds).await;
}

/// Waits until a condition holds. Panics after `limit`, even if a check hangs.
pub async fn within(limit: Duration, what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let waited = tokio::time::timeout(limit, async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(25)).await;
        }
    });
    assert!(waited.await.is_ok(), "not in {limit:?}: {what}");
}
