//! Creates, references and releases contents.

use super::Change;
use crate::rows::{Content, ContentState, Dead, Extent, Layout};
use crate::stop::{Stop, astray, require};
use crate::{ContentId, Fault, FileId, RejectionKind, tables};

/// An extent's own row, and those of one copy.
const LEAST_ROWS: usize = 3;
/// More than any command may touch.
const MOST_ROWS: usize = 1000;

impl Change<'_> {
    /// Stores a single-extent content with one reference.
    pub(crate) fn put_content(&mut self, id: ContentId, made_for: FileId, extent: Extent) -> Result<(), Stop> {
        self.put_new_content(id, made_for, None, extent)
    }

    pub(super) fn put_new_content(
        &mut self,
        id: ContentId,
        made_for: FileId,
        part_of: Option<ContentId>,
        extent: Extent,
    ) -> Result<(), Stop> {
        let taken = tables::content(self.store, id)?.is_some();
        require(!taken, RejectionKind::StaleReceipt, "content with this id already exists: use a new blob id")?;
        self.enlist(id.start(), &extent)?;
        let content = Content {
            made_for,
            refs: 1,
            state: ContentState::Sealed,
            layout: Layout::One(extent),
            part_of,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        Ok(tables::put_content(self.store, id, &content)?)
    }

    pub(crate) fn name_content(&mut self, id: ContentId) -> Result<Content, Stop> {
        let mut content = tables::known_content(self.store, id)?;
        if content.is_dead() {
            return Err(astray(format!("content {id} is referenced but marked as deleted")));
        }
        content.refs = content.refs.saturating_add(1);
        tables::put_content(self.store, id, &content)?;
        Ok(content)
    }

    /// Removes one reference and returns the number of rows touched. Without references a content is irreversibly dead.
    /// A single extent is released at once, because readers have already located its copies, which linger. Other
    /// contents are released after the linger period, because readers still look up their later extents.
    pub(crate) fn drop_content(&mut self, id: ContentId) -> Result<usize, Fault> {
        let Some(mut content) = tables::content(self.store, id)?.filter(|content| !content.is_dead()) else {
            return Ok(0);
        };
        content.refs = content.refs.saturating_sub(1);
        let mut rows = 1;
        if content.refs == 0 {
            rows += self.uncount_patch_bytes(&mut content)?;
            if let Layout::One(extent) = &content.layout {
                self.release(id.start(), extent)?;
                tables::delete_content(self.store, id)?;
                return Ok(rows + rows_of(extent));
            }
            if matches!(&content.layout, Layout::Slices(root) if root.size == 0 && root.slices.is_empty()) {
                return tables::delete_content(self.store, id).map(|()| rows);
            }
            content.state = ContentState::Dead;
            let due = self.now.plus_ms(self.policy.garbage_linger_ms);
            tables::put_dead(self.store, due, id, &Dead { since: self.now, from: 0 })?;
            rows += 1;
        }
        tables::put_content(self.store, id, &content)?;
        Ok(rows)
    }

    /// Releases extents or pieces of a dead content whose linger period is over, touching about `rows` rows at most,
    /// and finally deletes the content. Returns the rows used and the position at which to resume, or `None` if the
    /// content is gone.
    pub(crate) fn bury(&mut self, id: ContentId, dead: Dead, rows: usize) -> Result<(usize, Option<Dead>), Fault> {
        match tables::content(self.store, id)?.map(|content| content.layout) {
            Some(Layout::Pieces(_)) => return self.bury_pieces(id, dead, rows),
            Some(Layout::Slices(node)) => return Ok((self.bury_node(id, &node, dead.since, rows)?, None)),
            _ => {}
        }
        let page = rows.clamp(LEAST_ROWS, MOST_ROWS) / LEAST_ROWS;
        let extents = tables::extents_of(self.store, id, dead.from, page)?;
        let mut used = 0;
        for (at, extent) in &extents {
            // Release at least one extent, or a small batch would never make progress.
            if used > 0 && used + 1 + rows_of(extent) > rows {
                return Ok((used, Some(Dead { from: at.offset, ..dead })));
            }
            self.release_of(*at, extent, dead.since)?;
            tables::delete_extent(self.store, *at)?;
            used += 1 + rows_of(extent);
        }
        match extents.last() {
            Some((last, _)) if extents.len() == page => {
                Ok((used, Some(Dead { from: last.offset.saturating_add(1), ..dead })))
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
pub(super) const fn rows_of(extent: &Extent) -> usize {
    2 * extent.replicas.len() + extent.owed.is_some() as usize
}
