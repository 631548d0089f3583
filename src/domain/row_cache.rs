//! Rows that one command has read already.
//!
//! Several steps of a command read the same rows, such as the caller's account or a file server. With this cache each
//! step reads what it needs without passing rows along, and the storage is read only once.

use std::cell::RefCell;
use std::collections::BTreeMap;

use super::{
    AccessScope, Fault, ReadStore, Table,
    store::{CommandWork, Row},
};

type CachedRows = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// Caches the point reads of a store that does not change. It lasts for one command, which reads at most a few thousand
/// rows.
pub(crate) struct RowCache<'a> {
    base: &'a dyn ReadStore,
    rows: RefCell<BTreeMap<Table, CachedRows>>,
    work: CommandWork,
}

impl<'a> RowCache<'a> {
    pub(crate) fn new(base: &'a dyn ReadStore) -> Self {
        Self { base, rows: RefCell::default(), work: CommandWork::default() }
    }
}

impl ReadStore for RowCache<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        let mut tables = self.rows.borrow_mut();
        let rows = tables.entry(table).or_default();
        if let Some(value) = rows.get(key) {
            return Ok(value.clone());
        }
        let value = self.base.get(table, key)?;
        rows.insert(key.to_vec(), value.clone());
        Ok(value)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.base.scan(table, from, to, limit)
    }

    fn origin(&self) -> crate::RequestOrigin<'_> {
        self.base.origin()
    }

    fn work(&self) -> Option<&CommandWork> {
        Some(&self.work)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.base.scope()
    }
}
