//! The row cache for apply and for hint reads. It holds all of the small tables, which nearly every command reads and
//! which do not grow with the number of files, and recently read rows of some other tables.

use std::collections::{BTreeMap, HashMap};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::medium::Change;
use ringmaster_domain::store::Row;
use ringmaster_domain::{Fault, ReadStore, Scope, Table};

/// Rows per scan when a generation is opened.
const PAGE: usize = 1024;

/// The limit per large table, at which its cached rows are cleared. The total is a few megabytes.
const LATELY: usize = 4096;

type Rows = BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>;

/// `None` records that a row is absent.
type Lately = BTreeMap<Table, HashMap<Vec<u8>, Option<Vec<u8>>>>;

/// All rows of the small tables, and some of others, as of the last write.
pub(super) struct Held {
    small: RwLock<Rows>,
    lately: Mutex<Lately>,
}

impl Held {
    /// Loads the small tables. The store must not be written meanwhile.
    pub(super) fn load(store: &dyn ReadStore) -> Result<Self, Fault> {
        let mut held = Rows::new();
        for table in Table::KNOWN.into_iter().filter(|table| table.is_small()) {
            let rows = held.entry(table).or_default();
            let mut from = Vec::new();
            loop {
                let page = store.scan(table, &from, None, PAGE)?;
                let full = page.len() == PAGE;
                rows.extend(page);
                match rows.last_key_value() {
                    Some((last, _)) if full => from = [&last[..], &[0]].concat(),
                    _ => break,
                }
            }
        }
        Ok(Self { small: RwLock::new(held), lately: Mutex::default() })
    }

    /// Whether changes of a table must be passed to [`Self::update`].
    pub(super) const fn follows(table: Table) -> bool {
        table.is_small() || table.is_read_again()
    }

    /// Applies changes that were written to the backend.
    pub(super) fn follow(&self, changes: Vec<Change>) {
        let mut held = self.small.write();
        let mut lately = self.lately();
        for (table, key, value) in changes {
            if !table.is_small() {
                if let Some(known) = lately.get_mut(&table).and_then(|rows| rows.get_mut(&key)) {
                    *known = value;
                }
                continue;
            }
            let rows = held.entry(table).or_default();
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }

    fn get(&self, table: Table, key: &[u8]) -> Option<Vec<u8>> {
        self.small.read().get(&table)?.get(key).cloned()
    }

    fn lately(&self) -> MutexGuard<'_, Lately> {
        self.lately.lock()
    }
}

/// Reads the latest state through the row cache.
pub(super) struct BesideHeld<'a> {
    pub(super) held: &'a Held,
    pub(super) medium: Box<dyn ReadStore + 'a>,
    /// Only the applying thread may fill the cache. Another thread could cache a row that was overwritten just after
    /// its read.
    pub(super) applies: bool,
}

impl ReadStore for BesideHeld<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if table.is_small() {
            return Ok(self.held.get(table, key));
        }
        if !table.is_read_again() {
            return self.medium.get(table, key);
        }
        if let Some(known) = self.held.lately().get(&table).and_then(|rows| rows.get(key)) {
            return Ok(known.clone());
        }
        let row = self.medium.get(table, key)?;
        if self.applies {
            let mut lately = self.held.lately();
            let rows = lately.entry(table).or_default();
            if rows.len() >= LATELY {
                rows.clear();
            }
            rows.insert(key.to_vec(), row.clone());
        }
        Ok(row)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.medium.scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&Scope> {
        self.medium.scope()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{MemoryStore, Store};

    #[test]
    fn what_a_hint_has_read_just_before_a_write_is_not_what_applies_next() {
        let held = Held::load(&MemoryStore::default()).unwrap();
        let read = |row: &[u8], applies| {
            let mut medium = MemoryStore::default();
            medium.put(Table::Users, b"key", row).unwrap();
            BesideHeld { held: &held, medium: Box::new(medium), applies }.get(Table::Users, b"key").unwrap().unwrap()
        };
        held.follow(vec![(Table::Users, b"key".to_vec(), Some(b"new".to_vec()))]);
        assert_eq!(read(b"old", false), b"old");
        assert_eq!(read(b"new", true), b"new");
        assert_eq!(read(b"not asked", false), b"new");
    }
}
