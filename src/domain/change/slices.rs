//! Builds and releases the B-trees of patched contents. A content is an immutable byte sequence, and a patched one
//! consists of slices, which are ranges of other contents.
//!
//! Nodes are contents: immutable and reference-counted. An edit copies the paths that it touches and shares the rest,
//! so its cost grows with the logarithm of the number of slices, and readers, pins and backups of the previous content
//! are unaffected.

use std::ops::Range;

use super::StateChange;
use crate::posix::ContentEdit;
use crate::rows::{Content, ContentLayout, ContentState, DeadContent, MAX_LEVEL, MAX_SLICES, Slice, SliceNode};
use crate::rule_error::{RuleError, inconsistent, require};
use crate::tables::{self, IdCounter};
use crate::terms::NewExtent;
use crate::{ClusterTime, ContentId, Fault, FileId, ReadStore, RejectionKind, Sha256, UserId, backup_retention, rules};

/// The top bits of a node's id. Ids rise, so in the table every node follows its children.
const NODE_IDS: u128 = 0xffff << 112;

/// A content on which the caller holds one reference.
#[derive(Clone, Copy)]
pub(crate) struct EditedContent {
    pub(crate) content_id: ContentId,
    pub(crate) size: u64,
    pub(crate) sha256: Option<Sha256>,
}

enum SliceTreeChild {
    Stored(Slice),
    /// A node that this edit has copied. It is never empty.
    Copied(Vec<SliceTreeChild>),
}

impl SliceTreeChild {
    fn start(&self) -> u64 {
        match self {
            Self::Stored(slice) => slice.offset,
            Self::Copied(children) => children.first().map_or(0, Self::start),
        }
    }

    fn end(&self) -> u64 {
        match self {
            Self::Stored(slice) => slice.end(),
            Self::Copied(children) => children.last().map_or(0, Self::end),
        }
    }

    /// The children of this node, which has `level`.
    fn open(self, store: &dyn ReadStore, level: u32) -> Result<Vec<Self>, RuleError> {
        Ok(match self {
            Self::Stored(slice) => stored(tables::tree_node(store, slice.content_id, level)?.slices),
            Self::Copied(children) => children,
        })
    }
}

fn stored(slices: Vec<Slice>) -> Vec<SliceTreeChild> {
    slices.into_iter().map(SliceTreeChild::Stored).collect()
}

/// Replaces `range` by `new`, or by a hole, among the children of a node of `level`. They may become too many for one
/// node.
fn replace(
    store: &dyn ReadStore,
    children: &mut Vec<SliceTreeChild>,
    level: u32,
    range: &Range<u64>,
    new: Option<Slice>,
) -> Result<(), RuleError> {
    let mut first = children.partition_point(|child| child.end() <= range.start);
    let mut last = children.partition_point(|child| child.start() < range.end).max(first);
    if range.is_empty() || (first == last && new.is_none()) {
        return Ok(());
    }
    if level <= 1 {
        let part = |child: Option<&SliceTreeChild>, range| match child {
            Some(SliceTreeChild::Stored(slice)) => slice.within(range),
            _ => None,
        };
        let hit = &children[first..last];
        let parts = [part(hit.first(), 0..range.start), new, part(hit.last(), range.end..u64::MAX)];
        children.splice(first..last, parts.into_iter().flatten().map(SliceTreeChild::Stored));
        return Ok(());
    }
    if first == last {
        // The range lies in a hole, so a neighbour takes the new slice.
        first = first.saturating_sub(1);
        last = children.len().min(first + 1);
    }
    let mut below = Vec::new();
    for child in children.drain(first..last) {
        if child.start() < range.start || child.end() > range.end {
            below.extend(child.open(store, level - 1)?);
        }
    }
    replace(store, &mut below, level - 1, range, new)?;
    children.splice(first..first, split(below));
    Ok(())
}

/// Distributes children evenly over as few nodes as possible.
fn split(mut children: Vec<SliceTreeChild>) -> Vec<SliceTreeChild> {
    let nodes = children.len().div_ceil(MAX_SLICES);
    (1..=nodes)
        .rev()
        .map(|left| SliceTreeChild::Copied(children.drain(..children.len().div_ceil(left)).collect()))
        .collect()
}

