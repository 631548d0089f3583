//! Starts sweeps, which are background scans of all files.

use super::StateChange;
use crate::rows::{Sweep, SweepKind};
use crate::{Fault, Schema, tables};

impl StateChange<'_> {
    /// Starts a sweep. A running sweep finishes its pass and then makes another; if it restarted instead, it might
    /// never finish while servers keep joining and leaving.
    pub(crate) fn begin_sweep(&mut self, kind: SweepKind) -> Result<(), Fault> {
        if let Some(sweep) = tables::sweep(self.store, kind)?.filter(|sweep| !sweep.resting) {
            return tables::put_sweep(self.store, kind, &Sweep { again: true, ..sweep });
        }
        self.restart_sweep(kind)
    }

    /// Resets a sweep to the start of a pass.
    pub(crate) fn restart_sweep(&mut self, kind: SweepKind) -> Result<(), Fault> {
        // The start time identifies a sweep and must be unique, but cluster time may not advance between commands.
        tables::put_cluster_time(self.store, self.now.plus_ms(1))?;
        let mixed = tables::sweep(self.store, kind)?.is_some_and(|sweep| sweep.mixed);
        let sweep = Sweep { since: self.now, through: None, short: false, resting: false, again: false, mixed };
        tables::put_sweep(self.store, kind, &sweep)
    }

    /// Begins the sweep that follows a change of `copies`.
    pub(crate) fn copies_changed(&mut self) -> Result<(), Fault> {
        if let Some(unfinished) = tables::sweep(self.store, SweepKind::Copies)?
            && tables::schema(self.store)? >= Some(Schema::SECOND)
        {
            tables::put_sweep(self.store, SweepKind::Copies, &Sweep { mixed: true, ..unfinished })?;
        }
        self.begin_sweep(SweepKind::Copies)
    }

    /// Wakes sweeps that were paused for lack of servers, after a server has joined or regained free space. A running
    /// sweep gets another pass: extents that it skipped may be repairable now, and work in flight may be based on the
    /// earlier state.
    pub(crate) fn wake_sweeps(&mut self) -> Result<(), Fault> {
        if tables::sweep(self.store, SweepKind::Copies)?.is_some() {
            self.begin_sweep(SweepKind::Copies)?;
        }
        match tables::sweep(self.store, SweepKind::Balance)? {
            Some(sweep) if sweep.resting => tables::delete_sweep(self.store, SweepKind::Balance)?,
            Some(_) => self.begin_sweep(SweepKind::Balance)?,
            None => {}
        }
        Ok(())
    }
}
