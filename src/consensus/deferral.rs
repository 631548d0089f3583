//! Defers new snapshots while a snapshot is being sent.
//!
//! A new snapshot allows the log to be purged up to it (`log/retention.rs`). A node that is still receiving the old
//! snapshot would then need the new one too, so with a large index under load it would never catch up. Also, an
//! interrupted transfer can resume only while the sender still has that snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::transport::SnapshotTransfers;

/// How many bytes the log may grow during a deferral: an estimated four times the usual growth between snapshots. A
/// larger snapshot raises the limit to its own size, if the disk has space. A node that receives more slowly than the
/// log grows can never catch up anyway.
const MAX_LOG_GROWTH: u64 = 1 << 30;

/// Decides whether a new snapshot must wait.
#[derive(Debug, Default)]
pub(crate) struct SnapshotDeferral {
    transfers: SnapshotTransfers,
    /// Bytes appended to the log since the start.
    appended: Arc<AtomicU64>,
    /// Bytes that are free on the disk.
    free: Arc<AtomicU64>,
    appended_at_start: Option<u64>,
}

impl SnapshotDeferral {
    pub(crate) fn new(transfers: SnapshotTransfers, appended: Arc<AtomicU64>, free: Arc<AtomicU64>) -> Self {
        Self { transfers, appended, free, appended_at_start: None }
    }

    pub(crate) fn should_defer(&mut self) -> bool {
        let Some(size) = self.transfers.largest_recent() else {
            self.appended_at_start = None;
            return false;
        };
        let appended = self.appended.load(Ordering::Relaxed);
        let limit = MAX_LOG_GROWTH.max(size.min(self.free.load(Ordering::Relaxed) / 2));
        if appended - *self.appended_at_start.get_or_insert(appended) < limit {
            return true;
        }
        // The log has grown too much, so allow one snapshot. Counting starts again, so that transfers of the new
        // snapshot can defer the next one.
        self.appended_at_start = Some(appended);
        false
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use ringmaster_domain::NodeId;

    #[test]
    fn defers_during_transfer_up_to_a_limit() {
        let (transfers, appended, free) = (SnapshotTransfers::default(), Arc::new(AtomicU64::new(500)), Arc::default());
        let mut deferral = SnapshotDeferral::new(transfers.clone(), Arc::clone(&appended), Arc::clone(&free));
        assert!(!deferral.should_defer());
        transfers.begin(NodeId(2), 0, 10);
        assert!(deferral.should_defer());
        transfers.end(NodeId(2), false);
        assert!(deferral.should_defer(), "it may go on");
        let mut defers_after = |bytes| {
            appended.fetch_add(bytes, Ordering::Relaxed);
            deferral.should_defer()
        };
        assert!(defers_after(MAX_LOG_GROWTH - 1));
        assert!(!defers_after(1), "the log grows too long");
        transfers.begin(NodeId(2), 9, 10);
        assert!(defers_after(0), "the next one waits again");
        transfers.end(NodeId(2), true);
        // After the transfer, snapshots stay deferred for as long as it took, so that the receiver can catch up.
        let ended = Instant::now();
        while defers_after(0) {
            assert!(ended.elapsed() < Duration::from_secs(60), "it has arrived");
        }
        transfers.begin(NodeId(3), 0, 2 * MAX_LOG_GROWTH);
        assert!(defers_after(0), "another transfer");
        assert!(!defers_after(MAX_LOG_GROWTH), "the disk has no room for more");
        free.store(4 * MAX_LOG_GROWTH, Ordering::Relaxed);
        assert!(defers_after(2 * MAX_LOG_GROWTH - 1), "the state is as large");
        assert!(!defers_after(1));
    }
}