impl StateChange<'_> {
    /// The content that results from an edit of `base`, or of an empty content.
    pub(crate) fn edit_content(
        &mut self,
        base: Option<ContentId>,
        edit: &ContentEdit,
        file: FileId,
        owner: UserId,
    ) -> Result<EditedContent, RuleError> {
        let SliceNode { size, mut level, slices } = match base {
            Some(id) => tables::as_tree(id, tables::require_content(self.store, id)?),
            None => SliceNode { size: 0, level: 1, slices: Vec::new() },
        };
        let size = rules::check_edit(edit, size)?;
        let mut children = stored(slices);
        let cut = edit.truncate.map(|size| size..u64::MAX);
        for hole in cut.into_iter().chain(edit.holes.iter().map(|hole| hole.range())) {
            replace(self.store, &mut children, level, &hole, None)?;
        }
        let data = self.put_data(edit, file)?;
        if let Some(content_id) = data {
            let mut from = 0;
            for range in edit.writes.iter().map(|write| write.range()).chain(Some(size - edit.append..size)) {
                let slice = Slice { offset: range.start, length: range.end - range.start, content_id, from };
                replace(self.store, &mut children, level, &range, Some(slice))?;
                from += slice.length;
            }
        }
        while children.len() > MAX_SLICES {
            (children, level) = (split(children), level + 1);
        }
        while level > 1 && children.len() <= 1 {
            level -= 1;
            children = children.pop().map_or(Ok(Vec::new()), |only| only.open(self.store, level))?;
        }
        require(level <= MAX_LEVEL, RejectionKind::TooManyRequests, "the file is too fragmented: write it again")?;
        let built = self.put_root(children, level, size, file, owner)?;
        data.map(|id| self.drop_content_ref(id)).transpose()?;
        Ok(built)
    }

    /// Stores an edit's blob as a content with one reference.
    fn put_data(&mut self, edit: &ContentEdit, file: FileId) -> Result<Option<ContentId>, RuleError> {
        let written = edit.writes.iter().fold(edit.append, |sum, write| sum.saturating_add(write.length));
        let matches = edit.data.as_ref().map(|data| data.size) == (written > 0).then_some(written);
        require(matches, RejectionKind::InvalidRequest, "the length of the data differs from that of the ranges")?;
        let Some(data @ NewExtent { blob_id, size, sha256, receipts }) = &edit.data else { return Ok(None) };
        rules::check_extent(data)?;
        let extent = self.admit_copies(*blob_id, *size, *sha256, receipts)?;
        self.put_content(ContentId::of(*blob_id), file, extent)?;
        backup_retention::date_content(self.store, ContentId::of(*blob_id), self.now)?;
        Ok(Some(ContentId::of(*blob_id)))
    }

    fn put_root(
        &mut self,
        children: Vec<SliceTreeChild>,
        level: u32,
        size: u64,
        file: FileId,
        owner: UserId,
    ) -> Result<EditedContent, RuleError> {
        // A file that was written in one piece needs no tree.
        if let [SliceTreeChild::Stored(Slice { length, content_id, .. })] = children[..]
            && length == size
            && tables::require_content(self.store, content_id)?.size() == size
        {
            return Ok(EditedContent { content_id, size, sha256: self.add_content_ref(content_id)?.sha256() });
        }
        let mut last_id = NODE_IDS | u128::from(IdCounter::File.take(self.store)?) << 32;
        let content_id = self.put_node(children, level, size, file, owner, &mut last_id)?;
        Ok(EditedContent { content_id, size, sha256: (size == 0).then(|| rules::slices_digest(&[])) })
    }

    fn put_node(
        &mut self,
        children: Vec<SliceTreeChild>,
        level: u32,
        size: u64,
        made_for: FileId,
        owner: UserId,
        last_id: &mut u128,
    ) -> Result<ContentId, RuleError> {
        let mut slices = Vec::with_capacity(children.len());
        for child in children {
            let (offset, end) = (child.start(), child.end());
            slices.push(match child {
                SliceTreeChild::Stored(slice) => {
                    let source = self.add_content_ref(slice.content_id)?;
                    if level == 1 && slice.length < source.size() {
                        self.count_patch_bytes(slice.content_id, source, owner)?;
                    }
                    slice
                }
                SliceTreeChild::Copied(below) => {
                    let content_id = self.put_node(below, level - 1, 0, made_for, owner, last_id)?;
                    Slice { offset, length: end.saturating_sub(offset), content_id, from: 0 }
                }
            });
        }
        *last_id += 1;
        let id = ContentId(*last_id);
        if tables::content(self.store, id)?.is_some() {
            return Err(inconsistent(format!("the new content {id} already exists")));
        }
        let layout = ContentLayout::Slices(SliceNode { size, level, slices });
        let content = Content {
            made_for,
            refs: 1,
            state: ContentState::Sealed,
            layout,
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        tables::put_content(self.store, id, &content)?;
        Ok(id)
    }

    /// Deletes a node that has been unreferenced for the garbage linger period, and releases its children. Unshared
    /// nodes below it are deleted too within the budget of `rows`, and are otherwise listed as dead for a later
    /// command. Returns the rows used.
    pub(super) fn reap_node(
        &mut self,
        id: ContentId,
        node: &SliceNode,
        since: ClusterTime,
        rows: usize,
    ) -> Result<usize, Fault> {
        tables::delete_content(self.store, id)?;
        let mut used = 1;
        for slice @ Slice { content_id: id, .. } in &node.slices {
            let lower = if node.level > 1 { tables::content(self.store, *id)? } else { None };
            used += match lower.filter(|lower| lower.refs == 1) {
                Some(Content { layout: ContentLayout::Slices(lower), .. }) if used < rows => {
                    self.reap_node(*id, &lower, since, rows - used)?
                }
                Some(lower) => {
                    tables::put_content(self.store, *id, &Content { refs: 0, state: ContentState::Dead, ..lower })?;
                    tables::put_dead(self.store, self.now, *id, &DeadContent { since, from: 0 })?;
                    2
                }
                // A content that holds data gets a linger period of its own, because a version may have referred to it
                // directly until a moment ago and may still be read.
                None => self.drop_slice(slice)?,
            };
        }
        Ok(used)
    }
}
