//! The state needed to log and count each change of leader once, with its reason.
//!
//! Every node records the changes that it observes itself (`succession.rs`).

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use super::super::status::StepDownReason;
use ringmaster_domain::NodeId;

/// The last observed leader, and counters of leader changes.
#[derive(Debug, Default)]
pub(crate) struct LeadershipJournal(Mutex<LeadershipJournalState>);

#[derive(Debug, Default)]
pub(super) struct LeadershipJournalState {
    /// The leader that this node knows, and its term.
    pub leader: Option<(NodeId, u64)>,
    /// The previous leader, and why it lost leadership.
    pub former: Option<(NodeId, String)>,
    /// The reason and start time of a leadership transfer from this node.
    pub intent: Option<(StepDownReason, Instant)>,
    pub counts: LeaderCounts,
}

/// Counts of leader changes since the process started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderCounts {
    pub changes: u64,
    pub losses: u64,
    pub step_downs: [u64; StepDownReason::ALL.len()],
}

impl LeadershipJournal {
    pub(crate) fn counts(&self) -> LeaderCounts {
        self.lock().counts
    }

    /// This node is about to hand over its leadership.
    pub(super) fn expect_step_down(&self, reason: StepDownReason) {
        self.lock().intent = Some((reason, Instant::now()));
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, LeadershipJournalState> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_has_a_unique_index_and_label() {
        let labels: std::collections::BTreeSet<_> = StepDownReason::ALL.iter().map(|reason| reason.label()).collect();
        assert_eq!(labels.len(), StepDownReason::ALL.len());
        for (number, reason) in StepDownReason::ALL.into_iter().enumerate() {
            assert_eq!(reason.index(), number);
        }
    }
}
