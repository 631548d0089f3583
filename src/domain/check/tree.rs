//! Entries and names.

use super::refs::RefCountDigest;
use super::{InvariantReport, history};
use crate::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::record::Record;
use crate::rows::{
    ChildCounts, Entry, EntryKind, FIRST_FILE_ID, NO_PARENT, NumberRow, REAP_PARENT, SubtreeSpan, TRASH_PARENT,
};
use crate::tables::{self, IdCounter, keys};
use crate::{ContentId, Fault, FileId, FilePath, ReadStore, Table, UserId};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let next = IdCounter::File.peek(report.store)?;
    let mut subdirectories = RefCountDigest::default();
    report.each(Table::Entries, |report, store, key, value| {
        let entry = Entry::from_bytes(value)?;
        let id = entry.file_id;
        report.expect("entry_has_its_id", key == keys::entry(id), || format!("entry {id} is stored as {key:?}"));
        report.expect("file_ids_are_below_the_next", (FIRST_FILE_ID..next).contains(&id.0), || {
            format!("entry {id}, next {next}")
        });
        if let Some(file) = entry.file() {
            let last = tables::last_fence(store)?;
            report.expect("fences_are_below_the_counter", file.last_fence <= last, || {
                format!("file {id} had fence {}, but the last one issued is {last}", file.last_fence)
            });
        }
        if entry.is_directory()
            && !entry.deleted
            && tables::number_of_children(store, entry.parent)?.directories.is_some()
        {
            subdirectories.add(ContentId(entry.parent.0.into()), 1);
        }
        history::entry(report, store, &entry)?;
        check_position(report, store, &entry)
    })?;
    for table in [Table::Names, Table::Bare, Table::DeletedNames] {
        report.each(table, |report, store, key, value| {
            let (parent, name) = keys::read_name(key)?;
            let id = FileId(NumberRow::from_bytes(value)?.0);
            let entry = tables::entry(store, id)?;
            let deleted = table == Table::DeletedNames;
            let holds = entry.is_some_and(|entry| entry.deleted == deleted && tables::name_key(&entry) == key);
            report.expect("names_lead_to_their_entries", holds, || format!("name {name:?} in {parent} refers to {id}"));
            Ok(())
        })?;
    }
    children(report, &subdirectories)
}

/// Checks that each name is in the right table, and that each directory's child counts are right. `subdirectories`
/// holds the number of subdirectories that were found in each parent.
fn children(report: &mut InvariantReport<'_>, subdirectories: &RefCountDigest) -> Result<(), Fault> {
    for table in [Table::Names, Table::Bare, Table::DeletedNames] {
        let mut found: Option<(FileId, u64)> = None;
        report.each(table, |report, store, key, value| {
            let (parent, name) = keys::read_name(key)?;
            let id = FileId(NumberRow::from_bytes(value)?.0);
            let is_filled = tables::entry(store, id)?.map(|entry| tables::leads_to_file(store, &entry)).transpose()?;
            let named = table == Table::Names;
            let is_deleted = parent == REAP_PARENT || parent == TRASH_PARENT;
            let holds = table == Table::DeletedNames
                || is_filled.is_none_or(|is_filled| is_filled == named || is_deleted && named);
            report.expect("names_are_where_they_lead", holds, || format!("name {name:?} in {parent} refers to {id}"));
            match &mut found {
                Some((directory, count)) if *directory == parent => *count += 1,
                _ => {
                    check_child_count(report, table, found)?;
                    found = Some((parent, 1));
                }
            }
            Ok(())
        })?;
        check_child_count(report, table, found)?;
    }
    let mut recorded = RefCountDigest::default();
    report.each(Table::Children, |report, store, key, value| {
        let ChildCounts { all, with_files: filled, deleted, directories } = ChildCounts::from_bytes(value)?;
        recorded.add(ContentId(keys::read_u64(key, Table::Children)?.into()), directories.unwrap_or(0));
        let any = |table| Ok::<_, Fault>(!store.scan(table, key, keys::end_of(key).as_deref(), 1)?.is_empty());
        let trash = key == keys::entry(REAP_PARENT) || key == keys::entry(TRASH_PARENT);
        let holds = (all > 0 || deleted > 0)
            && any(Table::Names)? == (filled > 0 || trash)
            && any(Table::Bare)? == (all > filled && !trash)
            && any(Table::DeletedNames)? == (deleted > 0);
        report.expect("what_is_counted_is_there", holds, || format!("{key:?}: {all}, {filled}, {deleted}"));
        Ok(())
    })?;
    let detail = || "a directory's number of subdirectories is wrong".to_owned();
    report.expect("subdirectories_are_counted", recorded == *subdirectories, detail);
    Ok(())
}

