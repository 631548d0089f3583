//! The membership change that runs on this node, or ran last: one at a time.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::time::Instant;

use super::super::membership::{
    ChangeAttemptError, ChangeAttemptResult, MembershipChange, MembershipProgress, MembershipStage,
};

/// How long a result is retained for a caller whose request was interrupted.
const RESULT_RETENTION: Duration = Duration::from_secs(5);

#[derive(Clone, Debug)]
pub(crate) enum MembershipChangeState {
    Running(MembershipProgress),
    Ended(ChangeAttemptResult, Instant),
}

/// A change that is running on this node, or whose result has not been fetched yet.
struct TrackedMembershipChange {
    change: MembershipChange,
    state: watch::Receiver<MembershipChangeState>,
}

impl TrackedMembershipChange {
    fn is_running(&self) -> bool {
        matches!(*self.state.borrow(), MembershipChangeState::Running(_))
    }
}

/// Holds at most one membership change.
#[derive(Default)]
pub(crate) struct MembershipChangeSlot(Mutex<Option<TrackedMembershipChange>>);

impl MembershipChangeSlot {
    pub(crate) fn is_running(&self) -> bool {
        self.slot().as_ref().is_some_and(TrackedMembershipChange::is_running)
    }

    /// Returns a receiver for the change's state. For a new change, also returns the sender for the task that must run
    /// it.
    ///
    /// # Errors
    /// When another change is running.
    pub(crate) fn begin(
        &self,
        change: &MembershipChange,
    ) -> Result<
        (watch::Receiver<MembershipChangeState>, Option<watch::Sender<MembershipChangeState>>),
        ChangeAttemptError,
    > {
        let mut slot = self.slot();
        if let Some(running) = slot.as_ref() {
            // A stored result is for a retry, not for an identical request made much later.
            let fresh = match *running.state.borrow() {
                MembershipChangeState::Running(_) => true,
                MembershipChangeState::Ended(_, at) => {
                    at.elapsed() < RESULT_RETENTION && !matches!(change, MembershipChange::Transfer { .. })
                }
            };
            if running.change == *change && fresh {
                return Ok((running.state.clone(), None));
            }
            if running.is_running() {
                return Err(ChangeAttemptError::Busy(format!(
                    "the cluster is currently {}, and allows one change at a time: try again when that has finished",
                    running.change
                )));
            }
        }
        let first = match change {
            MembershipChange::Add { node, .. } | MembershipChange::Join { node, .. } => {
                MembershipProgress::at(*node, MembershipStage::Greeting)
            }
            MembershipChange::SetAddress { node, .. } => MembershipProgress::at(*node, MembershipStage::Moving),
            MembershipChange::Remove { node, .. } => MembershipProgress::at(*node, MembershipStage::Removing),
            MembershipChange::Transfer { to } => {
                MembershipProgress::at(to.unwrap_or_default(), MembershipStage::HandingOver)
            }
            MembershipChange::Rise { .. } => MembershipProgress::at(0, MembershipStage::Rising),
        };
        let (sender, state) = watch::channel(MembershipChangeState::Running(first));
        *slot = Some(TrackedMembershipChange { change: change.clone(), state: state.clone() });
        Ok((state, Some(sender)))
    }

    /// Forgets a change whose result was delivered, so that the next request starts it again.
    pub(crate) fn clear(&self, state: &watch::Receiver<MembershipChangeState>) {
        self.slot().take_if(|running| running.state.same_channel(state));
    }

    fn slot(&self) -> MutexGuard<'_, Option<TrackedMembershipChange>> {
        self.0.lock()
    }
}
