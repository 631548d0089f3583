//! Resolves and checks the path at which an entry is to be created.

use super::denial::{PolicyDenials, refuse_if};
use super::locks::{ConflictingLocks, LockTokens, check_held, has_strict_locks};
use super::resolve::{ResolvedEntry, access_through, decide_access, not_found, tree_of};
use crate::iam::Action;
use crate::path::{MAX_COMPONENTS, MAX_PATH_BYTES};
use crate::response::AccessLevel;
use crate::rows::{Entry, EntryKind, SubtreeSpan, User};
use crate::rule_error::{RuleError, reject, require};
use crate::terms::{LockProof, PathRef, ReplaceConditions};
use crate::{FileId, FilePath, ReadStore, RejectionKind, UserId, tables};

/// A path that does not exist yet, and at which the user may create an entry.
#[derive(Clone, Debug)]
pub(crate) struct VacantPath {
    /// The owner of the tree.
    pub(crate) owner: UserId,
    pub(crate) path: FilePath,
    /// The deepest existing directory on the path.
    pub(crate) nearest: Entry,
    /// The ids from the root to `nearest`.
    pub(crate) ancestors: Vec<FileId>,
    /// The user's access to `nearest`, which new entries below it inherit.
    pub(crate) access: AccessLevel,
}

impl VacantPath {
    /// The components that do not exist yet. Never empty: the last one is the new entry's name.
    pub(crate) fn missing(&self) -> &[String] {
        &self.path.components()[self.ancestors.len() - 1..]
    }
}

/// Checks that all paths below an entry stay within the limits if it moves to `path`, and returns its span.
pub(crate) fn check_depth(path: &FilePath, entry: &Entry) -> Result<SubtreeSpan, RuleError> {
    let below = match &entry.kind {
        EntryKind::Directory(span) => *span,
        EntryKind::File(_) => SubtreeSpan::default(),
    };
    let components = path.components().len() + below.components as usize;
    let bytes = path.to_string().len() + below.bytes as usize;
    require(
        components <= MAX_COMPONENTS && bytes <= MAX_PATH_BYTES,
        RejectionKind::InvalidPath,
        "paths inside this directory would become too long or too deep: choose a shorter path",
    )?;
    Ok(below)
}

/// The result of looking up a destination path.
#[derive(Clone, Debug)]
pub(crate) enum PathLookup {
    Vacant(VacantPath),
    Entry(ResolvedEntry),
}

impl PathLookup {
    fn into_vacant(self) -> Result<VacantPath, RuleError> {
        match self {
            Self::Vacant(vacant) => Ok(vacant),
            Self::Entry(_) => {
                let detail = "a file or directory with this name already exists: choose another name";
                Err(reject(RejectionKind::AlreadyExists, detail))
            }
        }
    }
}

/// Checks that a new entry can be created at a path. Missing parents will be created, so this requires write access to
/// the deepest existing directory, and no conflicting lock on its names.
pub(crate) fn vacant_path(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    presented: &[LockProof],
) -> Result<VacantPath, RuleError> {
    let vacant_path = lookup_path(store, user, at)?.into_vacant()?;
    check_parent_locks(store, user, &vacant_path, LockTokens { required: None, presented })?;
    Ok(vacant_path)
}

fn check_parent_locks(
    store: &dyn ReadStore,
    user: UserId,
    vacant: &VacantPath,
    tokens: LockTokens<'_>,
) -> Result<(), RuleError> {
    let directories = vacant.ancestors.iter().rev().copied();
    ConflictingLocks::default().with_parent_locks(store, directories)?.check(store, user, tokens)
}

/// Finds a vacant path in the tree of `owner`, whose account need not be enabled. Checks no locks.
pub(crate) fn vacant_path_in(store: &dyn ReadStore, owner: &User, at: &PathRef) -> Result<VacantPath, RuleError> {
    lookup_path_in(store, owner.user_id, owner, at)?.into_vacant()
}

