//! A log entry of release 279eb89 after the upgrade: the row changes that it causes, in the current format.
//!
//! Its first byte is 0. Every other entry starts with its schema version, which is at least 1. Only the upgrade writes
//! converted entries, because a leader prefixes every proposal with a schema version.

use ringmaster_domain::{Fault, Store, Table};
use ringmaster_types::record::Record;
use ringmaster_types::record::declare::record;

const FRAME: u8 = 0;

record! {
    #[derive(Debug)]
    struct Changes as "converted log entry" {
        rows: Vec<Change> = 1,
    }
}

record! {
    #[derive(Debug)]
    struct Change as "converted row" {
        table: Table = 1,
        key: Vec<u8> = 2,
        /// `None` deletes the row.
        value: Option<Vec<u8>> = 3,
    }
}

/// Whether the payload of a log entry is a converted entry.
pub fn is_one(entry: &[u8]) -> bool {
    entry.first() == Some(&FRAME)
}

/// Writes the row changes of a converted entry.
///
/// # Errors
/// When the entry is malformed or the store fails.
pub fn apply(store: &mut dyn Store, entry: &[u8]) -> Result<(), Fault> {
    let body =
        entry.strip_prefix(&[FRAME]).ok_or_else(|| Fault("the log entry is not in the converted format".to_owned()))?;
    Changes::from_bytes(body)?.rows.into_iter().try_for_each(|Change { table, key, value }| match value {
        Some(value) => store.put(table, &key, &value),
        None => store.delete(table, &key),
    })
}

#[cfg(feature = "server")]
pub(crate) fn encode(changes: impl Iterator<Item = (Table, Vec<u8>, Option<Vec<u8>>)>) -> Vec<u8> {
    let rows = changes.map(|(table, key, value)| Change { table, key, value }).collect();
    [&[FRAME][..], &Changes { rows }.to_bytes()].concat()
}
