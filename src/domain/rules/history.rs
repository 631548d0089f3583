//! Finds the versioned bucket that governs an entry, and looks up single versions and entries that are hidden by a
//! delete marker.

use super::buckets::check_manage;
use super::resolve::{ResolvedEntry, access_through, decide_access, not_found, tree_of};
use super::vacant_path::{PathLookup, VacantPath};
use crate::path::MAX_COMPONENTS;
use crate::rows::{Entry, NO_PARENT, ObjectLockSettings, OldVersion, REAP_PARENT, TRASH_PARENT, VersionId, Versioning};
use crate::rule_error::{RuleError, reject, require};
use crate::terms::PathRef;
use crate::{Fault, FileId, ReadStore, RejectionKind, UserId, tables};

/// The settings of a bucket whose versioning is enabled or suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct VersionedBucket {
    pub(crate) bucket: FileId,
    pub(crate) versioning: Versioning,
    pub(crate) object_lock: Option<ObjectLockSettings>,
}

/// The outermost versioned directory among `directories`, which are given nearest first. It need not be top-level: the
/// buckets of a removed account keep their history inside the heir's tree. Bucket settings are held in memory, so
/// looking them up is cheap.
pub(crate) fn history(
    store: &dyn ReadStore,
    directories: impl Iterator<Item = FileId>,
) -> Result<Option<VersionedBucket>, Fault> {
    let mut found = None;
    for bucket in directories {
        if let Some(row) = tables::bucket(store, bucket)?
            && let Some(versioning) = row.versioning
        {
            found = Some(VersionedBucket { bucket, versioning, object_lock: row.object_lock });
        }
    }
    Ok(found)
}

/// The directories above an entry, nearest first, also in the trash.
pub(crate) fn ancestors(store: &dyn ReadStore, entry: &Entry) -> Result<Vec<FileId>, Fault> {
    let (mut above, mut parent) = (Vec::new(), entry.parent);
    while ![NO_PARENT, REAP_PARENT, TRASH_PARENT].contains(&parent) && above.len() <= MAX_COMPONENTS {
        let Some(directory) = tables::entry(store, parent)? else { break };
        above.push(parent);
        parent = directory.parent;
    }
    Ok(above)
}

