//! A snapshot waits while another one is on its way to a node.
//!
//! With a new snapshot the log may go up to it, where its room is used up (`log/length.rs`). A node that is still being sent the
//! old one would then lack entries that nobody has any more, and be sent the new one, and so on: under load a node with a large
//! index would never catch up. And a transfer that breaks off can only go on where it was while its sender still has that snapshot.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::transport::Sending;

/// By how much the log may grow meanwhile. Eyeballed: four times what usually is between two snapshots. It is as much as the
/// snapshot has where that is more, since whoever takes in less than is written never catches up, as long as the disk has room.
const MOST_BYTES: u64 = 1 << 30;

/// Whether a snapshot has to wait.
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
        // One is let through, and the next ones wait for whoever begins with that.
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
        // Its receiver follows for as long again.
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