fn check_child_count(
    report: &mut InvariantReport<'_>,
    table: Table,
    found: Option<(FileId, u64)>,
) -> Result<(), Fault> {
    let Some((directory, found)) = found else { return Ok(()) };
    let ChildCounts { all, with_files: filled, deleted, .. } = tables::number_of_children(report.store, directory)?;
    let recorded = match table {
        Table::Names if directory != REAP_PARENT && directory != TRASH_PARENT => filled,
        Table::Names => all,
        Table::DeletedNames => deleted,
        _ => all.saturating_sub(filled),
    };
    report.expect("children_are_counted", recorded == found, || format!("directory {directory}: {recorded}, {found}"));
    Ok(())
}

/// Checks an entry's name and its relation to its parent.
fn check_position(report: &mut InvariantReport<'_>, store: &dyn ReadStore, entry: &Entry) -> Result<(), Fault> {
    let id = entry.file_id;
    if entry.parent == NO_PARENT {
        let user = tables::user(store, entry.owner)?;
        let holds = user.is_some_and(|user| user.root == id) && entry.is_directory() && entry.name.is_empty();
        report.expect("roots_belong_to_users", holds, || format!("entry {id} has no parent and is no user's root"));
        return Ok(());
    }
    let named = if entry.deleted {
        tables::deleted_child(store, entry.parent, &entry.name, entry.is_directory())?
    } else {
        tables::child(store, entry.parent, &entry.name)?
    };
    report
        .expect("entries_have_their_names", named == Some(id), || format!("entry {id}: its name refers to {named:?}"));
    if entry.parent == REAP_PARENT {
        let holds = entry.name == keys::reap_name(id);
        report.expect("doomed_names_are_ids", holds, || {
            format!("entry {id} is marked for deletion and named {:?}", entry.name)
        });
        return Ok(());
    }
    if entry.parent == TRASH_PARENT {
        let row = match keys::read_trash_name(&entry.name, id) {
            Some(deleted_at) => tables::trashed(store, entry.owner, deleted_at, id)?,
            None => None,
        };
        report.expect("what_is_in_the_bin_is_listed", row.is_some(), || format!("entry {id}: {:?}", entry.name));
        return Ok(());
    }
    let valid = FilePath::parse(&format!("/{}", entry.name)).is_ok_and(|path| path.components().len() == 1);
    report.expect("names_are_valid", valid, || format!("entry {id} is named {:?}", entry.name));

    let parent = tables::entry(store, entry.parent)?;
    let span = parent.as_ref().and_then(|parent| match parent.kind {
        EntryKind::Directory(span) => Some(span),
        EntryKind::File(_) => None,
    });
    report.expect("parents_are_directories", span.is_some(), || format!("entry {id} is in {}", entry.parent));
    let same = match parent {
        Some(parent) if parent.owner != entry.owner => {
            is_handover(store, parent.owner, entry.owner)? || is_handover(store, entry.owner, parent.owner)?
        }
        _ => true,
    };
    report.expect("trees_have_one_owner", same, || format!("entry {id} is in another user's tree"));
    let own = match &entry.kind {
        EntryKind::Directory(span) => *span,
        EntryKind::File(_) => SubtreeSpan::default(),
    };
    let covered = span.is_none_or(|span| {
        span.components > own.components && span.bytes as usize > own.bytes as usize + entry.name.len()
    });
    report.expect("extents_cover_what_is_below", covered, || {
        format!("entry {id} exceeds the depth or path length recorded for its parent")
    });
    ancestors(report, store, entry)
}

/// Whether `to` is inheriting the entries of `from`, or `from` is already removed and its entries await reaping.
fn is_handover(store: &dyn ReadStore, from: UserId, to: UserId) -> Result<bool, Fault> {
    Ok(match tables::removal(store, from)? {
        Some(removal) => removal.heir == to,
        None => tables::user(store, from)?.is_none(),
    })
}

/// Checks the chain of parents up to a root, the trash or `REAP_PARENT`.
fn ancestors(report: &mut InvariantReport<'_>, store: &dyn ReadStore, entry: &Entry) -> Result<(), Fault> {
    let id = entry.file_id;
    let (mut components, mut bytes) = (1, 1 + entry.name.len());
    let mut parent = entry.parent;
    while parent != NO_PARENT && parent != REAP_PARENT && parent != TRASH_PARENT {
        let Some(ancestor) = tables::entry(store, parent)? else { return Ok(()) };
        if ancestor.parent != NO_PARENT && ancestor.parent != REAP_PARENT && ancestor.parent != TRASH_PARENT {
            components += 1;
            bytes += 1 + ancestor.name.len();
        }
        if components > MAX_COMPONENTS {
            break;
        }
        parent = ancestor.parent;
    }
    if parent == NO_PARENT {
        let ChildCounts { all, deleted, .. } = tables::number_of_children(store, id)?;
        let holds = !entry.implicit || entry.is_directory() && if entry.deleted { deleted > 0 } else { all > 0 };
        report.expect("implicit_directories_have_something_in_them", holds, || format!("entry {id}"));
    }
    report.expect(
        "paths_are_bounded_and_have_no_circle",
        components <= MAX_COMPONENTS && bytes <= MAX_PATH_BYTES,
        || format!("entry {id} has a path of {components} components and {bytes} bytes, or is its own ancestor"),
    );
    Ok(())
}
