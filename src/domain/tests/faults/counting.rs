//! A store that counts reads and writes.

use std::cell::Cell;

use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, MemoryStore, ReadStore, Store, Table};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AccessCounts {
    pub(crate) gets: usize,
    /// Gets from tables that are held in memory.
    pub(crate) cached_gets: usize,
    /// Rows that scans returned.
    pub(crate) scanned: usize,
    /// Rows that were put or deleted.
    pub(crate) changed: usize,
}

impl AccessCounts {
    pub(crate) fn reads(&self) -> usize {
        self.gets + self.scanned
    }
}

#[derive(Default)]
pub(crate) struct CountingStore {
    pub(crate) store: MemoryStore,
    work: Cell<AccessCounts>,
}

impl CountingStore {
    /// Returns the counts and resets them.
    pub(crate) fn take(&self) -> AccessCounts {
        self.work.take()
    }

    fn update(&self, update: impl FnOnce(&mut AccessCounts)) {
        let mut work = self.work.get();
        update(&mut work);
        self.work.set(work);
    }
}

impl ReadStore for CountingStore {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.update(|work| *if table.is_small() { &mut work.cached_gets } else { &mut work.gets } += 1);
        self.store.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        let rows = self.store.scan(table, from, to, limit)?;
        self.update(|work| work.scanned += rows.len());
        Ok(rows)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.store.scope()
    }
}

impl Store for CountingStore {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        self.update(|work| work.changed += 1);
        self.store.put(table, key, value)
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<(), Fault> {
        self.update(|work| work.changed += 1);
        self.store.delete(table, key)
    }
}
