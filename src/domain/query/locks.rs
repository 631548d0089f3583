//! Locks, as their holders see them, and as they are in the way of others.

use super::budget::Budget;
use super::cursor::{Cursor, Paged};
use super::{Asked, HeldLock, LockPage, MAX_PAGE};
use crate::response::LockStat;
use crate::rows::Entry;
use crate::rules::{self, Describer, Found};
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
        let Some(lock) = rules::standing_lock(store, &reached.entry)?.filter(|lock| lock.fence == fence) else {
            continue;
        };
        page.locks.push(HeldLock { file_id, path: reached.path, fence, expires_at: lock.wall_expires_at });
    }
    Ok(page)
}

/// What holds at a path, whether or not something is there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// Of the file that is there.
    pub etag: Option<Etag>,
    /// The lock that keeps others from writing there: on what is there, or on a directory above with all that is below it.
    pub lock: Option<StandingLock>,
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
    let own = match &entry {
        Some(entry) => lock_on(store, entry, at.path.clone())?,
        None => None,
    };
    let lock = match own {
        Some(own) => Some(own),
        None => deep_lock(store, &above, &at.path)?,
    };
    Ok(Standing { etag, lock })
}

/// The lock of a directory that holds for all below it. `above` begins with the nearest one, and ends with the root.
fn deep_lock(store: &dyn ReadStore, above: &[FileId], path: &FilePath) -> Result<Option<StandingLock>, Fault> {
    for (at, id) in above.iter().enumerate() {
        if tables::locked_depth(store, *id)? != Some(Depth::Infinity) {
            continue;
        }
        let names = path.components().iter().take(above.len() - 1 - at).cloned().collect();
        let (entry, path) = (tables::entry(store, *id)?, FilePath::from_components(names));
        if let (Some(entry), Some(path)) = (entry, path)
            && let Some(lock) = lock_on(store, &entry, path)?
        {
            return Ok(Some(lock));
        }
    }
    Ok(None)
}

fn lock_on(store: &dyn ReadStore, entry: &Entry, path: FilePath) -> Result<Option<StandingLock>, Fault> {
    let Some(lock) = rules::standing_lock(store, entry)? else { return Ok(None) };
    let proof = LockProof { fence: lock.fence, mac_hash: lock.mac_hash };
    Ok(Some(StandingLock { lock: Describer::new(store).lock(lock)?, proof, path }))
}
