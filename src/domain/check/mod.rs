//! Checks the named invariants of the state.
//!
//! The check is read-only and paged, and keeps only a few numbers per file server, so it handles a snapshot of any
//! size. Rows that must reference each other are checked from both tables, so that either missing row is detected.

mod accounts;
mod audit;
mod buckets;
mod contents;
mod groups;
mod history;
mod mounts;
mod parts;
mod properties;
mod refs;
mod retention;
mod servers;
mod time;
mod tree;
mod uploads;
mod versions;

use super::tables::keys;
use super::{Fault, ReadStore, Table};

/// One broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvariantViolation {
    pub invariant: &'static str,
    /// Which row, and what is wrong with it.
    pub detail: String,
}

/// The check stops at this many violations, since more would add no useful information.
const MAX_VIOLATIONS: usize = 1000;
/// Rows that are read at once.
const PAGE: usize = 1024;

/// Every violation found, at most a thousand of them.
///
/// # Errors
/// When the storage fails or a row cannot be read at all.
pub fn check(store: &dyn ReadStore) -> Result<Vec<InvariantViolation>, Fault> {
    let mut report = InvariantReport { store, violations: Vec::new() };
    tree::check(&mut report)?;
    let mut references = versions::check(&mut report)?;
    mounts::check(&mut report, &mut references)?;
    let tallies = contents::check(&mut report, references)?;
    servers::check(&mut report, &tallies)?;
    accounts::check(&mut report)?;
    groups::check(&mut report)?;
    audit::check(&mut report)?;
    retention::check(&mut report)?;
    buckets::check(&mut report)?;
    properties::check(&mut report)?;
    time::check(&mut report)?;
    Ok(report.violations)
}

struct InvariantReport<'a> {
    store: &'a dyn ReadStore,
    violations: Vec<InvariantViolation>,
}

impl<'a> InvariantReport<'a> {
    /// Records a violation unless `holds` is true.
    fn expect(&mut self, invariant: &'static str, holds: bool, detail: impl FnOnce() -> String) {
        if !holds && self.violations.len() < MAX_VIOLATIONS {
            self.violations.push(InvariantViolation { invariant, detail: detail() });
        }
    }

    /// Visits every row of a table until enough violations are known.
    fn each(
        &mut self,
        table: Table,
        mut visit: impl FnMut(&mut Self, &'a dyn ReadStore, &[u8], &[u8]) -> Result<(), Fault>,
    ) -> Result<(), Fault> {
        let mut from = Vec::new();
        while self.violations.len() < MAX_VIOLATIONS {
            let page = self.store.scan(table, &from, None, PAGE)?;
            for (key, value) in &page {
                visit(self, self.store, key, value)?;
            }
            match page.last() {
                Some((last, _)) if page.len() == PAGE => from = keys::after(last),
                _ => break,
            }
        }
        Ok(())
    }
}
