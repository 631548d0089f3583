//! Tracks sweeps over all extents. A sweep advances when every extent of its current window is done.

use std::collections::{BTreeMap, BTreeSet};

use ringmaster_domain::plan::Window;
use ringmaster_domain::rows::SweepKind;
use ringmaster_domain::terms::MAX_COPIES_LISTED;
use ringmaster_domain::{Command, ExtentAt, command};

/// The windows in progress, at most one per sweep.
#[derive(Debug, Default)]
pub(super) struct Walks {
    windows: BTreeMap<SweepKind, Open>,
}

#[derive(Debug)]
struct Open {
    window: Window,
    left: BTreeSet<ExtentAt>,
    failed: Vec<ExtentAt>,
}

impl Walks {
    pub(super) fn kinds(&self) -> BTreeSet<SweepKind> {
        self.windows.keys().copied().collect()
    }

    pub(super) fn open(&mut self, mut window: Window) {
        let left = window.extents.iter().map(|candidate| candidate.at).collect();
        let failed = std::mem::take(&mut window.owed);
        self.windows.insert(window.kind, Open { window, left, failed });
    }

    /// Records that the work on an extent has finished, successfully or not.
    pub(super) fn extent_done(&mut self, at: ExtentAt, mended: bool) {
        for open in self.windows.values_mut() {
            if open.left.remove(&at) && !mended {
                open.failed.push(at);
            }
        }
    }

    /// Removes the finished windows, and returns the commands that advance their sweeps.
    pub(super) fn finished(&mut self) -> Vec<Command> {
        let done: Vec<SweepKind> =
            self.windows.iter().filter(|(_, open)| open.left.is_empty()).map(|(kind, _)| *kind).collect();
        done.into_iter().filter_map(|kind| Some(self.windows.remove(&kind)?.advance())).collect()
    }
}

impl Open {
    fn advance(self) -> Command {
        let Window { kind, since, through, done, short, .. } = self.window;
        let mut owed = self.failed;
        // A failed rebalancing move needs no repair, and the sweep need not restart at once.
        let short = short || (kind == SweepKind::Balance && !owed.is_empty());
        if kind == SweepKind::Balance {
            owed.clear();
        }
        // A window never exceeds this limit; if it did, the next sweep would find the rest.
        owed.truncate(MAX_COPIES_LISTED);
        Command::AdvanceSweep(command::AdvanceSweep { kind, since, through, done, short, owed })
    }
}
