//! Queries for the locks that a user holds and the locks that cover a path.

use super::budget::ReadBudget;
use super::cursor::{CursorKind, PageCursor};
use super::{HeldLockStat, LockPage, MAX_PAGE, QueryResult};
use crate::response::LockStat;
use crate::rows::Entry;
use crate::rule_error::{RuleError, split_rejection};
use crate::rules::{self, BulkAccess, EntryDescriber, PathLookup};
use crate::terms::{Etag, LockProof, PathRef};
use crate::{Depth, Fault, Fence, FileId, FilePath, ReadStore, UserId, tables};

/// The locks that a user holds, oldest first. Locks on files that are in the trash or no longer accessible to the user
/// are omitted.
///
/// # Errors
/// When the storage fails.
pub fn locks(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> QueryResult<LockPage> {
    split_rejection(locks_page(&ReadBudget::new(store), user, cursor, limit.clamp(1, MAX_PAGE)))
}

fn locks_page(store: &ReadBudget<'_>, user: UserId, cursor: Option<&str>, limit: usize) -> Result<LockPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Locks, cursor)?;
    let mut held = tables::locks_of(store, user, Fence(cursor.from), limit + 1)?;
    let mut page = LockPage::default();
    let from = |fence: Fence| Some(PageCursor::new(CursorKind::Locks, fence.0, Vec::new()).write());
    if held.len() > limit {
        page.next = held.pop().and_then(|(fence, _)| from(fence));
    }
    for (fence, file_id) in held {
        // Each lock costs two walks along its path.
        if store.is_spent() {
            page.next = from(fence);
            break;
        }
        let Ok(resolved) = split_rejection(rules::resolve_id(store, user, file_id))? else { continue };
        let Some(lock) = rules::active_locks(store, &resolved.entry)?.into_iter().find(|lock| lock.fence == fence)
        else {
            continue;
        };
        page.locks.push(HeldLockStat { file_id, path: resolved.path, fence, expires_at: lock.wall_expires_at });
    }
    Ok(page)
}

/// Those of `tokens` whose locks the user still holds.
///
/// # Errors
/// When the storage fails.
pub fn held_tokens(store: &dyn ReadStore, user: UserId, tokens: &[LockProof]) -> QueryResult<Vec<LockProof>> {
    split_rejection(rules::check_token_count(tokens).and_then(|()| rules::held_tokens(store, user, tokens)))
}

/// The ETag and the locks at a path, which need not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PathLockState {
    /// The ETag of the file at the path, if any.
    pub etag: Option<Etag>,
    /// The nearest lock that blocks other writers: a lock on the entry, or a depth-infinity lock on an ancestor.
    pub lock: Option<ActiveLock>,
    /// All such locks, nearest first. Several are possible only if they are shared.
    pub locks: Vec<ActiveLock>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveLock {
    pub lock: LockStat,
    /// The values that the lock's token must match.
    pub proof: LockProof,
    /// The path of the locked entry.
    pub path: FilePath,
}

/// # Errors
/// When the storage fails.
pub fn lock_state(store: &dyn ReadStore, user: UserId, at: &PathRef) -> QueryResult<PathLockState> {
    split_rejection(find_lock_state(store, user, at))
}

fn find_lock_state(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<PathLockState, RuleError> {
    let (entry, ancestors) = match rules::lookup_path(store, user, at)? {
        PathLookup::Entry(resolved) => (Some(resolved.entry), resolved.ancestors),
        PathLookup::Vacant(vacant) => (None, vacant.ancestors.into_iter().rev().collect()),
    };
    let etag = entry.as_ref().and_then(|entry| {
        let file = entry.file()?;
        Some(Etag { file_id: entry.file_id, version: file.current.version })
    });
    let mut locks = match &entry {
        Some(entry) => locks_on(store, &mut BulkAccess::default(), entry, &at.path)?,
        None => Vec::new(),
    };
    locks.extend(deep_locks(store, &ancestors, &at.path)?);
    Ok(PathLockState { etag, lock: locks.first().cloned(), locks })
}

/// The depth-infinity locks on `ancestors`, which begins with the parent and ends with the root.
fn deep_locks(store: &dyn ReadStore, ancestors: &[FileId], path: &FilePath) -> Result<Vec<ActiveLock>, Fault> {
    let (mut found, holders) = (Vec::new(), &mut BulkAccess::default());
    for (at, id) in ancestors.iter().enumerate() {
        if tables::locked_depth(store, *id)? != Some(Depth::Infinity) {
            continue;
        }
        let names = path.components().iter().take(ancestors.len() - 1 - at).cloned().collect();
        if let (Some(entry), Some(path)) = (tables::entry(store, *id)?, FilePath::from_components(names)) {
            let locks = locks_on(store, holders, &entry, &path)?;
            found.extend(locks.into_iter().filter(|active| active.lock.depth == Some(Depth::Infinity)));
        }
    }
    Ok(found)
}

fn locks_on(
    store: &dyn ReadStore,
    holders: &mut BulkAccess,
    entry: &Entry,
    path: &FilePath,
) -> Result<Vec<ActiveLock>, Fault> {
    let mut describer = EntryDescriber::new(store);
    let mut found = Vec::new();
    for lock in rules::active_locks_with(store, holders, entry)? {
        let proof = LockProof { fence: lock.fence, mac_hash: lock.mac_hash };
        found.push(ActiveLock { lock: describer.lock(lock)?, proof, path: path.clone() });
    }
    Ok(found)
}
