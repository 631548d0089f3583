//! The running hash: 64 bits that depend on every row change since the cluster reached schema 2.
//!
//! It is advanced once per log entry, so it does not depend on how a node batches entries. It is a row of the state, so
//! it is written atomically with the applied index and travels in snapshots. It detects accidents, not forgery: rows
//! are hashed with CRC-32C, which the processor computes in nanoseconds.
//!
//! Nodes of different releases compare it. Changing this function, or the rows that a command writes, needs a new
//! schema.

use std::collections::VecDeque;

use super::super::machine::{CHECK_KEY, ReplicatedMachine};
use super::super::records::{self, RunningHashRecord};
use super::backend::StateRowChange;
use ringmaster_domain::store::Row;
use ringmaster_domain::{AccessScope, Fault, ReadStore, Store, Table};

const KEY: &[u8] = b"raft.hash";

/// Entries whose hashes stay in memory (1 MiB): several seconds at the highest commit rate.
const MAX_RECENT: usize = 1 << 17;

/// The stored hash; `None` before schema 2.
pub(crate) fn stored(store: &dyn ReadStore) -> Result<Option<u64>, Fault> {
    let Some(bytes) = store.get(Table::Meta, KEY)? else { return Ok(None) };
    let record: RunningHashRecord =
        records::open(KEY, &bytes).map_err(|error| Fault(format!("the running hash: {error}")))?;
    Ok(Some(record.hash))
}

/// The row that stores `hash`.
pub(crate) fn row(hash: u64) -> StateRowChange {
    (Table::Meta, KEY.to_vec(), Some(records::seal(KEY, &RunningHashRecord { hash })))
}

/// The finalizer of SplitMix64, a bijection.
const fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    bits ^ (bits >> 31)
}

/// A store that hashes the changes of one log entry. Their order does not matter.
pub(crate) struct HashingStore<'a> {
    store: &'a mut dyn Store,
    machine: &'a dyn ReplicatedMachine,
    sum: u64,
    /// The entry has changed the record of the last full check (a hash of the whole state), which is how an entry
    /// requests a new check.
    pub changed_check: bool,
}

impl<'a> HashingStore<'a> {
    pub(crate) fn new(store: &'a mut dyn Store, machine: &'a dyn ReplicatedMachine) -> Self {
        Self { store, machine, sum: 0, changed_check: false }
    }

    /// The running hash after this entry.
    pub(crate) const fn after(&self, before: u64) -> u64 {
        mix(mix(before).wrapping_add(self.sum))
    }

    fn add(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) {
        let key_crc = crc32c::crc32c_append(crc32c::crc32c(table.name().as_bytes()), key);
        let value = value.map(|value| self.machine.comparable(table, value));
        let content = value.map_or(0, |value| crc32c::crc32c_append(u32::MAX - 1, &value));
        self.sum = self.sum.wrapping_add(mix((u64::from(key_crc) << 32) | u64::from(content)));
    }
}

impl ReadStore for HashingStore<'_> {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        self.store.get(table, key)
    }

    fn scan(&self, table: Table, from: &[u8], to: Option<&[u8]>, limit: usize) -> Result<Vec<Row>, Fault> {
        self.store.scan(table, from, to, limit)
    }

    fn scope(&self) -> Option<&AccessScope> {
        self.store.scope()
    }
}

impl Store for HashingStore<'_> {
    fn put(&mut self, table: Table, key: &[u8], value: &[u8]) -> Result<(), Fault> {
        if super::is_local(table, key) {
            self.changed_check |= key == CHECK_KEY;
        } else {
            self.add(table, key, Some(value));
        }
        self.store.put(table, key, value)
    }

    fn delete(&mut self, table: Table, key: &[u8]) -> Result<(), Fault> {
        self.add(table, key, None);
        self.store.delete(table, key)
    }
}

/// The running hashes after the most recent entries.
#[derive(Debug, Default)]
pub(crate) struct RecentHashes {
    /// The index of the entry after the newest one.
    next: u64,
    hashes: VecDeque<u64>,
}

impl RecentHashes {
    pub(crate) fn push(&mut self, index: u64, hash: u64) {
        if index != self.next {
            self.hashes.clear();
        }
        if self.hashes.len() == MAX_RECENT {
            self.hashes.pop_front();
        }
        self.hashes.push_back(hash);
        self.next = index + 1;
    }

    /// The index and hash of the newest entry.
    pub(crate) fn newest(&self) -> Option<(u64, u64)> {
        self.hashes.back().map(|hash| (self.next - 1, *hash))
    }

    pub(crate) fn at(&self, index: u64) -> Option<u64> {
        let age = usize::try_from(self.next.checked_sub(index)?).ok()?;
        self.hashes.get(self.hashes.len().checked_sub(age)?).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::machine::tests::Registers;
    use super::*;
    use ringmaster_domain::MemoryStore;

    type TestRowWrite = (Table, &'static str, Option<&'static str>);

    fn hash(writes: &[TestRowWrite]) -> u64 {
        let mut store = MemoryStore::new();
        let mut hashing = HashingStore::new(&mut store, &Registers);
        for (table, key, value) in writes {
            match value {
                Some(value) => hashing.put(*table, key.as_bytes(), value.as_bytes()).unwrap(),
                None => hashing.delete(*table, key.as_bytes()).unwrap(),
            }
        }
        hashing.after(7)
    }

    #[test]
    fn the_hash_depends_on_table_key_and_value_but_not_on_order_or_local_rows() {
        let (a, b) = ((Table::Names, "a", Some("1")), (Table::Names, "b", Some("2")));
        assert_eq!(hash(&[a, b]), hash(&[b, (Table::Meta, "raft.any", Some("x")), a]));
        let different: [&[TestRowWrite]; 7] = [
            &[a, b],
            &[a],
            &[a, (Table::Bare, "b", Some("2"))],
            &[(Table::Names, "a", Some("2")), (Table::Names, "b", Some("1"))],
            &[a, (Table::Names, "b", Some(""))],
            &[a, (Table::Names, "b", None)],
            &[],
        ];
        let hashes: std::collections::BTreeSet<u64> = different.iter().map(|writes| hash(writes)).collect();
        assert_eq!(hashes.len(), different.len());
    }

    /// Releases compare the hash with one another.
    #[test]
    fn the_hash_function_never_changes() {
        assert_eq!(hash(&[(Table::Names, "a", Some("1")), (Table::Entries, "b", None)]), 0x6523_6C0D_6038_7A12);
    }

    #[test]
    fn recent_hashes_are_bounded_and_found_by_index() {
        let mut recent = RecentHashes::default();
        assert_eq!((recent.newest(), recent.at(0)), (None, None));
        let end = 15 + MAX_RECENT as u64;
        (10..end).for_each(|index| recent.push(index, index * 2));
        assert_eq!([14, 15, end - 1, end].map(|index| recent.at(index)), [None, Some(30), Some(2 * end - 2), None]);
        recent.push(end + 5, 1);
        assert_eq!((recent.newest(), recent.at(end + 4)), (Some((end + 5, 1)), None));
    }
}
