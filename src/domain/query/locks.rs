//! Locks, as their holders see them, and as they are in the way of others.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::{Asked, HeldLock, LockPage, MAX_PAGE};
use crate::response::LockStat;
use crate::rows::Entry;
use crate::rules::{self, BulkAccess, Describer, Found};
use crate::stop::{Stop, settle};
use crate::terms::{Etag, LockProof, PathRef};
use crate::{Depth, Fault, Fence, FileId, FilePath, ReadStore, UserId, tables};

/// The locks that a user holds, in the order in which they were taken. A lock on a file that was taken from the user,
/// or that waits in the trash, is not shown.
///
/// # Errors
/// When the storage fails.
pub fn locks(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> Asked<LockPage> {
    settle(locks_page(&Budget::new(store), user, cursor, limit.clamp(1, MAX_PAGE)))
}

fn locks_page(store: &Budget<'_>, user: UserId, cursor: Option<&str>, limit: usize) -> Result<LockPage, Stop> {
    let cursor = Cursor::read(Paged::Locks, cursor)?;
    let mut held = tables::locks_of(store, user, Fence(cursor.from), limit + 1)?;
    let mut page = LockPage::default();
    let from = |fence: Fence| Some(Cursor::new(Paged::Locks, fence.0, Vec::new()).write());
    if held.len() > limit {
        page.next = held.pop().and_then(|(fence, _)| from(fence));
    }
    for (fence, file_id) in held {
        // Each costs a path's depth, twice.
        if store.is_spent() {
            page.next = from(fence);
            break;
        }
        let Ok(reached) = settle(rules::reach_id(store, user, file_id))? else { continue };
        let Some(lock) = rules::standing_locks(store, &reached.entry)?.into_iter().find(|lock| lock.fence == fence)
        else {
            continue;
        };
        page.locks.push(HeldLock { file_id, path: reached.path, fence, expires_at: lock.wall_expires_at });
    }
    Ok(page)
}

/// Those of `tokens` whose locks the user still holds.
///
/// # Errors
/// When the storage fails.
pub fn held_tokens(store: &dyn ReadStore, user: UserId, tokens: &[LockProof]) -> Asked<Vec<LockProof>> {
    settle(rules::check_shown(tokens).and_then(|()| rules::held_tokens(store, user, tokens)))
}

/// What holds at a path, whether or not something is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Of the file that is there.
    pub etag: Option<Etag>,
    /// The lock that keeps others from writing there: on what is there, or on a directory above with all that is below it.
    pub lock: Option<StandingLock>,
    /// All such locks, nearest first. Several are possible only if they are shared.
    pub locks: Vec<StandingLock>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandingLock {
    pub lock: LockStat,
    /// What its token shows.
    pub proof: LockProof,
    /// Of what it was taken on.
    pub path: FilePath,
}

/// # Errors
/// When the storage fails.
pub fn standing(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Asked<Standing> {
    settle(standing_at(store, user, at))
}

fn standing_at(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<Standing, Stop> {
    let (entry, above) = match rules::look(store, user, at)? {
        Found::Entry(reached) => (Some(reached.entry), reached.above),
        Found::Nothing(spot) => (None, spot.above.into_iter().rev().collect()),
    };
    let etag = entry.as_ref().and_then(|entry| {
        let file = entry.file()?;
        Some(Etag { file_id: entry.file_id, version: file.current.version })
    });
    let mut locks = match &entry {
        Some(entry) => locks_on(store, &mut BulkAccess::default(), entry, &at.path)?,
        None => Vec::new(),
    };
    locks.extend(deep_locks(store, &above, &at.path)?);
    Ok(Standing { etag, lock: locks.first().cloned(), locks })
}

/// The locks of directories that cover everything below them. `above` begins with the nearest one and ends with the root.
fn deep_locks(store: &dyn ReadStore, above: &[FileId], path: &FilePath) -> Result<Vec<StandingLock>, Fault> {
    let (mut found, holders) = (Vec::new(), &mut BulkAccess::default());
    for (at, id) in above.iter().enumerate() {
        if tables::locked_depth(store, *id)? != Some(Depth::Infinity) {
            continue;
        }
        let names = path.components().iter().take(above.len() - 1 - at).cloned().collect();
        if let (Some(entry), Some(path)) = (tables::entry(store, *id)?, FilePath::from_components(names)) {
            let locks = locks_on(store, holders, &entry, &path)?;
            found.extend(locks.into_iter().filter(|standing| standing.lock.depth == Some(Depth::Infinity)));
        }
    }
    Ok(found)
}

fn locks_on(
    store: &dyn ReadStore,
    holders: &mut BulkAccess,
    entry: &Entry,
    path: &FilePath,
) -> Result<Vec<StandingLock>, Fault> {
    let mut describer = Describer::new(store);
    let mut found = Vec::new();
    for lock in rules::standing_locks_with(store, holders, entry)? {
        let proof = LockProof { fence: lock.fence, mac_hash: lock.mac_hash };
        found.push(StandingLock { lock: describer.lock(lock)?, proof, path: path.clone() });
    }
    Ok(found)
}
