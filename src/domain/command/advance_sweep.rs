use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::{Sweep, SweepKind};
use crate::rule_error::{RuleError, reject, require};
use crate::terms::MAX_COPIES_LISTED;
use crate::{ClusterTime, ExtentAt, Outcome, RejectionKind, tables};

record! {
    /// Records that the sweep (a background scan of all extents) which started at `since` has reached `through`.
    /// Extents that it could not repair are queued for repair, so that the sweep can continue.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AdvanceSweep as "progress of a sweep" {
        pub kind: SweepKind = 1,
        pub since: ClusterTime = 2,
        pub through: Option<ExtentAt> = 3,
        /// Whether the pass has reached its end.
        pub done: bool = 4,
        /// Whether some extent could not get the copies that it should have.
        pub short: bool = 5,
        /// Extents that the sweep could not repair; at most 250.
        pub owed: Vec<ExtentAt> = 6,
    }
}

impl CommandHandler for AdvanceSweep {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let bounded = self.owed.len() <= MAX_COPIES_LISTED;
        require(bounded, RejectionKind::InvalidRequest, "one command queues at most 250 files for repair")?;
        let stale = || reject(RejectionKind::StaleState, "this scan was stopped or restarted");
        let running = |sweep: &Sweep| sweep.since == self.since && !sweep.resting;
        let mut sweep = tables::sweep(change.store, self.kind)?.filter(running).ok_or_else(stale)?;
        for at in &self.owed {
            if let Some(extent) = tables::live_extent(change.store, *at)? {
                change.settle_repair(*at, extent)?;
            }
        }
        sweep.through = sweep.through.max(self.through);
        sweep.short |= self.short;
        if !self.done {
            tables::put_sweep(change.store, self.kind, &sweep)?;
        } else if sweep.again {
            change.restart_sweep(self.kind)?;
        } else if sweep.short {
            tables::put_sweep(change.store, self.kind, &Sweep { resting: true, mixed: false, ..sweep })?;
        } else {
            tables::delete_sweep(change.store, self.kind)?;
        }
        Ok(Outcome::Done)
    }
}
