//! Queries for the metadata of single files and for access to them.

use super::{AccessDecision, AccessMode, Asked};
use crate::response::Stat;
use crate::rows::Extent;
use crate::rules::{self, Describer, Found, Reached, Tokens};
use crate::stop::{Stop, reject, settle};
use crate::terms::{FileRef, LockProof, PathRef, Precondition, Replace};
use crate::{ExtentAt, Fault, Fence, FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

fn describe(store: &dyn ReadStore, reached: Reached) -> Result<Stat, Stop> {
    Ok(Describer::new(store).stat(&reached.entry, reached.path, reached.access)?)
}

/// The metadata of one entry. A bound access key also sees the ancestors of the entry that it is bound to.
///
/// # Errors
/// When the storage fails.
pub fn stat(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<Stat> {
    settle(rules::reach_or_pass(store, user, file).and_then(|(reached, _)| describe(store, reached)))
}

/// The spelling under which a path is stored. Each component that does not exist is replaced by the first of its `alternatives`
/// that does. A replacement is kept only if the user can see the entry that it names or one below it on the path, so the result
/// reveals nothing about other people's trees.
///
/// # Errors
/// When the storage fails.
pub fn stored_spelling(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    alternatives: impl Fn(&str) -> Vec<String>,
) -> Result<FilePath, Fault> {
    let root = FileRef::Path(PathRef { owner: at.owner.clone(), path: FilePath::default() });
    let Ok(root) = settle(rules::find(&crate::Scoped::whole(store), user, &root))? else { return Ok(at.path.clone()) };
    let (mut names, mut deepest) = (at.path.components().to_vec(), root.file_id);
    'path: for name in &mut names {
        for candidate in std::iter::once(name.clone()).chain(alternatives(name)) {
            if let Some(child) = tables::child(store, deepest, &candidate)? {
                (*name, deepest) = (candidate, child);
                continue 'path;
            }
        }
        break;
    }
    let is_visible = settle(rules::reach_or_pass(store, user, &FileRef::Id(deepest)))?.is_ok();
    Ok(FilePath::from_components(names).filter(|_| is_visible).unwrap_or_else(|| at.path.clone()))
}

/// A live extent, for background jobs. Checks no permission.
///
/// # Errors
/// When the storage fails.
pub fn extent(store: &dyn ReadStore, at: ExtentAt) -> Result<Option<Extent>, Fault> {
    tables::live_extent(store, at)
}

/// Checks a `Write` at this path before any data is transferred, and returns the owner's remaining quota in bytes.
/// `bytes` is the file size, or 0 if unknown.
///
/// # Errors
/// When the storage fails.
pub fn precheck_write(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    replace: Option<&Replace>,
    shown: &[LockProof],
    bytes: u64,
) -> Asked<u64> {
    settle(rules::place(store, user, at, replace, shown).and_then(|found| room(store, &found, bytes)))
}

/// As [`precheck_write`], for an `Update`.
///
/// # Errors
/// When the storage fails.
pub fn precheck_update(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    precondition: Option<&Precondition>,
    lock: Option<&LockProof>,
    shown: &[LockProof],
    bytes: u64,
) -> Asked<u64> {
    let reached = rules::allow_update(store, user, file, precondition, Tokens { relied: lock, shown });
    settle(reached.and_then(|reached| room(store, &Found::Entry(reached), bytes)))
}

/// The bytes that the quota and the upload link, if any, still allow at a destination. Rejects the write if `bytes` do
/// not fit.
fn room(store: &dyn ReadStore, found: &Found, bytes: u64) -> Result<u64, Stop> {
    let policy = tables::policy(store)?;
    let (usage, files) = match found {
        Found::Nothing(spot) => (tables::usage(store, spot.owner)?, 1),
        Found::Entry(reached) => {
            let mut usage = tables::usage(store, reached.entry.owner)?;
            if !rules::retained(store, &policy, reached.directories())?.keeps_versions() {
                // Replacing the current version frees its bytes.
                let goes = reached.entry.file().map_or(0, |file| file.current.size);
                usage.bytes = usage.bytes.saturating_sub(goes);
            }
            (usage, 0)
        }
    };
    let of_link = rules::upload_link_room(store, bytes)?.map_or(u64::MAX, |limits| limits.free_bytes());
    rules::check_room(&usage, &policy, bytes, files)?;
    Ok(rules::room(&usage, &policy).min(of_link))
}

/// Whether a user may read or write a file now. External services use this to guard their own resources.
///
/// # Errors
/// When the storage fails.
pub fn access(
    store: &dyn ReadStore,
    user: UserId,
    file_id: FileId,
    mode: AccessMode,
    lock: Option<&LockProof>,
) -> Result<AccessDecision, Fault> {
    let reached = match settle(rules::reach_id(store, user, file_id))? {
        Ok(reached) => reached,
        Err(rejection) => {
            return Ok(AccessDecision { allowed: false, reason: rejection.detail, version: None, fence: Fence(0) });
        }
    };
    let file = reached.entry.file();
    let refused = match mode {
        AccessMode::Read => None,
        AccessMode::Write => settle(may_change(store, user, &reached, lock))?.err(),
    };
    Ok(AccessDecision {
        allowed: refused.is_none(),
        reason: refused.map_or_else(|| "allowed".to_owned(), |rejection| rejection.detail),
        version: file.map(|file| file.current.version),
        fence: file.map_or(Fence(0), |file| file.last_fence),
    })
}

fn may_change(store: &dyn ReadStore, user: UserId, reached: &Reached, lock: Option<&LockProof>) -> Result<(), Stop> {
    if !reached.may_write() {
        let detail = "the user has read-only access: the owner can grant write permission";
        return Err(reject(RejectionKind::Forbidden, detail));
    }
    rules::check_lock(store, user, reached, Tokens { relied: lock, shown: &[] })
}

/// An entry's label, the example feature of the next schema.
///
/// # Errors
/// When the storage fails.
#[cfg(feature = "next-schema")]
pub fn label(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<Option<String>> {
    settle(crate::command::label_of(store, user, file))
}
