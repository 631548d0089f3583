//! The limits of patches, and who may use a draft (a private copy of a file's content) or a lease (under which a mount
//! holds its advisory locks).

use sha2::Digest as _;

use super::bulk_access::BulkAccess;
use super::limits::check_size;
use super::resolve::{ResolvedEntry, caller, not_found, resolve_id};
use crate::posix::{ChildRef, ContentEdit, MAX_PATCH_BYTES, MAX_PATCH_RANGES};
use crate::record::Record as _;
use crate::rows::{ContentLayout, Draft, Lease, MAX_LEVEL, MAX_SLICES, Slice, SliceNode};
use crate::rule_error::{RuleError, reject, require};
use crate::terms::PathRef;
use crate::{AccessKey, Fault, FileId, FilePath, ReadStore, RejectionKind, Sha256, UserId, path, tables};

/// Checks an edit of a content of `size` bytes, apart from its data, and returns the new size.
pub(crate) fn check_edit(edit: &ContentEdit, size: u64) -> Result<u64, RuleError> {
    let invalid = RejectionKind::InvalidRequest;
    let within_limit = edit.holes.len() + edit.writes.len() <= MAX_PATCH_RANGES;
    require(within_limit, invalid, "a patch can have at most 16 ranges: send several patches to a draft")?;
    require(edit.writes.iter().all(|write| write.length > 0), invalid, "a written range must not be empty")?;
    let written = edit.writes.iter().fold(edit.append, |sum, write| sum.saturating_add(write.length));
    require(written <= MAX_PATCH_BYTES, invalid, "a patch can have at most 64 MiB: send several patches to a draft")?;
    let ends = edit.writes.iter().map(|write| write.range().end);
    let new = ends.fold(edit.truncate.unwrap_or(size).max(edit.extend), u64::max).saturating_add(edit.append);
    if new > size.max(edit.max_size) {
        let detail = format!("the file would exceed the maximum size of {} bytes: write less", edit.max_size);
        return Err(reject(RejectionKind::TooLarge, detail));
    }
    check_size(new)?;
    Ok(new)
}

/// A content shares `shared` bytes with its base version, all before the offset `end`. Returns both values after an
/// edit; the new number of shared bytes is a lower bound.
pub(crate) fn still_shared(edit: &ContentEdit, shared: u64, end: u64) -> (u64, u64) {
    let new_end = end.min(edit.truncate.unwrap_or(end));
    let ranges = edit.holes.iter().chain(&edit.writes);
    let overwritten = ranges.map(|it| it.range().end.min(new_end).saturating_sub(it.offset));
    (overwritten.fold(shared.saturating_sub(end - new_end), u64::saturating_sub), new_end)
}

/// Identifies a list of slices. For an empty list it is the SHA-256 of no bytes.
pub fn slices_digest(slices: &[Slice]) -> Sha256 {
    let mut hash = sha2::Sha256::new();
    for bytes in slices.iter().map(|slice| slice.to_bytes()) {
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    }
    Sha256(hash.finalize().into())
}

/// Whether a node is well formed, and its children exist and fit its slices.
pub(crate) fn is_valid_node(store: &dyn ReadStore, node: &SliceNode) -> Result<bool, Fault> {
    let end = |node: &SliceNode| node.slices.last().map_or(0, Slice::end);
    let mut valid = (1..=MAX_LEVEL).contains(&node.level)
        && node.slices.len() <= MAX_SLICES
        && node.slices.is_sorted_by(|one, next| one.end() <= next.offset)
        && (node.size == 0 || end(node) <= node.size)
        && check_size(node.size.max(end(node))).is_ok();
    for slice in node.slices.iter().take(MAX_SLICES) {
        let Some(child) = tables::content(store, slice.content_id)? else { return Ok(false) };
        valid &= slice.length > 0 && child.part_of.is_none() && tables::is_committed(store, &child)?;
        valid &= match &child.layout {
            ContentLayout::Slices(lower) => {
                let start = lower.slices.first().map(|first| first.offset);
                let is_inner = lower.size == 0 && lower.level.checked_add(1) == Some(node.level);
                is_inner && (start, end(lower), 0) == (Some(slice.offset), slice.end(), slice.from)
            }
            _ => node.level == 1 && slice.from.saturating_add(slice.length) <= child.size(),
        };
    }
    Ok(valid)
}

pub(crate) fn acting_key(store: &dyn ReadStore) -> Option<AccessKey> {
    store.scope().map(|scope| scope.key)
}

pub(crate) fn own_draft(store: &dyn ReadStore, user: UserId, id: u64) -> Result<Draft, RuleError> {
    caller(store, user)?;
    let draft = tables::draft(store, user, id)?.filter(|draft| draft.key == acting_key(store));
    draft.ok_or_else(|| reject(RejectionKind::NotFound, "the draft does not exist or has expired: open a new one"))
}

/// The caller's lease. It stays valid until a command ends it, whatever the time, and its locks are not released before
/// that. So it is never valid while another lease holds one of its locks.
pub(crate) fn own_lease(store: &dyn ReadStore, user: UserId, id: u64) -> Result<Lease, RuleError> {
    caller(store, user)?;
    let lease = tables::lease(store, user, id)?.filter(|lease| !lease.has_ended && lease.key == acting_key(store));
    let detail = "the lease has ended and its locks were released: open the file and lock it again";
    lease.ok_or_else(|| reject(RejectionKind::VersionConflict, detail))
}

/// Whether a user still has the access that a lease's locks on a file require. Locks on a deleted file block nobody.
pub(crate) fn may_keep_locks(
    store: &dyn ReadStore,
    access: &mut BulkAccess,
    user: UserId,
    lease: u64,
    file: FileId,
) -> Result<bool, Fault> {
    /// The work of decoding one range.
    const RANGE: usize = 150;
    let Some(entry) = tables::entry(store, file)? else { return Ok(true) };
    match access.resolve(store, user, &entry)? {
        Some(resolved) if resolved.may_write() => Ok(true),
        Some(_) => {
            let locks = tables::range_locks(store, file)?;
            access.allowance.charge(store, locks.len() * RANGE);
            Ok(!locks.iter().any(|lock| lock.lease == lease && lock.exclusive))
        }
        None => Ok(access.locate(store, &entry)?.is_none()),
    }
}

/// The directory of a name, and the name's present path.
pub(crate) fn child_path(
    store: &dyn ReadStore,
    user: UserId,
    child: &ChildRef,
) -> Result<(ResolvedEntry, PathRef), RuleError> {
    let parent = resolve_id(store, user, child.parent)?;
    require(parent.entry.is_directory(), RejectionKind::InvalidRequest, "the parent is a file, not a directory")?;
    let components = parent.path.components().iter().chain([&child.name]).cloned().collect();
    let detail =
        "a name has 1 to 255 bytes without slashes or control characters, and a path 4,096 bytes and 128 levels";
    let path = FilePath::from_components(components).filter(|_| path::is_component(&child.name));
    let path = path.ok_or_else(|| reject(RejectionKind::InvalidPath, detail))?;
    let owner = tables::user(store, tree_owner(store, &parent)?)?.ok_or_else(not_found)?;
    Ok((parent, PathRef { owner: Some(owner.username), path }))
}

/// The owner of the root above an entry. It can differ from the entry's owner while a removed account's files are being
/// transferred to another user.
pub(crate) fn tree_owner(store: &dyn ReadStore, resolved: &ResolvedEntry) -> Result<UserId, RuleError> {
    resolved.ancestors.last().map_or(Ok(resolved.entry.owner), |root| Ok(tables::require_entry(store, *root)?.owner))
}
