//! Adds, replaces and releases the parts of multipart uploads. When an upload is completed, the selected parts become
//! the *pieces* of the file's content.

use super::StateChange;
use super::contents::release_cost;
use crate::iam::Action;
use crate::rows::{
    Content, ContentLayout, ContentState, DeadContent, Extent, MultipartState, Part, PieceTotals, Upload,
};
use crate::rule_error::{RuleError, inconsistent};
use crate::simulation::tuned_count;
use crate::{ClusterTime, ContentId, Fault, FileId, Outcome, UserId, backup_retention, rules, tables};

/// Pieces or parts read per scan.
const PAGE: usize = 256;

impl StateChange<'_> {
    /// Loads a multipart upload that the user may continue, with the current totals of its content.
    pub(crate) fn multipart_upload(
        &self,
        user: UserId,
        id: ContentId,
    ) -> Result<(Upload, MultipartState, PieceTotals), RuleError> {
        let (upload, parts) = rules::require_multipart(self.store, user, id)?;
        let content = tables::require_content(self.store, id)?;
        match content.layout {
            ContentLayout::Pieces(pieces) if content.state == ContentState::Open => Ok((upload, parts, pieces)),
            _ => Err(inconsistent(format!("content {id} belongs to a multipart upload but is {:?}", content.state))),
        }
    }

    /// Loads a multipart upload and checks that it accepts part `number`.
    pub(crate) fn open_parts(
        &self,
        user: UserId,
        id: ContentId,
        number: u32,
    ) -> Result<(Upload, MultipartState), RuleError> {
        let (upload, parts, _) = self.multipart_upload(user, id)?;
        rules::check_accepts_part(&parts, number)?;
        rules::denied_operations::check_upload(self.store, user, &upload, Action::PutObject)?;
        Ok((upload, parts))
    }

    pub(crate) fn put_pieces(&mut self, id: ContentId, pieces: PieceTotals) -> Result<(), Fault> {
        let content = Content {
            made_for: FileId(0),
            refs: 1,
            state: ContentState::Open,
            layout: ContentLayout::Pieces(pieces),
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        tables::put_content(self.store, id, &content)
    }

    /// Stores the content of a single-extent part.
    pub(crate) fn put_part_content(
        &mut self,
        id: ContentId,
        upload: ContentId,
        extent: Extent,
    ) -> Result<(), RuleError> {
        self.put_new_content(id, FileId(0), Some(upload), extent)
    }

    /// Adds a part whose content is already stored, replacing any part of that number. `upload` and `parts` come from
    /// `open_parts`.
    pub(crate) fn place_part(
        &mut self,
        (user, id): (UserId, ContentId),
        (mut upload, mut parts): (Upload, MultipartState),
        number: u32,
        part: &Part,
    ) -> Result<Outcome, RuleError> {
        match tables::part(self.store, id, number)? {
            Some(old) => {
                self.drop_content_ref(old.content_id)?;
                self.subtract_usage(user, old.size, 0)?;
                parts.bytes = parts.bytes.saturating_sub(old.size);
            }
            None => parts.count = parts.count.saturating_add(1),
        }
        self.charge_quota(user, part.size, 0)?;
        tables::put_part(self.store, id, number, part)?;
        parts.bytes = parts.bytes.saturating_add(part.size);
        parts.revision = parts.revision.saturating_add(1);
        upload.parts = Some(parts);
        let idle_ms = upload.idle_ms;
        self.renew_upload(user, id, &mut upload, idle_ms)?;
        Ok(super::parts_outcome(id, &upload, &parts))
    }

    /// Removes the only reference to a part's content, and returns the number of rows touched. A part is never read on
    /// its own, so the time for which its copies stay on disk for running reads is counted from `since` and not from
    /// now.
    pub(crate) fn drop_part(&mut self, id: ContentId, since: ClusterTime) -> Result<usize, Fault> {
        let Some(mut content) = tables::content(self.store, id)?.filter(|content| !content.is_dead()) else {
            return Ok(0);
        };
        content.refs = content.refs.saturating_sub(1);
        if content.refs == 0 {
            if let ContentLayout::One(extent) = &content.layout {
                self.release_since(id.start(), extent, since)?;
                tables::delete_content(self.store, id)?;
                return Ok(1 + release_cost(extent));
            }
            content.state = ContentState::Dead;
            // Copy the mark that retains the data for backups from the multipart content now, because that content may
            // be deleted before this part is released.
            content.replaced = backup_retention::mark_of(self.store, id)?;
            tables::put_dead(self.store, self.now, id, &DeadContent { since, from: 0 })?;
        }
        tables::put_content(self.store, id, &content)?;
        Ok(2)
    }

    /// `reap_content` for a multipart content: drops its pieces, and then the parts that never became pieces.
    pub(super) fn reap_pieces(
        &mut self,
        id: ContentId,
        dead: DeadContent,
        rows: usize,
    ) -> Result<(usize, Option<DeadContent>), Fault> {
        let mut used = 0;
        let page = tuned_count("page of deleted parts", PAGE, 1..=6);
        let pieces = tables::pieces_of(self.store, id, dead.from, page)?;
        for (at, piece) in &pieces {
            if used >= rows {
                return Ok((used, Some(DeadContent { from: at.offset, ..dead })));
            }
            used += 1 + self.drop_part(piece.content_id, dead.since)?;
            tables::delete_piece(self.store, *at)?;
        }
        if let Some((last, _)) = pieces.last() {
            return Ok((used, Some(DeadContent { from: last.offset.saturating_add(1), ..dead })));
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
