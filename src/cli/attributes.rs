//! File attributes that an upload does not store, reported once per command.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use super::output::Output;

/// Counts the uploaded files that a download would not restore as they were.
#[derive(Debug, Default)]
pub(super) struct DroppedAttributes {
    keeps_modes: bool,
    modes: AtomicU64,
    times: AtomicU64,
}

impl DroppedAttributes {
    pub(super) fn new(keeps_modes: bool) -> Self {
        Self { keeps_modes, ..Self::default() }
    }

    pub(super) fn count(&self, uploaded: &Path) {
        let Ok(found) = uploaded.metadata() else { return };
        let (is_executable, is_private) = (found.mode() & 0o111 != 0, found.mode() & 0o044 == 0);
        self.modes.fetch_add(u64::from(!self.keeps_modes && (is_executable || is_private)), Ordering::Relaxed);
        self.times.fetch_add(u64::from(found.mtime() < 0), Ordering::Relaxed);
    }

    pub(super) fn report(&self, out: &Output) {
        for (count, message) in [
            (&self.modes, "file modes are not stored without --preserve; executable or private files"),
            (&self.times, "times before 1970 are not stored, so downloads get the time of the upload; files affected"),
        ] {
            let count = count.load(Ordering::Relaxed);
            if count > 0 && out.shows_progress() {
                Output::note(format_args!("note: {message}: {count}"));
            }
        }
    }
}
