//! Tracks sweeps, which are background scans over all extents. A sweep handles one *window* (a bounded range of
//! extents) at a time, and advances when every extent in it is done.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::plan::SweepWindow;
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::terms::MAX_COPIES_LISTED;
use ringmaster_domain::{Command, ExtentAt, command};

/// The windows in progress, at most one per sweep.
#[derive(Debug, Default)]
pub(super) struct ActiveSweeps {
    windows: BTreeMap<SweepKind, OpenSweepWindow>,
}

#[derive(Debug)]
struct OpenSweepWindow {
    window: SweepWindow,
    remaining: BTreeSet<ExtentAt>,
    failed: Vec<ExtentAt>,
}

impl ActiveSweeps {
    pub(super) fn kinds(&self) -> BTreeSet<SweepKind> {
        self.windows.keys().copied().collect()
    }

    pub(super) fn open(&mut self, mut window: SweepWindow) {
        let remaining = window.extents.iter().map(|candidate| candidate.at).collect();
        let failed = std::mem::take(&mut window.owed);
        self.windows.insert(window.kind, OpenSweepWindow { window, remaining, failed });
    }

    /// Records that the work on an extent has finished, successfully or not.
    pub(super) fn extent_done(&mut self, at: ExtentAt, repaired: bool) {
        for open in self.windows.values_mut() {
            if open.remaining.remove(&at) && !repaired {
                open.failed.push(at);
            }
        }
    }

    /// Removes the finished windows, and returns the commands that advance their sweeps.
    pub(super) fn finished(&mut self) -> Vec<Command> {
        let done: Vec<SweepKind> =
            self.windows.iter().filter(|(_, open)| open.remaining.is_empty()).map(|(kind, _)| *kind).collect();
        done.into_iter().filter_map(|kind| Some(self.windows.remove(&kind)?.advance())).collect()
    }
}

impl OpenSweepWindow {
    fn advance(self) -> Command {
        let SweepWindow { kind, since, through, done, short, .. } = self.window;
        let mut pending = self.failed;
        // A failed rebalancing move needs no repair, and the sweep need not restart at once.
        let short = short || (kind == SweepKind::Balance && !pending.is_empty());
        if kind == SweepKind::Balance {
            pending.clear();
        }
        // A window never exceeds this limit; if it did, the next sweep would find the rest.
        pending.truncate(MAX_COPIES_LISTED);
        Command::AdvanceSweep(command::AdvanceSweep { kind, since, through, done, short, owed: pending })
    }
}
