//! Rows in memory beside the medium, for applying and for hints: those of small tables, which nearly every command reads and none of which
//! grows with the files, and of some others those that were read lately.

use std::collections::{BTreeMap, HashMap};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::medium::Change;
use ringmaster_domain::store::Row;
use ringmaster_domain::{Fault, ReadStore, Scope, Table};

/// Rows that are read at once when a generation is taken up.
const PAGE: usize = 1024;

/// Of a table that is not small; with more, it is begun anew. A few megabytes in all.
const LATELY: usize = 4096;

type Rows = BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>;

/// Rows that were read, or are known not to be there.
type Lately = BTreeMap<Table, HashMap<Vec<u8>, Option<Vec<u8>>>>;

/// All rows of the small tables, and some of others, as of the last write.
pub(super) struct Held {
    small: RwLock<Rows>,
    lately: Mutex<Lately>,
}

impl Held {
    /// Reads them from a generation that nobody writes meanwhile.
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

    /// Whether [`Self::follow`] is to be told of changes to a table.
    pub(super) const fn follows(table: Table) -> bool {
        table.is_small() || table.is_read_again()
    }

    /// Follows what was written.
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

/// Reads of the latest state that ask the medium only for rows of large tables.
pub(super) struct BesideHeld<'a> {
    pub(super) held: &'a Held,
    pub(super) medium: Box<dyn ReadStore + 'a>,
    /// Only who applies adds to what is held: anybody else may have read a row just before it was written.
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
