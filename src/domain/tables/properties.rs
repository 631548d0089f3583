//! Reads and writes the table `Properties`: the user-defined names and values attached to files and directories.

use super::{keys, read, scan_prefix, write};
use crate::record::Record;
use crate::rows::{Property, PropertyRow};
use crate::{Fault, FileId, ReadStore, Store, Table};

/// The most properties of one entry.
pub(crate) const MAX_PROPERTIES: usize = 64;

pub(crate) fn property(store: &dyn ReadStore, file: FileId, name: &str) -> Result<Option<String>, Fault> {
    Ok(read::<PropertyRow>(store, Table::Properties, &keys::property(file, name))?.map(|row| row.0))
}

pub(crate) fn put_property(store: &mut dyn Store, file: FileId, name: &str, value: &str) -> Result<(), Fault> {
    write(store, Table::Properties, &keys::property(file, name), &PropertyRow(value.to_owned()))
}

pub(crate) fn delete_property(store: &mut dyn Store, file: FileId, name: &str) -> Result<(), Fault> {
    store.delete(Table::Properties, &keys::property(file, name))
}

/// An entry's properties, sorted by name; at most `MAX_PROPERTIES + 1`.
pub(crate) fn properties(store: &dyn ReadStore, file: FileId) -> Result<Vec<Property>, Fault> {
    let rows = scan_prefix(store, Table::Properties, &keys::entry(file), &[], MAX_PROPERTIES + 1)?;
    rows.iter()
        .map(|(key, value)| {
            Ok(Property { name: keys::read_property(key)?.1, value: PropertyRow::from_bytes(value)?.0 })
        })
        .collect()
}
