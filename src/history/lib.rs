//! Checks that what clients saw is linearizable: one copy of the files, changed by one operation at a time, could have
//! given the same responses.
//!
//! No operation crosses from one user's tree into another, so each tree is checked by itself (linearizability is local:
//! Herlihy and Wing, 1990). This crate knows neither HTTP nor the product's state machine. The simulation and the
//! failover tests both use it. Start reading at [`History::check`].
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

use operation::{Call, Moment, Operation, Outcome, Reply, User};
pub use rules::CLOCK_ROUNDING;
pub use tree::{Retention, Rules};

/// The operations on one user's tree.
pub struct History {
    pub rules: Rules,
    pub operations: Vec<Operation>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Linearizable,
    /// Not linearizable, with an explanation.
    Violated(String),
    /// The search reached its limit.
    Undecided,
}

impl History {
    pub fn check(&self) -> Verdict {
        let mut operations: Vec<&Operation> = self.operations.iter().filter(|it| it.is_relevant()).collect();
        operations.sort_by_key(|operation| operation.invoked);
        match search::linearize(&self.rules, &operations) {
            search::Found::Order => Verdict::Linearizable,
            search::Found::Nothing(dead_end) => Verdict::Violated(explain::explain(&operations, &dead_end)),
            search::Found::Limit => Verdict::Undecided,
        }
    }

    /// Allows the tree to have been rolled back at `until`, to a state that it had between `since` and `until`.
    pub fn allow_rollback(&mut self, since: Duration, until: Duration) {
        // The idempotency record is rolled back too, so a change that is retried across the rollback can happen twice.
        let spans = |it: &&Operation| it.call.is_change() && it.invoked.time <= until && until <= it.returned.time;
        let repeated = self.operations.iter().filter(spans);
        let repeated: Vec<_> = repeated.map(|it| Operation { outcome: Outcome::Unknown, ..it.clone() }).collect();
        self.operations.extend(repeated);
        let end = |order| Moment { time: until, order: u32::MAX - order };
        let start = Moment { time: since, order: 0 };
        self.add_event(Call::Checkpoint, start, end(3));
        self.add_event(Call::RollBack, end(2), end(1));
    }

    /// Requires version numbers to skip to `floor` at `time`, as they do after a recovery or a detected rollback.
    pub fn raise_floor(&mut self, time: Duration, floor: u64) {
        self.add_event(Call::RaiseFloor(floor), Moment { time, order: 0 }, Moment { time, order: u32::MAX });
    }

    fn add_event(&mut self, call: Call, invoked: Moment, returned: Moment) {
        let (user, outcome) = (User(0), Outcome::Success(Reply::Done));
        self.operations.push(Operation { client: 0, user, session: None, call, invoked, returned, outcome });
    }

    /// Leaves out all responses from `time` on.
    pub fn truncate(&mut self, time: Duration) {
        self.operations.retain(|operation| operation.invoked.time < time);
        for operation in self.operations.iter_mut().filter(|operation| operation.returned.time >= time) {
            operation.outcome = Outcome::Unknown;
        }
    }
}
