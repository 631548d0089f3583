//! The row cache for applying log entries and for reads that need no consistent view (`read_hint`). It holds all of the
//! small tables, which nearly every command reads and which do not grow with the number of files, and recently read
//! rows of some other tables.

use std::collections::{BTreeMap, HashMap};

use parking_lot::{Mutex, MutexGuard, RwLock};

use super::backend::StateRowChange;
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Table};

/// Rows per scan when the small tables are loaded from a newly opened database.
const PAGE: usize = 1024;

/// The limit per large table, at which its cached rows are cleared. The total is a few megabytes.
const MAX_RECENT_ROWS: usize = 4096;

type SmallTableRows = BTreeMap<Table, BTreeMap<Vec<u8>, Vec<u8>>>;

/// `None` records that a row is absent.
type RecentlyReadRows = BTreeMap<Table, HashMap<Vec<u8>, Option<Vec<u8>>>>;

/// All rows of the small tables, and some of others, as of the last write.
pub(super) struct StateRowCache {
    small: RwLock<SmallTableRows>,
    recent: Mutex<RecentlyReadRows>,
}

impl StateRowCache {
    /// Loads the small tables. The store must not be written meanwhile.
    pub(super) fn load(store: &dyn ReadStore) -> Result<Self, Fault> {
        let mut cache = SmallTableRows::new();
        for table in Table::KNOWN.into_iter().filter(|table| table.is_small()) {
            let rows = cache.entry(table).or_default();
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
        Ok(Self { small: RwLock::new(cache), recent: Mutex::default() })
    }

    /// Whether changes of a table must be passed to [`Self::update`].
    pub(super) const fn covers(table: Table) -> bool {
        table.is_small() || table.is_read_again()
    }

    /// Applies changes that were written to the backend.
    pub(super) fn update(&self, changes: Vec<StateRowChange>) {
        let mut cache = self.small.write();
        let mut recent = self.recent();
        for (table, key, value) in changes {
            if !table.is_small() {
                if let Some(known) = recent.get_mut(&table).and_then(|rows| rows.get_mut(&key)) {
                    *known = value;
                }
                continue;
            }
            let rows = cache.entry(table).or_default();
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }

    fn get(&self, table: Table, key: &[u8]) -> Option<Vec<u8>> {
        self.small.read().get(&table)?.get(key).cloned()
    }

    fn recent(&self) -> MutexGuard<'_, RecentlyReadRows> {
        self.recent.lock()
    }
}

/// Reads the latest state through the row cache.
pub(super) struct CachedStateReader<'a> {
    pub(super) cache: &'a StateRowCache,
    pub(super) backend: Box<dyn ReadStore + 'a>,
    /// Only the applying thread may fill the cache. Another thread could cache a row that was overwritten just after
    /// its read.
    pub(super) fills_cache: bool,
}

impl ReadStore for CachedStateReader<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        if table.is_small() {
            return Ok(self.cache.get(table, key));
        }
        if !table.is_read_again() {
            return self.backend.get(table, key);
        }
        if let Some(known) = self.cache.recent().get(&table).and_then(|rows| rows.get(key)) {
            return Ok(known.clone());
        }
        let row = self.backend.get(table, key)?;
        if self.fills_cache {
            let mut recent = self.cache.recent();
            let rows = recent.entry(table).or_default();
            if rows.len() >= MAX_RECENT_ROWS {
                rows.clear();
            }
            rows.insert(key.to_vec(), row.clone());
        }
        Ok(row)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.backend.scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.backend.scope()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{MemoryStore, Store};

    #[test]
    fn hint_reads_do_not_fill_the_cache() {
        let cache = StateRowCache::load(&MemoryStore::default()).unwrap();
        let read = |row: &[u8], fills_cache| {
            let mut backend = MemoryStore::default();
            backend.put(Table::Users, b"key", row).unwrap();
            CachedStateReader { cache: &cache, backend: Box::new(backend), fills_cache }
                .get(Table::Users, b"key")
                .unwrap()
                .unwrap()
        };
        cache.update(vec![(Table::Users, b"key".to_vec(), Some(b"new".to_vec()))]);
        assert_eq!(read(b"old", false), b"old");
        assert_eq!(read(b"new", true), b"new");
        assert_eq!(read(b"not asked", false), b"new");
    }
}
