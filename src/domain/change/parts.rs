//! Adds, replaces and releases the parts of multipart uploads.

use super::Change;
use super::contents::rows_of;
use crate::iam::Action;
use crate::rows::{Content, ContentState, Dead, Extent, Layout, Part, Parts, Pieces, Upload};
use crate::simulation::tuned_count;
use crate::stop::{Stop, astray};
use crate::{ClusterTime, ContentId, Fault, FileId, Outcome, UserId, backup_retention, rules, tables};

/// Pieces or parts read per scan.
const LOOK: usize = 256;

impl Change<'_> {
    /// Loads a multipart upload that the user may continue, with the current totals of its content.
    pub(crate) fn known_parts(&self, user: UserId, id: ContentId) -> Result<(Upload, Parts, Pieces), Stop> {
        let (upload, parts) = rules::known_parts(self.store, user, id)?;
        let content = tables::known_content(self.store, id)?;
        match content.layout {
            Layout::Pieces(pieces) if content.state == ContentState::Open => Ok((upload, parts, pieces)),
            _ => Err(astray(format!("content {id} belongs to a multipart upload but is {:?}", content.state))),
        }
    }

    /// Loads a multipart upload and checks that it accepts part `number`.
    pub(crate) fn open_parts(&self, user: UserId, id: ContentId, number: u32) -> Result<(Upload, Parts), Stop> {
        let (upload, parts, _) = self.known_parts(user, id)?;
        rules::check_open_for(&parts, number)?;
        rules::denied_operations::check_upload(self.store, user, &upload, Action::PutObject)?;
        Ok((upload, parts))
    }

    pub(crate) fn put_pieces(&mut self, id: ContentId, pieces: Pieces) -> Result<(), Fault> {
        let content = Content {
            made_for: FileId(0),
            refs: 1,
            state: ContentState::Open,
            layout: Layout::Pieces(pieces),
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        tables::put_content(self.store, id, &content)
    }

    /// Stores the content of a single-extent part.
    pub(crate) fn put_part_content(&mut self, id: ContentId, upload: ContentId, extent: Extent) -> Result<(), Stop> {
        self.put_new_content(id, FileId(0), Some(upload), extent)
    }

    /// Adds a part whose content is already stored, replacing any part of that number. `upload` and `parts` come from
    /// `open_parts`.
    pub(crate) fn place_part(
        &mut self,
        (user, id): (UserId, ContentId),
        (mut upload, mut parts): (Upload, Parts),
        number: u32,
        part: &Part,
    ) -> Result<Outcome, Stop> {
        match tables::part(self.store, id, number)? {
            Some(old) => {
                self.drop_content(old.content_id)?;
                self.free_room(user, old.size, 0)?;
                parts.bytes = parts.bytes.saturating_sub(old.size);
            }
            None => parts.count = parts.count.saturating_add(1),
        }
        self.use_room(user, part.size, 0)?;
        tables::put_part(self.store, id, number, part)?;
        parts.bytes = parts.bytes.saturating_add(part.size);
        parts.revision = parts.revision.saturating_add(1);
        upload.parts = Some(parts);
        let idle_ms = upload.idle_ms;
        self.prolong(user, id, &mut upload, idle_ms)?;
        Ok(super::parts_outcome(id, &upload, &parts))
    }

    /// Removes the only reference to a part's content. A part is never read on its own, so its linger period starts at
    /// `since`. Returns the number of rows touched.
    pub(crate) fn drop_part(&mut self, id: ContentId, since: ClusterTime) -> Result<usize, Fault> {
        let Some(mut content) = tables::content(self.store, id)?.filter(|content| !content.is_dead()) else {
            return Ok(0);
        };
        content.refs = content.refs.saturating_sub(1);
        if content.refs == 0 {
            if let Layout::One(extent) = &content.layout {
                self.release_of(id.start(), extent, since)?;
                tables::delete_content(self.store, id)?;
                return Ok(1 + rows_of(extent));
            }
            content.state = ContentState::Dead;
            // The multipart content may be gone before this part is released.
            content.replaced = backup_retention::mark_of(self.store, id)?;
            tables::put_dead(self.store, self.now, id, &Dead { since, from: 0 })?;
        }
        tables::put_content(self.store, id, &content)?;
        Ok(2)
    }

    /// `reap_content` for a multipart content: drops its pieces, and then the parts that never became pieces.
    pub(super) fn bury_pieces(
        &mut self,
        id: ContentId,
        dead: Dead,
        rows: usize,
    ) -> Result<(usize, Option<Dead>), Fault> {
        let mut used = 0;
        let page = tuned_count("page of deleted parts", LOOK, 1..=6);
        let pieces = tables::pieces_of(self.store, id, dead.from, page)?;
        for (at, piece) in &pieces {
            if used >= rows {
                return Ok((used, Some(Dead { from: at.offset, ..dead })));
            }
            used += 1 + self.drop_part(piece.content_id, dead.since)?;
            tables::delete_piece(self.store, *at)?;
        }
        if let Some((last, _)) = pieces.last() {
            return Ok((used, Some(Dead { from: last.offset.saturating_add(1), ..dead })));
        }
        let parts = tables::parts_after(self.store, id, 0, page)?;
        for (number, part) in &parts {
            if used >= rows {
                return Ok((used, Some(dead)));
            }
            used += 1 + self.drop_part(part.content_id, dead.since)?;
            tables::delete_part(self.store, id, *number)?;
        }
        if parts.len() == page {
            return Ok((used, Some(dead)));
        }
        tables::delete_content(self.store, id)?;
        Ok((used + 1, None))
    }
}
