//! Entries as a mount sees them, and advisory locks.

use super::budget::Budget;
use super::{Asked, MAX_PAGE};
use crate::posix::{ChildRef, Inode};
use crate::rows::RangeLock;
use crate::rules::{self, Receiver};
use crate::stop::{Stop, require, settle};
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{FileId, ReadStore, RejectionKind, UserId};

/// # Errors
/// When the storage fails.
pub fn inode(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<Inode> {
    settle(rules::reach(store, user, file).and_then(|reached| Ok(reached.entry.inode(store, reached.access)?)))
}

/// # Errors
/// When the storage fails.
pub fn lookup(store: &dyn ReadStore, user: UserId, child: &ChildRef) -> Asked<Inode> {
    match settle(rules::child_path(store, user, child))? {
        Ok((_, at)) => inode(store, user, &FileRef::Path(at)),
        Err(refused) => Ok(Err(refused)),
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InodePage {
    pub inodes: Vec<Inode>,
    /// The `after` of the next page.
    pub next: Option<String>,
}

/// The children of a directory whose names follow `after`, in the order of their bytes.
///
/// # Errors
/// When the storage fails.
pub fn inodes(store: &dyn ReadStore, user: UserId, directory: FileId, after: &str, limit: usize) -> Asked<InodePage> {
    settle(page(&Budget::new(store), user, directory, after, limit.clamp(1, MAX_PAGE)))
}

fn page(store: &Budget<'_>, user: UserId, id: FileId, after: &str, limit: usize) -> Result<InodePage, Stop> {
    let reached = rules::listable(store, user, &FileRef::Id(id))?;
    require(reached.entry.is_directory(), RejectionKind::InvalidRequest, "this is a file, not a directory")?;
    let (mut page, receiver) = (InodePage::default(), Receiver::new(user));
    for (_, child) in tables::children(store, id, &keys::after(&keys::name(id, after)), limit + 1)? {
        if page.inodes.len() == limit || (store.is_spent() && !page.inodes.is_empty()) {
            page.next = page.inodes.last().map(|last| last.name.clone());
            break;
        }
        let entry = tables::known_entry(store, child)?;
        page.inodes.push(entry.inode(store, rules::access_below(store, &receiver, reached.access, &entry)?)?);
    }
    Ok(page)
}

/// A lock that prevents `wanted`, if there is one.
///
/// # Errors
/// When the storage fails.
pub fn conflicting_lock(
    store: &dyn ReadStore,
    user: UserId,
    file: FileId,
    wanted: &RangeLock,
) -> Asked<Option<RangeLock>> {
    let find = |_| Ok(tables::range_locks(store, file)?.into_iter().find(|lock| lock.conflicts_with(wanted)));
    settle(rules::reach_id(store, user, file).and_then(find))
}
