//! The call sites of the syncs in this run. A trial removes one, to show that the checks notice the missing sync.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::panic::Location;

thread_local! {
    static SEEN: RefCell<BTreeSet<(u32, &'static str)>> = RefCell::default();
    static SKIPPED: RefCell<Vec<(u32, String)>> = RefCell::default();
}

/// Turns the syncs from a site such as `src/fileserver/store/commit.rs:71` into no-ops, on all disks.
pub(crate) fn skip_sync(site: &str) {
    let parsed = site.rsplit_once(':').and_then(|(file, line)| Some((line.parse().ok()?, file.to_owned())));
    SKIPPED.with_borrow_mut(|skipped| skipped.push(parsed.expect("a sync site has the form FILE:LINE")));
}

/// The sites from which a process has synced, in the form that [`skip_sync`] takes.
pub(crate) fn sync_sites() -> Vec<String> {
    SEEN.with_borrow(|seen| seen.iter().map(|(line, file)| format!("{file}:{line}")).collect())
}

/// Records a sync, and returns whether it takes effect.
pub(super) fn record(site: &'static Location<'static>) -> bool {
    SEEN.with_borrow_mut(|seen| seen.insert((site.line(), site.file())));
    !SKIPPED.with_borrow(|skipped| skipped.iter().any(|(line, file)| *line == site.line() && file == site.file()))
}
