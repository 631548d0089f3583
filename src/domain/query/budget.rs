//! Bounds the work of one page: its reads and its policy evaluations.

use std::cell::Cell;

use crate::store::Row;
use crate::{AccessScope, Fault, ReadStore, Table};

/// The number of gets and scanned rows after which a page ends, even if it is not full. A page of a thousand of the
/// user's own files costs about 4,000. By a rough estimate, the limit takes under 100 ms even if much comes from disk.
pub(super) const MAX_READS: usize = 10_000;
/// The nominal nanoseconds of policy evaluation that count as one read.
const WORK_PER_READ: usize = 8_000;

/// An upper bound of the work of decoding a stored policy of this size and deciding access to one entry. The first term
/// covers wildcard searches, and is capped because a policy may contain only a limited number of them. The work is
/// charged whenever a policy is read from the store, which covers every rule that evaluates one. Code that caches a
/// policy must charge its further evaluations itself.
fn work_of_policy(bytes: usize) -> usize {
    2_000 * bytes.min(1_000) + 30 * bytes
}

/// Wraps a store and counts its reads. It never fails a read, because a partly read item is useless. The caller checks
/// the budget between steps, whose cost is bounded by the depth of a path.
pub(super) struct ReadBudget<'a> {
    store: &'a dyn ReadStore,
    left: Cell<usize>,
}

impl<'a> ReadBudget<'a> {
    pub(super) fn new(store: &'a dyn ReadStore) -> Self {
        Self { store, left: Cell::new(MAX_READS) }
    }

    pub(super) fn is_spent(&self) -> bool {
        self.left.get() == 0
    }

    /// Charges an estimate of [`PolicyCost`](crate::iam::PolicyCost).
    pub(super) fn charge(&self, work: usize) {
        self.spend(work.div_ceil(WORK_PER_READ));
    }

    fn spend(&self, reads: usize) {
        self.left.set(self.left.get().saturating_sub(reads));
    }
}

impl ReadStore for ReadBudget<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.spend(1);
        let row = self.store.get(table, key)?;
        if table == Table::BucketDocuments {
            self.charge(work_of_policy(row.as_ref().map_or(0, Vec::len)));
        }
        Ok(row)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        let rows = self.store.scan(table, from, to, limit)?;
        self.spend(1 + rows.len());
        Ok(rows)
    }

    fn origin(&self) -> crate::RequestOrigin<'_> {
        self.store.origin()
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.store.scope()
    }
}
