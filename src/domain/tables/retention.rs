//! Reads and writes the table `Retention`: per-directory settings for how long old versions and deleted entries are
//! kept.

use super::{keys, read, write};
use crate::record::Record;
use crate::rows::Retention;
use crate::{Fault, FileId, ReadStore, Store, Table};

/// Maximum directories with retention settings. Their rows are held in memory, and one scan reads them all.
pub(crate) const MAX_RETENTIONS: usize = 1000;

/// A directory's own retention settings.
pub(crate) fn retention(store: &dyn ReadStore, directory: FileId) -> Result<Option<Retention>, Fault> {
    read(store, Table::Retention, &keys::entry(directory))
}

/// All retention rows, sorted by directory id; at most `MAX_RETENTIONS + 1`.
pub(crate) fn retentions(store: &dyn ReadStore) -> Result<Vec<(FileId, Retention)>, Fault> {
    let rows = store.scan(Table::Retention, &[], None, MAX_RETENTIONS + 1)?;
    rows.iter()
        .map(|(key, value)| Ok((FileId(keys::read_u64(key, Table::Retention)?), Retention::from_bytes(value)?)))
        .collect()
}

pub(crate) fn put_retention(store: &mut dyn Store, directory: FileId, row: &Retention) -> Result<(), Fault> {
    write(store, Table::Retention, &keys::entry(directory), row)
}

/// Removes a directory's retention settings, and returns whether it had any.
pub(crate) fn delete_retention(store: &mut dyn Store, directory: FileId) -> Result<bool, Fault> {
    // Most directories have no row, and an unconditional delete would still write a tombstone.
    let existed = retention(store, directory)?.is_some();
    if existed {
        store.delete(Table::Retention, &keys::entry(directory))?;
    }
    Ok(existed)
}