/// Checks that a file can be written at a path that was looked up: the path is vacant, or `replace` allows replacing
/// its file.
pub(crate) fn check_destination(
    store: &dyn ReadStore,
    user: UserId,
    found: PathLookup,
    replace: Option<&ReplaceConditions>,
    presented: &[LockProof],
) -> Result<PathLookup, RuleError> {
    let found = if replace.is_some() { found } else { PathLookup::Vacant(found.into_vacant()?) };
    match (&found, replace) {
        (PathLookup::Vacant(vacant), _) => {
            let tokens = LockTokens { required: replace.and_then(|it| it.lock.as_ref()), presented };
            // A lock token is acceptable although the file does not exist, because it may belong to a lock on an
            // ancestor directory.
            let may_create = tokens.required.is_some() && has_strict_locks(store)?;
            replace.map_or(Ok(()), if may_create { check_no_version } else { check_absent })?;
            check_parent_locks(store, user, vacant, tokens)?;
            check_held(store, user, tokens)?;
        }
        (PathLookup::Entry(existing), _) if existing.entry.is_directory() => return Err(directory_exists()),
        (PathLookup::Entry(existing), replace) => {
            let (precondition, required) =
                replace.map_or((None, None), |it| (it.precondition.as_ref(), it.lock.as_ref()));
            super::check_update(store, user, existing, precondition, LockTokens { required, presented })?;
        }
    }
    Ok(found)
}

pub(crate) fn directory_exists() -> RuleError {
    let detail = "a directory with this name already exists: choose another name, or delete the directory first";
    reject(RejectionKind::AlreadyExists, detail)
}

/// Refuses a request that expects a version or a lock although the file does not exist.
pub(crate) fn check_absent(replace: &ReplaceConditions) -> Result<(), RuleError> {
    check_no_version(replace)?;
    let detail = "the file no longer exists, and its lock was released: omit the lock token to create the file";
    require(replace.lock.is_none(), RejectionKind::Locked, detail)
}

fn check_no_version(replace: &ReplaceConditions) -> Result<(), RuleError> {
    let detail = "the request expects a version, but the file does not exist: omit the condition to create the file";
    require(replace.precondition.is_none(), RejectionKind::VersionConflict, detail)
}

/// Looks up a destination path. A vacant path requires write access.
pub(crate) fn lookup_path(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<PathLookup, RuleError> {
    lookup_path_in(store, user, &tree_of(store, user, at)?, at)
}

fn lookup_path_in(store: &dyn ReadStore, user: UserId, owner: &User, at: &PathRef) -> Result<PathLookup, RuleError> {
    let mut ancestors = vec![owner.root];
    let mut id = owner.root;
    for name in at.path.components() {
        match tables::child(store, id, name)? {
            Some(child) => {
                ancestors.push(child);
                id = child;
            }
            None => break,
        }
    }
    if ancestors.len() > at.path.components().len() {
        ancestors.pop();
        ancestors.reverse();
        return decide_access(store, user, tables::require_entry(store, id)?, at.path.clone(), ancestors)
            .map(PathLookup::Entry);
    }
    let access = access_through(store, user, owner.user_id, &ancestors)?.ok_or_else(not_found)?;
    let nearest = tables::require_entry(store, id)?;
    if !nearest.is_directory() {
        let detail = "a component of the path is a file, not a directory: choose another path, or move that file";
        return Err(reject(RejectionKind::AlreadyExists, detail));
    }
    require(
        access >= AccessLevel::Write,
        RejectionKind::Forbidden,
        "you have read-only access to this directory: ask its owner for write permission",
    )?;
    if let Some(&top) = ancestors.get(1)
        && let Some(denials) = PolicyDenials::of(store, user, owner.user_id, top)?
    {
        refuse_if(denials.creating().denies(Action::PutObject, at.path.components(), false, &[]), Action::PutObject)?;
    }
    Ok(PathLookup::Vacant(VacantPath { owner: owner.user_id, path: at.path.clone(), nearest, ancestors, access }))
}
