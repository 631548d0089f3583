//! Incrementally reclaims the disk space of deleted packed copies.

use std::sync::Arc;
use std::time::Duration;

use super::store::BlobStore;
use super::transfer::blocking;
use crate::hooks::tuned_delay;

/// Delay between compaction steps, which lets other work use the disk.
const PAUSE: Duration = Duration::from_millis(200);

fn period() -> Duration {
    tuned_delay("compaction period", 10_000, 500..=5_000)
}

/// Runs until it is dropped.
pub(super) async fn run(store: Arc<BlobStore>) {
    loop {
        let work = Arc::clone(&store);
        let more = match blocking(move || work.compact()).await {
            Ok(Ok(more)) => more,
            Ok(Err(error)) => {
                tracing::warn!(%error, "compaction cannot reclaim the space of deleted copies; retrying");
                false
            }
            Err(error) => {
                tracing::error!(%error, "the compaction task failed and is restarting");
                false
            }
        };
        tokio::time::sleep(if more { PAUSE } else { period() }).await;
    }
}