/// Looks up a path as an S3 key: the last component is a file and the others are directories, each live or deleted. An
/// entry of the other kind is ignored. The nearest directory of a vacant path may be a deleted one, and write access is
/// not checked.
pub(crate) fn locate(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<PathLookup, RuleError> {
    let owner = tree_of(store, user, at)?;
    let names = at.path.components();
    require(!names.is_empty(), RejectionKind::InvalidRequest, "this is the root directory: specify a file")?;
    let mut nearest = tables::require_entry(store, owner.root)?;
    let mut above = vec![owner.root];
    for (depth, name) in names.iter().enumerate() {
        let is_directory = depth + 1 < names.len();
        let Some(entry) = child_of_kind(store, nearest.file_id, name, is_directory)? else { break };
        if !is_directory {
            above.reverse();
            return decide_access(store, user, entry, at.path.clone(), above).map(PathLookup::Entry);
        }
        above.push(entry.file_id);
        nearest = entry;
    }
    let access = access_through(store, user, owner.user_id, &above)?.ok_or_else(not_found)?;
    Ok(PathLookup::Vacant(VacantPath {
        owner: owner.user_id,
        path: at.path.clone(),
        nearest,
        ancestors: above,
        access,
    }))
}

fn child_of_kind(
    store: &dyn ReadStore,
    parent: FileId,
    name: &str,
    is_directory: bool,
) -> Result<Option<Entry>, RuleError> {
    let live = tables::child(store, parent, name)?.map(|id| tables::require_entry(store, id)).transpose()?;
    if let Some(entry) = live.filter(|entry| entry.is_directory() == is_directory) {
        return Ok(Some(entry));
    }
    tables::deleted_child(store, parent, name, is_directory)?.map(|id| tables::require_entry(store, id)).transpose()
}

/// The deleted file at a free path.
pub(crate) fn deleted_file(store: &dyn ReadStore, vacant: &VacantPath) -> Result<Option<Entry>, RuleError> {
    let (names, mut id) = (vacant.missing(), vacant.nearest.file_id);
    for (depth, name) in names.iter().enumerate() {
        let Some(child) = tables::deleted_child(store, id, name, depth + 1 < names.len())? else { return Ok(None) };
        id = child;
    }
    tables::require_entry(store, id).map(Some)
}

/// The file at a path, also if its current version is a delete marker.
pub(crate) fn find_file(store: &dyn ReadStore, user: UserId, at: &PathRef) -> Result<ResolvedEntry, RuleError> {
    match locate(store, user, at)? {
        PathLookup::Entry(resolved) => Ok(resolved),
        PathLookup::Vacant(_) => Err(not_found()),
    }
}

/// The version of a file that has this id, or its current version. The result may be a delete marker.
pub(crate) fn find_version(
    store: &dyn ReadStore,
    entry: &Entry,
    id: Option<VersionId>,
) -> Result<Option<OldVersion>, Fault> {
    let Some(file) = entry.file() else { return Ok(None) };
    match id.map_or(Some(file.current.version), |id| file.number_of(entry.file_id, id)) {
        Some(number) if number == file.current.version => {
            Ok(Some(OldVersion::indefinite(file.current.clone(), entry.modified_at)))
        }
        Some(number) => tables::version(store, entry.file_id, number),
        None => Ok(None),
    }
}

/// As `find_version`, but rejects a missing version. Without versioning, only the current version has an id.
pub(crate) fn requested_version(
    store: &dyn ReadStore,
    resolved: &ResolvedEntry,
    id: Option<VersionId>,
) -> Result<OldVersion, RuleError> {
    let has_id = !matches!(id, Some(VersionId::Of(_))) || history(store, resolved.directories())?.is_some();
    let found = find_version(store, &resolved.entry, id)?.filter(|_| has_id);
    found.ok_or_else(|| reject(RejectionKind::NotFound, "this version does not exist: list the object's versions"))
}

/// Only the owner, logged in or with a `manage` key, may destroy history or weaken an object lock.
pub(crate) fn check_may_purge(store: &dyn ReadStore, is_own: bool) -> Result<(), RuleError> {
    let detail = "only the bucket's owner can delete history or weaken an object lock: ask the owner";
    require(is_own, RejectionKind::Forbidden, detail)?;
    check_manage(store)
}

/// Refuses to move a directory where the move would take files out of their history or their object lock, or bring
/// files in without them.
pub(crate) fn check_directory_move(
    store: &dyn ReadStore,
    source: &ResolvedEntry,
    vacant: &VacantPath,
) -> Result<(), RuleError> {
    let locked = history(store, source.directories())?.is_some_and(|history| history.object_lock.is_some());
    let detail = "a bucket with object lock and its directories cannot be moved: copy the files instead";
    require(!locked, RejectionKind::Forbidden, detail)?;
    let from = history(store, source.ancestors.iter().copied())?;
    let to = history(store, vacant.ancestors.iter().rev().copied())?;
    let detail = "a directory cannot be moved into or out of a versioned bucket: move or copy its files instead";
    require(from == to, RejectionKind::InvalidRequest, detail)?;
    check_may_reclassify(store, from.as_ref(), source.is_own)
}

/// Giving old versions another key or other tags can make a lifecycle rule destroy them at once, so it needs the same
/// right as deleting them.
pub(crate) fn check_may_reclassify(
    store: &dyn ReadStore,
    history: Option<&VersionedBucket>,
    is_own: bool,
) -> Result<(), RuleError> {
    let bucket = history.map(|history| tables::bucket(store, history.bucket)).transpose()?.flatten();
    if !bucket.is_some_and(|bucket| bucket.has_lifecycle) {
        return Ok(());
    }
    let detail = "this could expose old versions to the bucket's lifecycle rules: it requires the owner, logged in or \
         with a key that has the manage right";
    require(is_own && store.scope().is_none_or(|scope| scope.manage), RejectionKind::Forbidden, detail)
}
