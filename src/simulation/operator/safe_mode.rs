//! Entering and leaving safe mode. Safe mode without a cause fails the run.

use std::sync::atomic::Ordering::Relaxed;

use fastrand::Rng;
use tokio::time::sleep;

use super::{POLL, SimOperator, Task};
use crate::checks;
use crate::scenario::Disaster;
use crate::world::{self, millis};
use ringmaster_domain::query;
use ringmaster_domain::safe_mode::{self, SafeModeReason, SafeModeTrigger};
use ringmaster_protocol::safe_mode::{SafeModeChange, SafeModeResponse};

/// Why safe mode is on. This stands for the alert, which costs no request.
pub(super) fn causes() -> Vec<SafeModeTrigger> {
    checks::with_committed(|store| safe_mode::causes(store).unwrap_or_default())
}

fn has_unconfirmed_orphans() -> bool {
    checks::with_committed(|store| query::pending_deletions(store).is_ok_and(|pending| pending.unconfirmed_orphans > 0))
}

impl SimOperator<'_> {
    /// Leaves safe mode whenever it is on and no task needs it. Runs until it is dropped, because late orphans can turn
    /// it on during the final checks.
    pub(crate) async fn attend(&self) {
        loop {
            sleep(POLL).await;
            let causes = causes();
            if let Some(SafeModeTrigger { reason, detail }) = causes.iter().find(|cause| !self.explains(cause.reason)) {
                world::fail(&format!("safe mode without a cause: {reason:?}"), detail);
            }
            if !causes.is_empty() && self.may_leave() {
                self.track(Task::LeaveSafeMode, self.leave_safe_mode()).await;
            } else if has_unconfirmed_orphans() && self.may_leave() {
                // This accepts no cause, so it cannot end a safe mode that has begun meanwhile.
                let confirmation = SafeModeChange::off(&SafeModeResponse::default());
                _ = self.cluster.as_admin(|client| async move { client.set_safe_mode(&confirmation).await }).await;
            }
        }
    }

    fn explains(&self, reason: SafeModeReason) -> bool {
        let excuses = &self.cluster.waivers;
        let has_rewound = |disaster| self.cluster.scenario.disaster == Some(disaster) && !excuses.rewinds().is_empty();
        match reason {
            SafeModeReason::Operator => self.has_entered_safe_mode.load(Relaxed),
            SafeModeReason::ReplicasDisagree => excuses.has_index_damage(),
            SafeModeReason::Recovered => has_rewound(Disaster::LostQuorum),
            SafeModeReason::IndexRestored => has_rewound(Disaster::IndexRestore),
            SafeModeReason::DirectoryBehind => has_rewound(Disaster::DirectoryRollback),
            // Any interrupted write leaves orphans, and the simulator lowers the threshold to a few.
            SafeModeReason::TooManyOrphans => excuses.has_faults(),
            _ => false,
        }
    }

    fn may_leave(&self) -> bool {
        self.investigation.try_write().is_ok()
    }

    async fn leave_safe_mode(&self) -> Option<()> {
        let seen = self.call(|client| async move { client.safe_mode().await }).await.ok()?;
        if !seen.on || !self.may_leave() {
            return None;
        }
        if seen
            .causes
            .iter()
            .any(|cause| ["recovered", "index_restored", "directory_behind"].contains(&cause.reason.as_str()))
        {
            self.cluster.waivers.accept_rewind();
        }
        let off = SafeModeChange::off(&seen);
        self.cluster.as_admin(|client| async move { client.set_safe_mode(&off).await }).await.ok().map(drop)
    }

    pub(super) async fn enter_safe_mode(&self, random: &mut Rng) -> Option<()> {
        let _investigation = self.investigation.read().await;
        self.has_entered_safe_mode.store(true, Relaxed);
        self.call(|client| async move { client.set_safe_mode(&SafeModeChange::on(None)).await }).await.ok()?;
        self.wait(millis(random, 0..=4000)).await;
        Some(())
    }

    /// Waits until [`Self::attend`] has left safe mode.
    pub(super) async fn safe_mode_is_off(&self) {
        while !causes().is_empty() {
            sleep(POLL).await;
        }
    }
}
