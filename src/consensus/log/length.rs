//! Retention of log entries that a snapshot covers.
//!
//! A returning node receives its missing entries if they still exist, and otherwise the whole state. openraft retains
//! entries by count, but an entry may hold one small change or a megabyte. It is therefore configured to keep
//! everything, and the node purges by age and size once a second.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// Limits on the retention of log entries that a snapshot covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeepLog {
    /// Maximum total size of the entries.
    pub bytes: u64,
    /// Maximum age of an entry.
    pub time: Duration,
}

impl KeepLog {
    /// Purges every entry that a snapshot covers.
    pub const NOTHING: Self = Self { bytes: 0, time: Duration::ZERO };
}

/// Samples of the log's last index and size over time.
#[derive(Default)]
pub(super) struct Milestones {
    /// About one per second, oldest first. Expired milestones are removed.
    passed: VecDeque<Milestone>,
}

#[derive(Clone, Copy)]
struct Milestone {
    /// The last entry.
    index: u64,
    /// The cumulative size of the entries up to `index`, from an arbitrary origin.
    bytes: u64,
    at: Instant,
}

impl Milestones {
    /// Records the log's last index and cumulative size.
    pub(super) fn pass(&mut self, index: u64, bytes: u64, at: Instant) {
        if self.passed.back().is_none_or(|last| last.index != index) {
            self.passed.push_back(Milestone { index, bytes, at });
        }
    }

    /// Returns the last entry outside `retention`, given the current cumulative size, and drops earlier milestones.
    pub(super) fn outlived(&mut self, bytes: u64, now: Instant, keep: KeepLog) -> Option<u64> {
        let is_over = |passed: &Milestone| bytes - passed.bytes >= keep.bytes || now - passed.at >= keep.time;
        let over = self.passed.partition_point(is_over);
        // Keep the last expired milestone, because it is needed until a snapshot covers it.
        self.passed.drain(..over.saturating_sub(1));
        self.passed.front().filter(|_| over > 0).map(|passed| passed.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_too_long_ago_or_too_many_bytes_back_goes() {
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let keep = KeepLog { bytes: 100, time: Duration::from_secs(60) };
        let mut log = Milestones::default();
        assert_eq!(log.outlived(0, at(0), keep), None, "an empty log");
        for (index, bytes, second) in [(10, 50, 1), (10, 50, 2), (20, 90, 3), (30, 120, 40)] {
            log.pass(index, bytes, at(second));
        }
        assert_eq!(log.passed.len(), 3, "where nothing was appended nothing is noted");
        assert_eq!(log.outlived(149, at(41), keep), None);
        assert_eq!(log.outlived(150, at(41), keep), Some(10), "for its bytes");
        assert_eq!(log.outlived(150, at(41), keep), Some(10), "until it is gone");
        assert_eq!(log.outlived(150, at(63), keep), Some(20), "for its age");
        assert_eq!(log.outlived(150, at(63), KeepLog::NOTHING), Some(30));
        assert_eq!(log.passed.len(), 1);
    }
}
