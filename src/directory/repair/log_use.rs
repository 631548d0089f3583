//! Measures the load that users put on the Raft log. Any file server may share its disk with a directory node, so
//! repair assumes at least this load on every file server.

use std::time::Duration;

use tokio::time::Instant;

/// The period over which activity is measured. It is longer than the pauses of a person who works through a folder.
const WINDOW: Duration = Duration::from_secs(5);
/// Proposals within a window that make the log busy. A monitoring probe or a log shipper must not slow compaction.
const BUSY_PROPOSALS: u64 = 10;
/// The disk time of a proposal: one sync of a hard disk.
const PROPOSAL_SECONDS: f64 = 0.01;

/// A moving average of the disk time that users' proposals take, to which repair yields.
#[derive(Debug)]
pub(super) struct LogLoad {
    /// From 0 to 1.
    average: f64,
    /// The time of the last sample, and the count of users' proposals then.
    sample: (Instant, u64),
}

impl LogLoad {
    pub(super) const fn new(count: u64, now: Instant) -> Self {
        Self { average: 0.0, sample: (now, count) }
    }

    /// The load from 0 to 100. `count` is the total of users' proposals.
    pub(super) fn percent(&mut self, count: u64, now: Instant) -> u8 {
        let (sampled, before) = std::mem::replace(&mut self.sample, (now, count));
        let retained = WINDOW.saturating_sub(now - sampled).as_secs_f64() * self.average;
        let cost = retained + count.saturating_sub(before) as f64 * PROPOSAL_SECONDS;
        self.average = (cost / WINDOW.max(now - sampled).as_secs_f64()).min(1.0);
        (self.average * 100.0).round() as u8
    }
}

/// Whether users are making changes at all, for work that can wait.
#[derive(Debug)]
pub(super) struct LogActivity {
    /// The start of the current window, and the count of users' proposals then.
    window: (Instant, u64),
    busy_until: Instant,
}

impl LogActivity {
    pub(super) const fn new(count: u64, now: Instant) -> Self {
        Self { window: (now, count), busy_until: now }
    }

    /// `count` is the total of users' proposals. It is sampled several times per window.
    pub(super) fn is_busy(&mut self, count: u64, now: Instant) -> bool {
        let (began, before) = self.window;
        if count >= before + BUSY_PROPOSALS {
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
        let mut log = LogActivity::new(0, start);
        (0..30).filter(|second| log.is_busy(count(*second), start + Duration::from_secs(*second))).collect()
    }

    #[test]
    fn the_load_follows_the_rate_of_proposals() {
        let (mut count, mut now) = (0, Instant::now());
        let mut log = LogLoad::new(count, now);
        for (per_second, expected) in [(3, 3), (20, 20), (5_000, 100), (0, 0)] {
            for _ in 0..30 {
                (count, now) = (count + per_second, now + Duration::from_secs(1));
                log.percent(count, now);
            }
            assert_eq!(log.percent(count, now), expected);
        }
    }

    #[test]
    fn a_trickle_leaves_the_log_idle_and_a_burst_is_remembered_for_a_window() {
        assert!(busy(|second| second).is_empty());
        assert_eq!(busy(|second| 3 * second), Vec::from_iter(4..30));
        assert_eq!(busy(|second| if second < 7 { 0 } else { 100 }), Vec::from_iter(7..12));
    }
}
