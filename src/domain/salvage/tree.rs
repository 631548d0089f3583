//! Recreates lost directories, and rebuilds names, child counts and the trash from the entries.

use super::rows::Salvage;
use crate::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::record::Record;
use crate::rows::{Entry, EntryKind, NO_PARENT, NumberRow, REAP_PARENT, SubtreeSpan, TRASH_PARENT, TrashedEntry, User};
use crate::tables::{self, keys};
use crate::{Fault, FileId, ReadStore, Table, UserId, rules};

const fn is_entry(id: FileId) -> bool {
    !matches!(id, NO_PARENT | REAP_PARENT | TRASH_PARENT)
}

/// Recreates lost root and parent directories. Other lost entries, which appear only in the tables of names, are
/// reported.
pub(super) fn recreate_directories(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    for table in [Table::Names, Table::Bare, Table::DeletedNames] {
        salvage.each(table, |salvage, key, value| {
            let ((parent, name), id) = (keys::read_name(key)?, FileId(NumberRow::from_bytes(value)?.0));
            if tables::entry(salvage.store, id)?.is_none() {
                salvage.lost_names.insert(id, (parent, name.trim_end_matches(['/', '\0']).to_owned()));
            }
            Ok(())
        })?;
    }
    salvage.each(Table::Users, |salvage, _, value| {
        let user = User::from_bytes(value)?;
        let root = tables::entry(salvage.store, user.root)?;
        if tables::removal(salvage.store, user.user_id)?.is_some()
            || root.as_ref().is_some_and(|it| it.parent == NO_PARENT)
        {
            return Ok(());
        }
        // If the root exists but has a parent, the account was being removed and its tree was given to another user.
        // The record of that removal is lost, so the account needs a new root.
        let id = if root.is_some() { salvage.new_id()? } else { user.root };
        let root = salvage.directory(id, (NO_PARENT, String::new()), user.user_id);
        tables::put_entry(salvage.store, &root)?;
        tables::put_user(salvage.store, &User { root: id, ..user })
    })?;
    salvage.each(Table::Entries, |salvage, _, value| {
        let entry = Entry::from_bytes(value)?;
        recreate(salvage, entry.parent, entry.owner)
    })?;
    let lost: Vec<FileId> = salvage.lost_names.keys().copied().collect();
    lost.into_iter().try_for_each(|id| salvage.report_at(id, "its record is lost"))
}

fn recreate(salvage: &mut Salvage<'_>, mut id: FileId, owner: UserId) -> Result<(), Fault> {
    while is_entry(id) && tables::entry(salvage.store, id)?.is_none() {
        // A directory that is its own parent moves to `lost+found` when it is linked.
        let nameless = if tables::user(salvage.store, owner)?.is_some() { (id, "folder") } else { (NO_PARENT, "") };
        let location = salvage.lost_names.remove(&id).unwrap_or_else(|| (nameless.0, nameless.1.to_owned()));
        let directory = salvage.directory(id, location, owner);
        tables::put_entry(salvage.store, &directory)?;
        salvage.report_at(id, "the folder was recreated without its attributes")?;
        id = directory.parent;
    }
    Ok(())
}

/// Links every entry, which means adding its name to its parent directory. The tables of names must be empty.
pub(super) fn link_all(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    salvage.each(Table::Entries, |salvage, _, value| link(salvage, Entry::from_bytes(value)?))?;
    salvage.each(Table::Entries, |salvage, _, value| {
        let entry = Entry::from_bytes(value)?;
        let has_children = if entry.deleted { tables::has_deleted_children } else { tables::has_children };
        if entry.implicit && !has_children(salvage.store, entry.file_id)? {
            tables::put_entry(salvage.store, &Entry { implicit: false, ..entry })?;
        }
        Ok(())
    })?;
    salvage.retain(Table::Trash, |salvage, key, value| {
        let (owner, deleted_at, id) = keys::read_trashed(key)?;
        let is_trashed = tables::trashed_at(salvage.store, owner, id)? == Some(deleted_at);
        if is_trashed {
            tables::put_trashed(salvage.store, owner, deleted_at, id, &TrashedEntry::from_bytes(value)?)?;
        }
        Ok(is_trashed)
    })?;
    Ok(())
}

