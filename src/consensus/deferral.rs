//! Defers new snapshots while a snapshot is being sent.
//!
//! A new snapshot allows the log to be purged up to it (`log/retention.rs`). A node that is still receiving the old
//! snapshot would then need the new one too, so with a large index under load it would never catch up. Also, an
//! interrupted transfer can resume only while the sender still has that snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::transport::Sending;

/// How many bytes the log may grow during a deferral: an estimated four times the usual growth between snapshots. A
/// larger snapshot raises the limit to its own size, if the disk has space. A node that receives more slowly than the
/// log grows can never catch up anyway.
const MOST_BYTES: u64 = 1 << 30;

/// Decides whether a new snapshot must wait.
#[derive(Debug, Default)]
pub(crate) struct Deferral {
    sending: Sending,
    /// Bytes appended to the log since the start.
    appended: Arc<AtomicU64>,
    /// Bytes that are free on the disk.
    free: Arc<AtomicU64>,
    since: Option<u64>,
}

impl Deferral {
    pub(crate) fn new(sending: Sending, appended: Arc<AtomicU64>, free: Arc<AtomicU64>) -> Self {
        Self { sending, appended, free, since: None }
    }

    pub(crate) fn defers(&mut self) -> bool {
        let Some(size) = self.sending.of_late() else {
            self.since = None;
            return false;
        };
        let appended = self.appended.load(Ordering::Relaxed);
        let most = MOST_BYTES.max(size.min(self.free.load(Ordering::Relaxed) / 2));
        if appended - *self.since.get_or_insert(appended) < most {
            return true;
        }
        // Allow one snapshot. Later ones are deferred again for transfers of this one.
        self.since = Some(appended);
        false
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use ringmaster_domain::NodeId;

    #[test]
    fn a_snapshot_waits_for_one_that_is_on_its_way_and_not_for_ever() {
        let (sending, appended, free) = (Sending::default(), Arc::new(AtomicU64::new(500)), Arc::default());
        let mut deferral = Deferral::new(sending.clone(), Arc::clone(&appended), Arc::clone(&free));
        assert!(!deferral.defers());
        sending.begin(NodeId(2), 0, 10);
        assert!(deferral.defers());
        sending.end(NodeId(2), false);
        assert!(deferral.defers(), "it may go on");
        let mut defers_after = |bytes| {
            appended.fetch_add(bytes, Ordering::Relaxed);
            deferral.defers()
        };
        assert!(defers_after(MOST_BYTES - 1));
        assert!(!defers_after(1), "the log grows too long");
        sending.begin(NodeId(2), 9, 10);
        assert!(defers_after(0), "the next one waits again");
        sending.end(NodeId(2), true);
        // The receiver gets the duration of the transfer again to catch up.
        let ended = Instant::now();
        while defers_after(0) {
            assert!(ended.elapsed() < Duration::from_secs(60), "it has arrived");
        }
        sending.begin(NodeId(3), 0, 2 * MOST_BYTES);
        assert!(defers_after(0), "another transfer");
        assert!(!defers_after(MOST_BYTES), "the disk has no room for more");
        free.store(4 * MOST_BYTES, Ordering::Relaxed);
        assert!(defers_after(2 * MOST_BYTES - 1), "the state is as large");
        assert!(!defers_after(1));
    }
}
