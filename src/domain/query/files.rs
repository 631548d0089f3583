//! Queries for the metadata of single files and for access to them.

use super::{AccessDecision, AccessMode, QueryResult};
use crate::response::Stat;
use crate::rows::Extent;
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::rules::{self, EntryDescriber, LockTokens, PathLookup, ResolvedEntry};
use crate::terms::{FileRef, LockProof, PathRef, Precondition, ReplaceConditions};
use crate::{ExtentAt, Fault, Fence, FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

fn describe(store: &dyn ReadStore, resolved: ResolvedEntry) -> Result<Stat, RuleError> {
    Ok(EntryDescriber::new(store).stat(&resolved.entry, resolved.path, resolved.access)?)
}

/// The metadata of one entry. A bound access key also sees the ancestors of the entry that it is bound to.
///
/// # Errors
/// When the storage fails.
pub fn stat(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<Stat> {
    split_rejection(
        rules::resolve_or_scope_ancestor(store, user, file).and_then(|(resolved, _)| describe(store, resolved)),
    )
}

/// The spelling under which a path is stored. Each component that does not exist is replaced by the first of its
/// `alternatives` that does. A replacement is kept only if the user can see the entry that it names or one below it on
/// the path, so the result reveals nothing about other people's trees.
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
    let Ok(root) = split_rejection(rules::find_unchecked(&crate::ScopedStore::unscoped(store), user, &root))? else {
        return Ok(at.path.clone());
    };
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
    let is_visible = split_rejection(rules::resolve_or_scope_ancestor(store, user, &FileRef::Id(deepest)))?.is_ok();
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
    replace: Option<&ReplaceConditions>,
    lock_tokens: &[LockProof],
    bytes: u64,
) -> QueryResult<u64> {
    split_rejection(
        rules::resolve_destination(store, user, at, replace, lock_tokens)
            .and_then(|found| available_bytes(store, &found, bytes)),
    )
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
    lock_tokens: &[LockProof],
    bytes: u64,
) -> QueryResult<u64> {
    let resolved =
        rules::allow_update(store, user, file, precondition, LockTokens { required: lock, presented: lock_tokens });
    split_rejection(resolved.and_then(|resolved| available_bytes(store, &PathLookup::Entry(resolved), bytes)))
}

/// The bytes that the quota and the upload link, if any, still allow at a destination. Rejects the write if `bytes` do
/// not fit.
fn available_bytes(store: &dyn ReadStore, found: &PathLookup, bytes: u64) -> Result<u64, RuleError> {
    let policy = tables::policy(store)?;
    let (usage, files) = match found {
        PathLookup::Vacant(vacant) => (tables::usage(store, vacant.owner)?, 1),
        PathLookup::Entry(resolved) => {
            let mut usage = tables::usage(store, resolved.entry.owner)?;
            if !rules::effective_retention(store, &policy, resolved.directories())?.keeps_versions() {
                // Replacing the current version frees its bytes.
                let replaced_bytes = resolved.entry.file().map_or(0, |file| file.current.size);
                usage.bytes = usage.bytes.saturating_sub(replaced_bytes);
            }
            (usage, 0)
        }
    };
    let link_bytes = rules::check_upload_link(store, bytes)?.map_or(u64::MAX, |limits| limits.free_bytes());
    rules::check_quota(&usage, &policy, bytes, files)?;
    Ok(rules::remaining_quota(&usage, &policy).min(link_bytes))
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
    let resolved = match split_rejection(rules::resolve_id(store, user, file_id))? {
        Ok(resolved) => resolved,
        Err(rejection) => {
            return Ok(AccessDecision { allowed: false, reason: rejection.detail, version: None, fence: Fence(0) });
        }
    };
    let file = resolved.entry.file();
    let denial = match mode {
        AccessMode::Read => None,
        AccessMode::Write => split_rejection(may_change(store, user, &resolved, lock))?.err(),
    };
    Ok(AccessDecision {
        allowed: denial.is_none(),
        reason: denial.map_or_else(|| "allowed".to_owned(), |rejection| rejection.detail),
        version: file.map(|file| file.current.version),
        fence: file.map_or(Fence(0), |file| file.last_fence),
    })
}

fn may_change(
    store: &dyn ReadStore,
    user: UserId,
    resolved: &ResolvedEntry,
    lock: Option<&LockProof>,
) -> Result<(), RuleError> {
    if !resolved.may_write() {
        let detail = "the user has read-only access: the owner can grant write permission";
        return Err(reject(RejectionKind::Forbidden, detail));
    }
    rules::check_lock(store, user, resolved, LockTokens { required: lock, presented: &[] })
}

/// An entry's label, the example feature of the next schema.
///
/// # Errors
/// When the storage fails.
#[cfg(feature = "next-schema")]
pub fn label(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<Option<String>> {
    split_rejection(crate::command::label_of(store, user, file))
}
