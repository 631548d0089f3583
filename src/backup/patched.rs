//! Handles patched contents in a backup index. A *content* is the data of a file version. A *patched* content results
//! from a partial write, and is a tree whose nodes reference slices of other contents. This module finds the contents
//! that a restore needs, and the nodes that are affected by a damaged content.

use std::collections::{BTreeMap, BTreeSet};

use super::index::BackupIndex;
use ringmaster_domain::restored::{BackupRow, decode_row};
use ringmaster_domain::rows::{Content, ContentLayout, Draft, FileVersion};
use ringmaster_domain::{ContentId, FileId, Table, query};
use ringmaster_types::record::Record as _;

/// The contents that a tree node references, with one item per reference. It is empty if `content` is not a tree node.
fn children(content: &Content) -> impl Iterator<Item = ContentId> {
    let slices = if let ContentLayout::Slices(node) = &content.layout { &node.slices[..] } else { &[] };
    slices.iter().map(|slice| slice.content_id)
}

/// Calls `visit` with the key and value of every tree node that a restore sends. Children are visited before their
/// parents.
///
/// # Errors
/// When the index cannot be read, and those of `visit`.
pub fn each_node(
    index: &BackupIndex,
    excluded: &BTreeSet<ContentId>,
    mut visit: impl FnMut(&[u8], &[u8]) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    index.each(Table::Contents, |key, value| match decode_row(Table::Contents, key, value)? {
        BackupRow::Content(id, node) if node.is_patched() && !node.is_dead() && !excluded.contains(&id) => {
            visit(key, value)
        }
        _ => Ok(()),
    })
}

/// Maps each live tree node that references a damaged content, directly or through other nodes, to one such content.
///
/// # Errors
/// When the index cannot be read.
pub fn damaged_nodes(
    index: &BackupIndex,
    is_damaged: impl Fn(ContentId) -> bool,
) -> anyhow::Result<BTreeMap<ContentId, ContentId>> {
    let mut nodes = BTreeMap::new();
    each_node(index, &BTreeSet::new(), |key, value| {
        let BackupRow::Content(id, node) = decode_row(Table::Contents, key, value)? else { return Ok(()) };
        let cause = children(&node).find_map(|it| if is_damaged(it) { Some(it) } else { nodes.get(&it).copied() });
        nodes.extend(cause.map(|cause| (id, cause)));
        Ok(())
    })?;
    Ok(nodes)
}

/// The contents that are referenced only by dead tree nodes, by drafts (unpublished changes to a file) or by skipped
/// versions. A restore must leave them out, because nothing would ever release them. Memory grows with the references
/// that are dropped, not with the index.
///
/// # Errors
/// When the index cannot be read.
pub fn unused_contents(
    index: &BackupIndex,
    is_skipped: impl Fn(FileId, &FileVersion) -> bool,
) -> anyhow::Result<BTreeSet<ContentId>> {
    let (mut unused, mut refs) = (BTreeSet::new(), BTreeMap::new());
    let mut release = |id| -> anyhow::Result<()> {
        let mut released = vec![id];
        while let Some(id) = released.pop() {
            let Some(content) = query::content(index, id)?.filter(|content| !content.is_dead()) else { continue };
            let left: u64 = refs.remove(&id).unwrap_or(content.refs);
            if left > 1 {
                refs.insert(id, left - 1);
            } else if unused.insert(id) {
                released.extend(children(&content));
            }
        }
        Ok(())
    };
    index.each(Table::Contents, |_, value| {
        let content = Content::from_bytes(value)?;
        children(&content).filter(|_| content.is_dead()).try_for_each(&mut release)
    })?;
    index.each(Table::Drafts, |_, value| release(Draft::from_bytes(value)?.content_id))?;
    index.each_version(
        |file, version, _| if is_skipped(file, version) { release(version.content_id) } else { Ok(()) },
    )?;
    Ok(unused)
}
