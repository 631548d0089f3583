//! Bounds the work of the loops in one command whose steps vary in cost, such as checking the holders of many locks.
//!
//! Work is counted in nominal nanoseconds, which are estimated from the stored state and never measured, so all
//! replicas stop at the same step. The estimates decide outcomes: changing one, or where it is charged, needs a new
//! schema.

use std::cell::Cell;

use crate::{Fault, ReadStore, Schema, tables};

/// The work limit: 15 ms, in nominal nanoseconds. A command should take at most 50 ms, and the rest is left for its
/// fixed work and for the step that crosses the limit.
const LIMIT: usize = 15_000_000;
/// The cost of reading and decoding a small row.
pub(crate) const ROW: usize = 1_000;

/// In a command, all allowances share the counter of [`ReadStore::work`]. In a query, each has its own.
#[derive(Default)]
pub(crate) struct WorkAllowance(Cell<usize>);

impl WorkAllowance {
    pub(crate) fn charge(&self, store: &dyn ReadStore, cost: usize) {
        let work = store.work().map_or(&self.0, |work| &work.spent);
        work.set(work.get().saturating_add(cost));
    }

    /// Before schema 3, commands have no limit.
    pub(crate) fn is_spent(&self, store: &dyn ReadStore) -> Result<bool, Fault> {
        Ok(match store.work() {
            Some(work) => work.spent.get() >= LIMIT && tables::schema(store)? >= Some(Schema::THIRD),
            None => self.0.get() >= LIMIT,
        })
    }
}
