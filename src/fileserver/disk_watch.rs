//! Probes whether the disk accepts writes, while it is idle and after a write failure. See `store::write_errors`.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::MissedTickBehavior;

use super::store::BlobStore;
use crate::hooks::tuned_delay;
use ringmaster_platform::task;

fn tick() -> Duration {
    tuned_delay("disk watch period", 500, 500..=3_000)
}

/// Runs until dropped. Only one probe runs at a time, and its age reveals a hung disk.
pub(super) async fn run(store: Arc<BlobStore>) {
    let mut ticks = tokio::time::interval(tick());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut probe: Option<task::BlockingTask<()>> = None;
    loop {
        ticks.tick().await;
        store.detect_hang();
        if probe.as_ref().is_none_or(task::BlockingTask::is_finished) && store.is_probe_due() {
            let store = Arc::clone(&store);
            probe = Some(task::spawn_blocking(move || store.probe()));
        }
    }
}
