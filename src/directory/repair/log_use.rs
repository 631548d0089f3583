//! Whether users keep the Raft log busy. Any file server may share its disk with a directory node, so none is idle then.

use std::time::Duration;

use tokio::time::Instant;

/// As long as a file server waits after its own last user.
const WINDOW: Duration = Duration::from_secs(5);
/// Proposals within a window that make the log busy. A monitoring probe or a log shipper must not slow every repair in the cluster.
const BUSY: u64 = 10;

#[derive(Debug)]
pub(super) struct LogUse {
    /// The start of the current window, and the count of users' proposals then.
    window: (Instant, u64),
    busy_until: Instant,
}

impl LogUse {
    pub(super) const fn new(count: u64, now: Instant) -> Self {
        Self { window: (now, count), busy_until: now }
    }

    /// `count` is the total of users' proposals. It is sampled several times per window.
    pub(super) fn is_busy(&mut self, count: u64, now: Instant) -> bool {
        let (began, before) = self.window;
        if count >= before + BUSY {
            *self = Self { window: (now, count), busy_until: now + WINDOW };
        } else if now >= began + WINDOW {
            self.window = (now, count);
        }
        now < self.busy_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds out of 30 at which the log is busy, given the count by then.
    fn busy(count: impl Fn(u64) -> u64) -> Vec<u64> {
        let start = Instant::now();
        let mut log = LogUse::new(0, start);
        (0..30).filter(|second| log.is_busy(count(*second), start + Duration::from_secs(*second))).collect()
    }

    #[test]
    fn a_trickle_leaves_the_log_idle_and_a_burst_is_remembered_for_a_window() {
        assert!(busy(|second| second).is_empty());
        assert_eq!(busy(|second| 3 * second), Vec::from_iter(4..30));
        assert_eq!(busy(|second| if second < 7 { 0 } else { 100 }), Vec::from_iter(7..12));
    }
}
