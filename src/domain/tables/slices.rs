//! Storage for partial writes (patches). A patched content is a B-tree of *slices*, which are byte ranges of other
//! contents. `Patched` lists the patched files that await compaction or a digest. `Drafts` holds *drafts*: private,
//! patchable copies of a file's content.

use std::ops::Range;

use super::{ExpiryTarget, delete_expiry, keys, put_expiry, read, require_content, scan_prefix, write};
use crate::record::Record;
use crate::rows::{Content, ContentLayout, Draft, PatchedFile, Slice, SliceNode};
use crate::rule_error::{RuleError, inconsistent};
use crate::{ContentId, Fault, FileId, ReadStore, Store, Table, UserId};

/// Maximum drafts per user.
pub(crate) const MAX_DRAFTS: usize = 512;

/// Returns the root node of a content's tree. An unpatched content is represented by one slice that covers all of it.
pub(crate) fn as_tree(id: ContentId, content: Content) -> SliceNode {
    let size = content.size();
    if let ContentLayout::Slices(root) = content.layout {
        return root;
    }
    let whole = Slice { offset: 0, length: size, content_id: id, from: 0 };
    SliceNode { size, level: 1, slices: if size > 0 { vec![whole] } else { Vec::new() } }
}

/// Reads a child node of a tree. A missing node is an error, because its range would otherwise be read as zeros.
pub(crate) fn tree_node(store: &dyn ReadStore, id: ContentId, level: u32) -> Result<SliceNode, RuleError> {
    match require_content(store, id)?.layout {
        ContentLayout::Slices(node) if node.level == level => Ok(node),
        _ => Err(inconsistent(format!("content {id} is not a node of level {level}"))),
    }
}

/// The first `limit` data slices below a node that overlap `range`, cut to that range.
pub(crate) fn slices_in(
    store: &dyn ReadStore,
    node: &SliceNode,
    range: &Range<u64>,
    limit: usize,
) -> Result<Vec<Slice>, RuleError> {
    let mut found = Vec::new();
    for slice in node.slices.iter().filter_map(|slice| slice.within(range.clone())) {
        if found.len() >= limit {
            break;
        }
        if node.level <= 1 {
            found.push(slice);
        } else {
            let child = tree_node(store, slice.content_id, node.level - 1)?;
            found.extend(slices_in(store, &child, range, limit - found.len())?);
        }
    }
    Ok(found)
}

pub(crate) fn patched(store: &dyn ReadStore, file: FileId) -> Result<Option<PatchedFile>, Fault> {
    read(store, Table::Patched, &keys::entry(file))
}

pub(crate) fn put_patched(store: &mut dyn Store, file: FileId, row: &PatchedFile) -> Result<(), Fault> {
    write(store, Table::Patched, &keys::entry(file), row)
}

pub(crate) fn draft(store: &dyn ReadStore, user: UserId, id: u64) -> Result<Option<Draft>, Fault> {
    read(store, Table::Drafts, &keys::pair(user.0, id))
}

pub(crate) fn drafts_of(store: &dyn ReadStore, user: UserId) -> Result<Vec<Draft>, Fault> {
    let rows = scan_prefix(store, Table::Drafts, &keys::user(user), &[], MAX_DRAFTS)?;
    rows.iter().map(|(_, value)| Draft::from_bytes(value)).collect()
}

pub(crate) fn put_draft(store: &mut dyn Store, user: UserId, id: u64, draft: &Draft) -> Result<(), Fault> {
    write(store, Table::Drafts, &keys::pair(user.0, id), draft)?;
    put_expiry(store, draft.expires_at, &ExpiryTarget::Draft(user, id))
}

pub(crate) fn delete_draft(store: &mut dyn Store, user: UserId, id: u64, draft: &Draft) -> Result<(), Fault> {
    store.delete(Table::Drafts, &keys::pair(user.0, id))?;
    delete_expiry(store, draft.expires_at, &ExpiryTarget::Draft(user, id))
}
