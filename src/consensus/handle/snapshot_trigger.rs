//! Triggers a snapshot by the growth of the log.
//!
//! openraft's own trigger counts only entries. Under load an entry holds many proposals, some of them large, so this
//! trigger counts proposals and bytes to take the snapshot earlier.

use super::super::options::ConsensusTuning;
use super::super::types::LogId;

/// The bytes appended and proposals applied since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct LogTotals {
    pub(super) bytes: u64,
    pub(super) proposals: u64,
}

/// The last snapshot seen, and the totals at that time.
#[derive(Default)]
pub(super) struct SnapshotTrigger {
    newest: Option<LogId>,
    baseline: LogTotals,
}

impl SnapshotTrigger {
    /// Whether a snapshot is due. `newest` is the latest snapshot, regardless of what triggered it.
    pub(super) fn is_due(&mut self, newest: Option<LogId>, now: LogTotals, tuning: &ConsensusTuning) -> bool {
        if newest != self.newest {
            *self = Self { newest, baseline: now };
        }
        let is_due = now.bytes - self.baseline.bytes >= tuning.snapshot_after_bytes
            || now.proposals - self.baseline.proposals >= tuning.snapshot_after;
        if is_due {
            self.baseline = now;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::types::LeaderId;
    use super::*;

    #[test]
    fn triggers_on_growth_since_the_last_snapshot() {
        let tuning = ConsensusTuning { snapshot_after: 100, snapshot_after_bytes: 1000, ..ConsensusTuning::default() };
        let (mut since, at) =
            (SnapshotTrigger::default(), |index| Some(LogId::new(LeaderId { term: 1, node_id: 1 }, index)));
        let mut is_due = |newest, proposals, bytes| since.is_due(newest, LogTotals { bytes, proposals }, &tuning);
        assert!(!is_due(None, 99, 10));
        assert!(is_due(None, 100, 10), "for the number");
        assert!(!is_due(None, 150, 10), "it is being taken");
        assert!(!is_due(at(7), 250, 10), "there it is");
        assert!(is_due(at(7), 251, 1010), "for the bytes");
        // openraft has triggered a snapshot by its entry count.
        assert!(!is_due(at(90), 360, 1020));
        assert!(!is_due(at(90), 459, 1020));
        assert!(is_due(at(90), 460, 1020));
    }
}
