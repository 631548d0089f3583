//! Creates, references and releases contents. A *content* is the immutable, reference-counted data of a file version.
//! After it is released, its copies stay on disk for the *linger period*, so that running reads can finish.

use super::StateChange;
use crate::rows::{Content, ContentLayout, ContentState, DeadContent, Extent};
use crate::rule_error::{RuleError, inconsistent, require};
use crate::{ContentId, Fault, FileId, RejectionKind, tables};

/// The fewest rows that releasing an extent touches: its own row, and the placement and garbage rows of one copy.
const MIN_ROWS: usize = 3;
/// An upper bound for the row budget of one call. It is more than any command may touch.
const MAX_ROWS: usize = 1000;

impl StateChange<'_> {
    /// Stores a single-extent content with one reference.
    pub(crate) fn put_content(&mut self, id: ContentId, made_for: FileId, extent: Extent) -> Result<(), RuleError> {
        self.put_new_content(id, made_for, None, extent)
    }

    pub(super) fn put_new_content(
        &mut self,
        id: ContentId,
        made_for: FileId,
        part_of: Option<ContentId>,
        extent: Extent,
    ) -> Result<(), RuleError> {
        let taken = tables::content(self.store, id)?.is_some();
        require(!taken, RejectionKind::StaleReceipt, "content with this id already exists: use a new blob id")?;
        self.index_extent(id.start(), &extent)?;
        let content = Content {
            made_for,
            refs: 1,
            state: ContentState::Sealed,
            layout: ContentLayout::One(extent),
            part_of,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        Ok(tables::put_content(self.store, id, &content)?)
    }

    pub(crate) fn add_content_ref(&mut self, id: ContentId) -> Result<Content, RuleError> {
        let mut content = tables::require_content(self.store, id)?;
        if content.is_dead() {
            return Err(inconsistent(format!("content {id} is referenced but marked as deleted")));
        }
        content.refs = content.refs.saturating_add(1);
        tables::put_content(self.store, id, &content)?;
        Ok(content)
    }

    /// Removes one reference and returns the number of rows touched. Without references a content is irreversibly dead.
    /// A single extent is released at once, because readers have already located its copies, which linger. Other
    /// contents are released after the linger period, because readers still look up their later extents.
    pub(crate) fn drop_content_ref(&mut self, id: ContentId) -> Result<usize, Fault> {
        let Some(mut content) = tables::content(self.store, id)?.filter(|content| !content.is_dead()) else {
            return Ok(0);
        };
        content.refs = content.refs.saturating_sub(1);
        let mut rows = 1;
        if content.refs == 0 {
            rows += self.uncount_patch_bytes(&mut content)?;
            if let ContentLayout::One(extent) = &content.layout {
                self.release(id.start(), extent)?;
                tables::delete_content(self.store, id)?;
                return Ok(rows + release_cost(extent));
            }
            if matches!(&content.layout, ContentLayout::Slices(root) if root.size == 0 && root.slices.is_empty()) {
                return tables::delete_content(self.store, id).map(|()| rows);
            }
            content.state = ContentState::Dead;
            let due = self.now.plus_ms(self.policy.garbage_linger_ms);
            tables::put_dead(self.store, due, id, &DeadContent { since: self.now, from: 0 })?;
            rows += 1;
        }
        tables::put_content(self.store, id, &content)?;
        Ok(rows)
    }

    /// Releases extents or pieces of a dead content whose linger period is over, touching about `rows` rows at most,
    /// and finally deletes the content. Returns the rows used and the position at which to resume, or `None` if the
    /// content is gone.
    pub(crate) fn reap_content(
        &mut self,
        id: ContentId,
        dead: DeadContent,
        rows: usize,
    ) -> Result<(usize, Option<DeadContent>), Fault> {
        match tables::content(self.store, id)?.map(|content| content.layout) {
            Some(ContentLayout::Pieces(_)) => return self.reap_pieces(id, dead, rows),
            Some(ContentLayout::Slices(node)) => return Ok((self.reap_node(id, &node, dead.since, rows)?, None)),
            _ => {}
        }
        let page = rows.clamp(MIN_ROWS, MAX_ROWS) / MIN_ROWS;
        let extents = tables::extents_of(self.store, id, dead.from, page)?;
        let mut used = 0;
        for (at, extent) in &extents {
            // Release at least one extent, or a small batch would never make progress.
            if used > 0 && used + 1 + release_cost(extent) > rows {
                return Ok((used, Some(DeadContent { from: at.offset, ..dead })));
            }
            self.release_since(*at, extent, dead.since)?;
            tables::delete_extent(self.store, *at)?;
            used += 1 + release_cost(extent);
        }
        match extents.last() {
            Some((last, _)) if extents.len() == page => {
                Ok((used, Some(DeadContent { from: last.offset.saturating_add(1), ..dead })))
            }
            _ => {
                tables::delete_content(self.store, id)?;
                Ok((used + 1, None))
            }
        }
    }
}

/// The rows that releasing an extent touches: a placement and a garbage row per copy, and any repair row. Server rows
/// are shared with other extents and not counted.
pub(super) const fn release_cost(extent: &Extent) -> usize {
    2 * extent.replicas.len() + extent.owed.is_some() as usize
}
