//! Stops a query whose request has ended. A blocking thread cannot be aborted, so the query's next read fails instead.

use std::sync::Weak;

use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Table};

/// Wraps a view of the database, which has no request context of its own.
pub(super) struct CancellableStore<'a> {
    pub(super) view: &'a dyn ReadStore,
    /// The future that awaits the result holds the only strong reference.
    pub(super) request: Weak<()>,
}

impl CancellableStore<'_> {
    fn view(&self) -> Result<&dyn ReadStore, Fault> {
        if self.request.strong_count() == 0 { Err(Fault("the request has ended".to_owned())) } else { Ok(self.view) }
    }
}

impl ReadStore for CancellableStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.view()?.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.view()?.scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.view.scope()
    }
}
