//! The membership change that runs on this node, or ran last: one at a time.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use super::super::membership::{Attempt, MembershipChange, MembershipProgress, Obstacle, Stage};

/// How long a result is retained for a caller whose request was interrupted.
const COLLECTED: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) enum ChangeState {
    Runs(MembershipProgress),
    Ended(Attempt, Instant),
}

/// A change that is running on this node, or whose result has not been fetched yet.
struct RunningChange {
    change: MembershipChange,
    state: watch::Receiver<ChangeState>,
}

impl RunningChange {
    fn runs(&self) -> bool {
        matches!(*self.state.borrow(), ChangeState::Runs(_))
    }
}

/// Holds at most one membership change.
#[derive(Default)]
pub(crate) struct MembershipChanges(Mutex<Option<RunningChange>>);

impl MembershipChanges {
    pub(crate) fn is_running(&self) -> bool {
        self.slot().as_ref().is_some_and(RunningChange::runs)
    }

    /// Returns a receiver for the change's state. For a new change, also returns the sender for the task that must run
    /// it.
    ///
    /// # Errors
    /// When another change is running.
    pub(crate) fn begin(
        &self,
        change: &MembershipChange,
    ) -> Result<(watch::Receiver<ChangeState>, Option<watch::Sender<ChangeState>>), Obstacle> {
        let mut slot = self.slot();
        if let Some(running) = slot.as_ref() {
            // A stored result is for a retry, not for an identical request made much later.
            let fresh = match *running.state.borrow() {
                ChangeState::Runs(_) => true,
                ChangeState::Ended(_, at) => {
                    at.elapsed() < COLLECTED && !matches!(change, MembershipChange::Transfer { .. })
                }
            };
            if running.change == *change && fresh {
                return Ok((running.state.clone(), None));
            }
            if running.runs() {
                return Err(Obstacle::Busy(format!(
                    "the cluster is currently {}, and allows one change at a time: try again when that has finished",
                    running.change
                )));
            }
        }
        let first = match change {
            MembershipChange::Add { node, .. } | MembershipChange::Join { node, .. } => {
                MembershipProgress::at(*node, Stage::Greeting)
            }
            MembershipChange::SetAddress { node, .. } => MembershipProgress::at(*node, Stage::Moving),
            MembershipChange::Remove { node, .. } => MembershipProgress::at(*node, Stage::Removing),
            MembershipChange::Transfer { to } => MembershipProgress::at(to.unwrap_or_default(), Stage::HandingOver),
            MembershipChange::Rise { .. } => MembershipProgress::at(0, Stage::Rising),
        };
        let (told, state) = watch::channel(ChangeState::Runs(first));
        *slot = Some(RunningChange { change: change.clone(), state: state.clone() });
        Ok((state, Some(told)))
    }

    /// Forgets a change whose result was delivered, so that the next request starts it again.
    pub(crate) fn collect(&self, state: &watch::Receiver<ChangeState>) {
        self.slot().take_if(|running| running.state.same_channel(state));
    }

    fn slot(&self) -> MutexGuard<'_, Option<RunningChange>> {
        self.0.lock()
    }
}