/// The linked entry, live or deleted, that has the name of `entry`.
fn holder(store: &dyn ReadStore, entry: &Entry) -> Result<Option<FileId>, Fault> {
    let live =
        tables::child(store, entry.parent, &entry.name)?.map(|id| tables::entry(store, id)).transpose()?.flatten();
    let live = live.filter(|live| !entry.deleted || live.is_directory() == entry.is_directory());
    let deleted = tables::deleted_child(store, entry.parent, &entry.name, entry.is_directory())?;
    Ok(deleted.or(live.map(|live| live.file_id)))
}

/// Links an entry's ancestors first, and then the entry. A directory's name is in the table `Bare` while no file is
/// below it. Linking a file moves its ancestors' names from there to `Names`, so they must already exist.
fn link(salvage: &mut Salvage<'_>, entry: Entry) -> Result<(), Fault> {
    let mut pending = vec![entry];
    while let Some(mut entry) = pending.pop() {
        if is_linked(salvage.store, &entry)? {
            continue;
        }
        let parent = tables::entry(salvage.store, entry.parent)?;
        let is_cycle = pending.iter().chain([&entry]).any(|below| below.file_id == entry.parent);
        if let Some(parent) = parent.as_ref().filter(|_| !is_cycle)
            && !is_linked(salvage.store, parent)?
        {
            pending.extend([entry, parent.clone()]);
        } else if !is_cycle && fits(salvage, &entry, parent.as_ref())? {
            tables::link(salvage.store, &entry)?;
            widen_spans(salvage, entry)?;
        } else {
            let (_, path) = salvage.locate(entry.file_id)?;
            salvage.move_to_lost_and_found(&mut entry)?;
            salvage.report_at(entry.file_id, &format!("moved here from {path}"))?;
            pending.push(entry);
        }
    }
    Ok(())
}

fn is_linked(store: &dyn ReadStore, entry: &Entry) -> Result<bool, Fault> {
    if entry.parent == NO_PARENT {
        let is_root = tables::user(store, entry.owner)?.is_some_and(|user| user.root == entry.file_id);
        return Ok(is_root && tables::removal(store, entry.owner)?.is_none());
    }
    Ok(holder(store, entry)? == Some(entry.file_id))
}

/// Whether an entry can stay where its row says.
fn fits(salvage: &Salvage<'_>, entry: &Entry, parent: Option<&Entry>) -> Result<bool, Fault> {
    let store = &*salvage.store;
    let Some(parent) = parent else {
        let deleted_at = tables::trashed_at(store, entry.owner, entry.file_id)?;
        let trashed = deleted_at.map(|at| tables::trashed(store, entry.owner, at, entry.file_id)).transpose()?;
        return Ok(entry.parent == REAP_PARENT || trashed.flatten().is_some());
    };
    let is_same_tree = salvage.payer(parent.owner)? == salvage.payer(entry.owner)?
        || tables::user(store, entry.owner)?.is_none()
        || tables::user(store, parent.owner)?.is_none();
    Ok(is_same_tree
        && parent.is_directory()
        && (entry.deleted || !parent.deleted)
        && holder(store, entry)?.is_none()
        && rules::ancestors(store, entry)?.len() <= MAX_COMPONENTS
        && salvage.locate(entry.file_id)?.1.len() <= MAX_PATH_BYTES)
}

fn widen_spans(salvage: &mut Salvage<'_>, mut entry: Entry) -> Result<(), Fault> {
    while let Some(mut parent) = tables::entry(salvage.store, entry.parent)? {
        let own = if let EntryKind::Directory(span) = entry.kind { span } else { SubtreeSpan::default() };
        let EntryKind::Directory(span) = parent.kind else { break };
        let bytes = own.bytes.saturating_add(u32::try_from(entry.name.len() + 1).unwrap_or(u32::MAX));
        let wide = SubtreeSpan { components: span.components.max(own.components + 1), bytes: span.bytes.max(bytes) };
        if wide == span {
            break;
        }
        parent.kind = EntryKind::Directory(wide);
        tables::put_entry(salvage.store, &parent)?;
        entry = parent;
    }
    Ok(())
}
