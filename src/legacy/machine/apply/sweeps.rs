use super::Change;
use crate::machine::command::MAX_COPIES_LISTED;
use crate::machine::rows::{Sweep, SweepKind};
use crate::machine::stop::{LegacyRuleError, reject, require};
use crate::machine::tables;
use crate::machine::{ClusterTime, Fault, FileId, Outcome, RejectionKind};
pub(super) struct Advance<'a> {
    pub(super) since: ClusterTime,
    pub(super) through: Option<FileId>,
    pub(super) done: bool,
    pub(super) short: bool,
    pub(super) owed: &'a [FileId],
}

impl Change<'_> {
    pub(super) fn start_sweep(&mut self, kind: SweepKind) -> Result<Outcome, LegacyRuleError> {
        self.begin(kind)?;
        Ok(Outcome::Done)
    }

    pub(super) fn stop_sweep(&mut self, kind: SweepKind) -> Result<Outcome, LegacyRuleError> {
        let sweep = Sweep { since: self.now, through: None, short: false, resting: true };
        tables::put_sweep(self.store, kind, &sweep)?;
        Ok(Outcome::Done)
    }

    pub(super) fn advance_sweep(&mut self, kind: SweepKind, advance: &Advance<'_>) -> Result<Outcome, LegacyRuleError> {
        let bounded = advance.owed.len() <= MAX_COPIES_LISTED;
        require(bounded, RejectionKind::InvalidRequest, "one command puts at most 250 files on the list of repairs")?;
        let stale = || reject(RejectionKind::StaleState, "this walk was stopped, or begun anew");
        let running = |sweep: &Sweep| sweep.since == advance.since && !sweep.resting;
        let mut sweep = tables::sweep(self.store, kind)?.filter(running).ok_or_else(stale)?;
        for file in advance.owed {
            if let Some(entry) = tables::entry(self.store, *file)?
                && let Some(content) = entry.content()
            {
                let content = content.clone();
                self.settle_repair(&entry, &content)?;
            }
        }
        sweep.through = sweep.through.max(advance.through);
        sweep.short |= advance.short;
        if !advance.done {
            tables::put_sweep(self.store, kind, &sweep)?;
        } else if sweep.short {
            tables::put_sweep(self.store, kind, &Sweep { resting: true, ..sweep })?;
        } else {
            tables::delete_sweep(self.store, kind)?;
        }
        Ok(Outcome::Done)
    }

    pub(super) fn begin(&mut self, kind: SweepKind) -> Result<(), Fault> {
        tables::put_cluster_time(self.store, self.now.plus_ms(1))?;
        tables::put_sweep(self.store, kind, &Sweep { since: self.now, through: None, short: false, resting: false })
    }

    pub(super) fn wake_sweeps(&mut self) -> Result<(), Fault> {
        if tables::sweep(self.store, SweepKind::Copies)?.is_some() {
            self.begin(SweepKind::Copies)?;
        }
        match tables::sweep(self.store, SweepKind::Balance)? {
            Some(sweep) if sweep.resting => tables::delete_sweep(self.store, SweepKind::Balance)?,
            Some(_) => self.begin(SweepKind::Balance)?,
            None => {}
        }
        Ok(())
    }
}
