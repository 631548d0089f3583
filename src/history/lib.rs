//! Checks that what clients saw is linearizable: one copy of the files, changed by one operation at a time, could have
//! given the same responses.
//!
//! No operation crosses from one user's tree into another, so each tree is checked by itself (linearizability is local:
//! Herlihy and Wing, 1990). This crate knows neither HTTP nor the product's state machine. The simulation and the
//! failover tests both use it. Start reading at [`OperationHistory::check`].
//!
//! | module | responsibility |
//! |---|---|
//! | `operation` | the calls and responses of a history |
//! | `tree` | the state of the model |
//! | `rules` | the documented effect and refusals of each call |
//! | `model` | one step of the model, with expiry and rollbacks |
//! | `search` | the search for a linearization |
//! | `explain` | the text of a failure |

mod explain;
mod model;
pub mod operation;
mod rules;
mod search;
#[cfg(test)]
mod tests;
mod tree;

use std::time::Duration;

use operation::{CallOutcome, EventTime, ModelCall, ModelReply, RecordedOperation, User};
pub use rules::CLOCK_ROUNDING;
pub use tree::{ModelRetention, TreeRules};

/// The operations on one user's tree.
pub struct OperationHistory {
    pub rules: TreeRules,
    pub operations: Vec<RecordedOperation>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LinearizabilityVerdict {
    Linearizable,
    /// Not linearizable, with an explanation.
    Violated(String),
    /// The search reached its limit.
    Undecided,
}

impl OperationHistory {
    pub fn check(&self) -> LinearizabilityVerdict {
        let mut operations: Vec<&RecordedOperation> = self.operations.iter().filter(|it| it.is_relevant()).collect();
        operations.sort_by_key(|operation| operation.invoked);
        match search::linearize(&self.rules, &operations) {
            search::LinearizationResult::Order => LinearizabilityVerdict::Linearizable,
            search::LinearizationResult::Nothing(dead_end) => {
                LinearizabilityVerdict::Violated(explain::explain(&operations, &dead_end))
            }
            search::LinearizationResult::Limit => LinearizabilityVerdict::Undecided,
        }
    }

    /// Allows the tree to have been rolled back at `until`, to a state that it had between `since` and `until`.
    pub fn allow_rollback(&mut self, since: Duration, until: Duration) {
        // The idempotency record is rolled back too, so a change that is retried across the rollback can happen twice.
        let spans =
            |it: &&RecordedOperation| it.call.is_change() && it.invoked.time <= until && until <= it.returned.time;
        let repeated = self.operations.iter().filter(spans);
        let repeated: Vec<_> =
            repeated.map(|it| RecordedOperation { outcome: CallOutcome::Unknown, ..it.clone() }).collect();
        self.operations.extend(repeated);
        let end = |order| EventTime { time: until, order: u32::MAX - order };
        let start = EventTime { time: since, order: 0 };
        self.add_event(ModelCall::Checkpoint, start, end(3));
        self.add_event(ModelCall::RollBack, end(2), end(1));
    }

    /// Requires version numbers to skip to `floor` at `time`, as they do after a recovery or a detected rollback.
    pub fn raise_floor(&mut self, time: Duration, floor: u64) {
        self.add_event(ModelCall::RaiseFloor(floor), EventTime { time, order: 0 }, EventTime { time, order: u32::MAX });
    }

    fn add_event(&mut self, call: ModelCall, invoked: EventTime, returned: EventTime) {
        let (user, outcome) = (User(0), CallOutcome::Success(ModelReply::Done));
        self.operations.push(RecordedOperation { client: 0, user, session: None, call, invoked, returned, outcome });
    }

    /// Leaves out all responses from `time` on.
    pub fn truncate(&mut self, time: Duration) {
        self.operations.retain(|operation| operation.invoked.time < time);
        for operation in self.operations.iter_mut().filter(|operation| operation.returned.time >= time) {
            operation.outcome = CallOutcome::Unknown;
        }
    }
}
