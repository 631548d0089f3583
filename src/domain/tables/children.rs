//! `Names`, `Bare` and `Children`: the names in each directory, and their counts.
//!
//! `Names` holds files and directories that have a file somewhere below them; `Bare` holds the other directories. A
//! directory changes tables when it gains its first file or loses its last. A walk for files thus reads only `Names`,
//! however many empty directories exist. An additional index would do the same, but cost one more row per file. The top
//! entries of the trash are always in `Names`, because no such walk goes there.
//!
//! A deleted entry of a versioned bucket is in `DeletedNames` instead, and counts as neither.
//!
//! `Children` holds the counts, so that one point read shows whether a directory is empty. A scan would have to skip
//! the tombstones of its deleted names.

use super::keys;
use super::{entry, read, schema, write};
use crate::path::MAX_COMPONENTS;
use crate::rows::{ChildCounts, Entry, NO_PARENT, NumberRow, REAP_PARENT, TRASH_PARENT};
use crate::{Fault, FileId, ReadStore, Schema, Store, Table};

pub(crate) fn number_of_children(store: &dyn ReadStore, directory: FileId) -> Result<ChildCounts, Fault> {
    Ok(read(store, Table::Children, &keys::entry(directory))?.unwrap_or_default())
}

/// The number of subdirectories, or `None` if it is unknown. Schema 1 did not count them, and counting starts only once
/// the directory is empty.
pub(crate) fn number_of_subdirectories(store: &dyn ReadStore, directory: FileId) -> Result<Option<u64>, Fault> {
    let children = number_of_children(store, directory)?;
    Ok(if children.all == 0 { Some(0) } else { children.directories })
}

fn put(store: &mut dyn Store, directory: FileId, children: ChildCounts) -> Result<(), Fault> {
    let key = keys::entry(directory);
    if children == ChildCounts::default() {
        return store.delete(Table::Children, &key);
    }
    write(store, Table::Children, &key, &children)
}

/// Whether the entry is a file, or a directory with a file somewhere below it.
pub(crate) fn leads_to_file(store: &dyn ReadStore, entry: &Entry) -> Result<bool, Fault> {
    Ok(!entry.is_directory() || number_of_children(store, entry.file_id)?.with_files > 0)
}

/// The table that holds the name of a child of `parent`.
fn table_of(parent: FileId, has_files: bool) -> Table {
    if has_files || parent == REAP_PARENT || parent == TRASH_PARENT { Table::Names } else { Table::Bare }
}

fn put_name(store: &mut dyn Store, entry: &Entry, has_files: bool) -> Result<(), Fault> {
    let key = keys::name(entry.parent, &entry.name);
    write(store, table_of(entry.parent, has_files), &key, &NumberRow(entry.file_id.0))
}

fn delete_name(store: &mut dyn Store, entry: &Entry, has_files: bool) -> Result<(), Fault> {
    store.delete(table_of(entry.parent, has_files), &keys::name(entry.parent, &entry.name))
}

/// `DeletedNames`: parent (8), name, then NUL for a file or `/` for a directory. Names contain neither, so these keys
/// are in S3's order and differ from every key of `Names`.
pub(crate) fn deleted_key(parent: FileId, name: &str, is_directory: bool) -> Vec<u8> {
    let mut key = keys::name(parent, name);
    key.push(if is_directory { b'/' } else { 0 });
    key
}

/// The key of an entry's name in the table that holds it.
pub(crate) fn name_key(entry: &Entry) -> Vec<u8> {
    if entry.deleted {
        return deleted_key(entry.parent, &entry.name, entry.is_directory());
    }
    keys::name(entry.parent, &entry.name)
}

fn count_deleted(store: &mut dyn Store, directory: FileId, change: i64) -> Result<(), Fault> {
    let mut children = number_of_children(store, directory)?;
    children.deleted = children.deleted.saturating_add_signed(change);
    put(store, directory, children)
}

/// Adds an entry's name to its parent, and updates the counts.
pub(super) fn add_child(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    if entry.deleted {
        write(store, Table::DeletedNames, &name_key(entry), &NumberRow(entry.file_id.0))?;
        return count_deleted(store, entry.parent, 1);
    }
    let has_files = leads_to_file(store, entry)?;
    put_name(store, entry, has_files)?;
    let mut children = number_of_children(store, entry.parent)?;
    if children.all == 0 && schema(store)? >= Some(Schema::SECOND) {
        children.directories = Some(0);
    }
    children.all = children.all.saturating_add(1);
    children.directories = children.directories.map(|count| count.saturating_add(entry.is_directory().into()));
    put(store, entry.parent, children)?;
    if has_files { propagate(store, entry.parent, FilePresenceChange::Filled) } else { Ok(()) }
}

/// Removes an entry's name from its parent, and updates the counts.
pub(super) fn remove_child(store: &mut dyn Store, entry: &Entry) -> Result<(), Fault> {
    if entry.deleted {
        store.delete(Table::DeletedNames, &name_key(entry))?;
        return count_deleted(store, entry.parent, -1);
    }
    let has_files = leads_to_file(store, entry)?;
    delete_name(store, entry, has_files)?;
    let mut children = number_of_children(store, entry.parent)?;
    children.all = children.all.saturating_sub(1);
    let directories = children.directories.filter(|_| children.all > 0);
    children.directories = directories.map(|count| count.saturating_sub(entry.is_directory().into()));
    put(store, entry.parent, children)?;
    if has_files { propagate(store, entry.parent, FilePresenceChange::Emptied) } else { Ok(()) }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FilePresenceChange {
    Filled,
    Emptied,
}

/// Records that a directory gained or lost a child that leads to a file. If that was the first or the last one, the
/// directory's own name moves to the other table, and the change continues with its parent. The loop is limited to the
/// maximum path depth, because restored rows may be deeper or cyclic.
fn propagate(store: &mut dyn Store, directory: FileId, propagate: FilePresenceChange) -> Result<(), Fault> {
    let mut at = directory;
    for _ in 0..=MAX_COMPONENTS {
        if at == NO_PARENT || at == REAP_PARENT || at == TRASH_PARENT {
            break;
        }
        let mut children = number_of_children(store, at)?;
        let (before, has_files) = (children.with_files, propagate == FilePresenceChange::Filled);
        children.with_files = if has_files { before.saturating_add(1) } else { before.saturating_sub(1) };
        let changes_table = (before == 0) != (children.with_files == 0);
        put(store, at, children)?;
        // A restore may write a directory after its children.
        let Some(entry) = (if changes_table { entry(store, at)? } else { None }) else { break };
        if entry.parent != NO_PARENT {
            delete_name(store, &entry, !has_files)?;
            put_name(store, &entry, has_files)?;
        }
        at = entry.parent;
    }
    Ok(())
}
