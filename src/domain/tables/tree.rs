//! Reads and writes the file tree: files and directories (`Entries`), and their names within each parent (`Names`, or
//! `Bare` for directories without files). `DeletedNames` holds the *deleted* children in versioned buckets: files whose
//! newest version is a delete marker, and directories with only such files.

pub(crate) use super::children::{deleted_key, name_key};

use super::children::{add_child, remove_child};
use super::{keys, number_of_children, read, write};
use crate::record::Record;
use crate::rows::{CursorRow, Entry, NO_PARENT, NumberRow};
use crate::rule_error::{RuleError, inconsistent};
use crate::store::Row;
use crate::{Fault, FileId, ReadStore, Store, Table};

/// The key in `Meta` of the place where the latest recursive delete in a versioned bucket stopped.
const MARKED_THROUGH: &[u8] = b"marked_through";

pub(crate) fn entry(store: &dyn ReadStore, id: FileId) -> Result<Option<Entry>, Fault> {
    read(store, Table::Entries, &keys::entry(id))
}

/// An entry that another row references. A missing row means that the index is inconsistent.
pub(crate) fn require_entry(store: &dyn ReadStore, id: FileId) -> Result<Entry, RuleError> {
    entry(store, id)?.ok_or_else(|| inconsistent(format!("entry {id} is referenced but missing")))
}

/// Changes an entry's row and no other.
pub(crate) fn put_entry(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    write(store, Table::Entries, &keys::entry(entry.file_id), entry)
}

/// Writes a new or unlinked entry, and adds its name to its parent.
pub(crate) fn link(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    if entry.parent != NO_PARENT {
        add_child(store, entry)?;
    }
    put_entry(store, entry)
}

/// Removes an entry's name from its parent. The entry's own row stays.
pub(crate) fn unlink(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    remove_child(store, entry)
}

pub(crate) fn delete_entry(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    unlink(store, entry)?;
    store.delete(Table::Entries, &keys::entry(entry.file_id))
}

pub(crate) fn child(store: &dyn ReadStore, parent: FileId, name: &str) -> Result<Option<FileId>, Fault> {
    let key = keys::name(parent, name);
    // Try `Names` first, because most names are there. The parent's counts then show whether `Bare` must be read. This
    // costs nothing extra when a name is being created, because that reads the counts anyway.
    let mut found = read::<NumberRow>(store, Table::Names, &key)?;
    if found.is_none() && number_of_children(store, parent)?.any_without_files() {
        found = read(store, Table::Bare, &key)?;
    }
    Ok(found.map(|id| FileId(id.0)))
}

/// At most `limit` children in the order of their names, from the key `from` on.
pub(crate) fn children(
    store: &dyn ReadStore,
    parent: FileId,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(String, FileId)>, Fault> {
    let prefix = keys::entry(parent);
    children_between(store, from.max(&prefix), keys::end_of(&prefix).as_deref(), limit)
}

/// At most `limit` children between two keys, both of one parent.
pub(crate) fn children_between(
    store: &dyn ReadStore,
    from: &[u8],
    to: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(String, FileId)>, Fault> {
    let mut rows = store.scan(Table::Names, from, to, limit)?;
    let bare = store.scan(Table::Bare, from, to, limit)?;
    if !bare.is_empty() {
        rows.extend(bare);
        rows.sort_unstable();
        rows.truncate(limit);
    }
    decode_names(&rows)
}

/// As `children_between`, but only files and directories that have a file somewhere below them.
pub(crate) fn children_with_files_between(
    store: &dyn ReadStore,
    from: &[u8],
    to: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(String, FileId)>, Fault> {
    decode_names(&store.scan(Table::Names, from, to, limit)?)
}

fn decode_names(rows: &[Row]) -> Result<Vec<(String, FileId)>, Fault> {
    rows.iter().map(|(key, value)| Ok((keys::read_name(key)?.1, FileId(NumberRow::from_bytes(value)?.0)))).collect()
}

/// Whether a directory has live children. This reads the stored count, because a scan would have to skip the tombstones
/// that removed rows leave in the database.
pub(crate) fn has_children(store: &dyn ReadStore, parent: FileId) -> Result<bool, Fault> {
    Ok(number_of_children(store, parent)?.all > 0)
}

pub(crate) fn has_deleted_children(store: &dyn ReadStore, parent: FileId) -> Result<bool, Fault> {
    Ok(number_of_children(store, parent)?.deleted > 0)
}

/// The deleted file or directory with this name. `DeletedNames` is read only if the parent has deleted children.
pub(crate) fn deleted_child(
    store: &dyn ReadStore,
    parent: FileId,
    name: &str,
    is_directory: bool,
) -> Result<Option<FileId>, Fault> {
    if !has_deleted_children(store, parent)? {
        return Ok(None);
    }
    let found = read::<NumberRow>(store, Table::DeletedNames, &deleted_key(parent, name, is_directory))?;
    Ok(found.map(|id| FileId(id.0)))
}

/// At most `limit` deleted children between two keys of one parent. Each name ends with the suffix of [`deleted_key`].
pub(crate) fn deleted_between(
    store: &dyn ReadStore,
    from: &[u8],
    to: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<(String, FileId)>, Fault> {
    decode_names(&store.scan(Table::DeletedNames, from, to, limit)?)
}

/// At most `limit` live and deleted children from the key `from` on, each with its [`name_key`], in the order of these
/// keys.
pub(crate) fn children_with_deleted(
    store: &dyn ReadStore,
    parent: FileId,
    from: &[u8],
    limit: usize,
) -> Result<Vec<(Vec<u8>, FileId)>, Fault> {
    let mut found = children(store, parent, from, limit)?;
    if has_deleted_children(store, parent)? {
        let prefix = keys::entry(parent);
        found.extend(deleted_between(store, from.max(&prefix), keys::end_of(&prefix).as_deref(), limit)?);
        found.sort_unstable();
        found.truncate(limit);
    }
    Ok(found.into_iter().map(|(name, id)| (keys::name(parent, &name), id)).collect())
}

/// The path below `directory` at which its recursive delete stopped. Empty if the row is about another directory.
pub(crate) fn marked_through(store: &dyn ReadStore, directory: FileId) -> Result<Vec<String>, Fault> {
    let Some(CursorRow(key)) = read(store, Table::Meta, MARKED_THROUGH)? else { return Ok(Vec::new()) };
    let (id, path) = keys::read_name(&key)?;
    Ok(if id == directory { path.split('/').map(str::to_owned).collect() } else { Vec::new() })
}

/// An empty path deletes the row.
pub(crate) fn put_marked_through(store: &mut dyn Store, directory: FileId, path: &[String]) -> Result<(), Fault> {
    if path.is_empty() {
        return store.delete(Table::Meta, MARKED_THROUGH);
    }
    write(store, Table::Meta, MARKED_THROUGH, &CursorRow(keys::name(directory, &path.join("/"))))
}
