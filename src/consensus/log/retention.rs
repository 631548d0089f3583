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
pub struct LogRetention {
    /// Maximum total size of the entries.
    pub bytes: u64,
    /// Maximum age of an entry.
    pub time: Duration,
}

impl LogRetention {
    /// Purges every entry that a snapshot covers.
    pub const NOTHING: Self = Self { bytes: 0, time: Duration::ZERO };
}

/// Samples of the log's last index and size over time.
#[derive(Default)]
pub(super) struct LogMilestones {
    /// About one per second, oldest first. Expired milestones are removed.
    milestones: VecDeque<LogMilestone>,
}

#[derive(Clone, Copy)]
struct LogMilestone {
    /// The last entry.
    index: u64,
    /// The cumulative size of the entries up to `index`, from an arbitrary origin.
    bytes: u64,
    at: Instant,
}

impl LogMilestones {
    /// Records the log's last index and cumulative size.
    pub(super) fn record(&mut self, index: u64, bytes: u64, at: Instant) {
        if self.milestones.back().is_none_or(|last| last.index != index) {
            self.milestones.push_back(LogMilestone { index, bytes, at });
        }
    }

    /// Returns the last entry outside `retention`, given the current cumulative size, and drops earlier milestones.
    pub(super) fn last_expired(&mut self, bytes: u64, now: Instant, retention: LogRetention) -> Option<u64> {
        let is_expired = |milestone: &LogMilestone| {
            bytes - milestone.bytes >= retention.bytes || now - milestone.at >= retention.time
        };
        let expired = self.milestones.partition_point(is_expired);
        // Keep the last expired milestone, because it is needed until a snapshot covers it.
        self.milestones.drain(..expired.saturating_sub(1));
        self.milestones.front().filter(|_| expired > 0).map(|milestone| milestone.index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expires_entries_by_age_and_size() {
        let begun = Instant::now();
        let at = |seconds| begun + Duration::from_secs(seconds);
        let retention = LogRetention { bytes: 100, time: Duration::from_secs(60) };
        let mut log = LogMilestones::default();
        assert_eq!(log.last_expired(0, at(0), retention), None, "an empty log");
        for (index, bytes, second) in [(10, 50, 1), (10, 50, 2), (20, 90, 3), (30, 120, 40)] {
            log.record(index, bytes, at(second));
        }
        assert_eq!(log.milestones.len(), 3, "where nothing was appended nothing is noted");
        assert_eq!(log.last_expired(149, at(41), retention), None);
        assert_eq!(log.last_expired(150, at(41), retention), Some(10), "for its bytes");
        assert_eq!(log.last_expired(150, at(41), retention), Some(10), "until it is gone");
        assert_eq!(log.last_expired(150, at(63), retention), Some(20), "for its age");
        assert_eq!(log.last_expired(150, at(63), LogRetention::NOTHING), Some(30));
        assert_eq!(log.milestones.len(), 1);
    }
}
