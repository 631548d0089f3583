//! Entries as a mount sees them, and advisory locks.

use super::budget::ReadBudget;
use super::{MAX_PAGE, QueryResult};
use crate::posix::{ChildRef, Inode};
use crate::rows::RangeLock;
use crate::rule_error::{RuleError, require, split_rejection};
use crate::rules::{self, ShareRecipient};
use crate::tables::{self, keys};
use crate::terms::FileRef;
use crate::{FileId, ReadStore, RejectionKind, UserId};

/// # Errors
/// When the storage fails.
pub fn inode(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<Inode> {
    split_rejection(
        rules::resolve(store, user, file).and_then(|resolved| Ok(resolved.entry.inode(store, resolved.access)?)),
    )
}

/// # Errors
/// When the storage fails.
pub fn lookup(store: &dyn ReadStore, user: UserId, child: &ChildRef) -> QueryResult<Inode> {
    match split_rejection(rules::child_path(store, user, child))? {
        Ok((_, at)) => inode(store, user, &FileRef::Path(at)),
        Err(rejection) => Ok(Err(rejection)),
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
pub fn inodes(
    store: &dyn ReadStore,
    user: UserId,
    directory: FileId,
    after: &str,
    limit: usize,
) -> QueryResult<InodePage> {
    split_rejection(page(&ReadBudget::new(store), user, directory, after, limit.clamp(1, MAX_PAGE)))
}

fn page(store: &ReadBudget<'_>, user: UserId, id: FileId, after: &str, limit: usize) -> Result<InodePage, RuleError> {
    let resolved = rules::listable(store, user, &FileRef::Id(id))?;
    require(resolved.entry.is_directory(), RejectionKind::InvalidRequest, "this is a file, not a directory")?;
    let (mut page, receiver) = (InodePage::default(), ShareRecipient::new(user));
    for (_, child) in tables::children(store, id, &keys::after(&keys::name(id, after)), limit + 1)? {
        if page.inodes.len() == limit || (store.is_spent() && !page.inodes.is_empty()) {
            page.next = page.inodes.last().map(|last| last.name.clone());
            break;
        }
        let entry = tables::require_entry(store, child)?;
        page.inodes.push(entry.inode(store, rules::access_below(store, &receiver, resolved.access, &entry)?)?);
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
) -> QueryResult<Option<RangeLock>> {
    let find = |_| Ok(tables::range_locks(store, file)?.into_iter().find(|lock| lock.conflicts_with(wanted)));
    split_rejection(rules::resolve_id(store, user, file).and_then(find))
}
