//! The output of `sync`: one line per change, and a summary.

use std::fmt;

use serde::Serialize;

use super::side::SyncLocation;
use super::trees::SyncPaths;
use crate::table::{counted, human_size};
use ringmaster_protocol::escape::escape_name;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SyncAction {
    Send,
    Fetch,
    Copy,
    Make,
    Delete,
    Chmod,
}

impl SyncAction {
    /// Returns the transfer action for this source and destination.
    pub(super) const fn between(paths: &SyncPaths) -> Self {
        match (&paths.from, &paths.to) {
            (SyncLocation::Local(_), _) => Self::Send,
            (SyncLocation::Cluster(_), SyncLocation::Local(_)) => Self::Fetch,
            (SyncLocation::Cluster(_), SyncLocation::Cluster(_)) => Self::Copy,
        }
    }

    const fn verb(self, dry_run: bool) -> &'static str {
        match (self, dry_run) {
            (Self::Send, false) => "sent",
            (Self::Send, true) => "would send",
            (Self::Fetch, false) => "fetched",
            (Self::Fetch, true) => "would fetch",
            (Self::Copy, false) => "copied",
            (Self::Copy, true) => "would copy",
            (Self::Make, false) => "created",
            (Self::Make, true) => "would create",
            (Self::Delete, false) => "deleted",
            (Self::Delete, true) => "would delete",
            (Self::Chmod, false) => "changed the mode of",
            (Self::Chmod, true) => "would change the mode of",
        }
    }
}

/// One change that was made, or would be in a dry run.
#[derive(Serialize)]
pub(super) struct SyncChange<'a> {
    pub(super) action: SyncAction,
    /// Relative to the two roots.
    pub(super) path: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) bytes: Option<u64>,
    pub(super) dry_run: bool,
}

impl fmt::Display for SyncChange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} {}", self.action.verb(self.dry_run), escape_name(self.path))
    }
}

/// The totals of a run or a dry run.
#[derive(Serialize)]
pub(super) struct SyncSummary {
    /// The direction of the transfers.
    pub(super) action: SyncAction,
    files: u64,
    bytes: u64,
    /// Number of files that were already identical.
    same: u64,
    /// Number of deleted entries. A remote directory that is deleted recursively counts once.
    pub(super) deleted: u64,
    dry_run: bool,
}

impl SyncSummary {
    pub(super) const fn new(action: SyncAction, dry_run: bool) -> Self {
        Self { action, files: 0, bytes: 0, same: 0, deleted: 0, dry_run }
    }

    /// Counts one file. `transferred` is its size, or `None` if it was unchanged.
    pub(super) const fn count(&mut self, transferred: Option<u64>) {
        match transferred {
            Some(bytes) => {
                self.files += 1;
                self.bytes += bytes;
            }
            None => self.same += 1,
        }
    }
}

impl fmt::Display for SyncSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let verb = |action: SyncAction| action.verb(self.dry_run);
        let Self { files, same, deleted, .. } = self;
        writeln!(
            f,
            "{} {} ({}), {same} unchanged, {} {deleted}",
            verb(self.action),
            counted(*files, "file", "files"),
            human_size(self.bytes),
            verb(SyncAction::Delete)
        )
    }
}
