//! Uploads: contents that are still being added to.

use super::StateChange;
use crate::iam::Action;
use crate::rows::{Content, ContentLayout, ContentState, ExtentTotals, MultipartState, Upload};
use crate::rule_error::{RuleError, inconsistent};
use crate::tables::{self, ExpiryTarget};
use crate::{ContentId, Fault, FileId, Outcome, UserId, rules};

/// Maximum lifetime of an upload, regardless of activity.
const MAX_UPLOAD_MS: u64 = 7 * 24 * 60 * 60 * 1000;

impl StateChange<'_> {
    /// Loads a sequential upload that the user may continue, with its content and current totals.
    pub(crate) fn sequential_upload(
        &self,
        user: UserId,
        id: ContentId,
    ) -> Result<(Upload, Content, ExtentTotals), RuleError> {
        let upload = rules::require_sequential_upload(self.store, user, id)?;
        rules::denied_operations::check_upload(self.store, user, &upload, Action::PutObject)?;
        let content = tables::require_content(self.store, id)?;
        match content.layout {
            ContentLayout::Many(run) if content.state == ContentState::Open => Ok((upload, content, run)),
            _ => Err(inconsistent(format!("content {id} belongs to an upload but is {:?}", content.state))),
        }
    }

    pub(crate) fn put_open_content(&mut self, id: ContentId, run: ExtentTotals) -> Result<(), Fault> {
        let content = Content {
            made_for: FileId(0),
            refs: 1,
            state: ContentState::Open,
            layout: ContentLayout::Many(run),
            part_of: None,
            counted: None,
            written_at: Default::default(),
            replaced: None,
        };
        tables::put_content(self.store, id, &content)
    }

    /// Writes an upload and moves its expiry to `idle_ms` from now, within its maximum lifetime.
    pub(crate) fn renew_upload(
        &mut self,
        user: UserId,
        id: ContentId,
        upload: &mut Upload,
        idle_ms: u64,
    ) -> Result<(), Fault> {
        tables::delete_expiry(self.store, upload.expires_at, &ExpiryTarget::Upload(user, id))?;
        let end = upload.since.plus_ms(MAX_UPLOAD_MS);
        upload.expires_at = self.now.plus_ms(idle_ms).min(end).max(self.now.plus_ms(1));
        upload.wall_expires_at = self.wall_in(upload.expires_at.0.saturating_sub(self.now.0));
        tables::put_upload(self.store, user, id, upload)
    }

    /// Deletes an upload's row and releases its quota. The caller deals with its content.
    pub(crate) fn close_upload(
        &mut self,
        user: UserId,
        id: ContentId,
        upload: &Upload,
        bytes: u64,
    ) -> Result<(), Fault> {
        tables::delete_upload(self.store, user, id, upload)?;
        let payer = self.quota_owner(user)?;
        let mut usage = tables::usage(self.store, payer)?;
        usage.uploads = usage.uploads.saturating_sub(1);
        usage.bytes = usage.bytes.saturating_sub(bytes);
        tables::put_usage(self.store, payer, &usage)
    }

    /// Aborts an upload. Returns whether it existed.
    pub(crate) fn end_upload(&mut self, user: UserId, id: ContentId) -> Result<bool, Fault> {
        let Some(upload) = tables::upload(self.store, user, id)? else { return Ok(false) };
        let bytes = match &upload.parts {
            Some(parts) => parts.bytes,
            None => tables::content(self.store, id)?.map_or(0, |content| content.size()),
        };
        self.close_upload(user, id, &upload, bytes)?;
        self.drop_content_ref(id)?;
        Ok(true)
    }
}

/// The outcome that reports an upload's offset and expiry to the client.
pub(crate) fn upload_outcome(id: ContentId, upload: &Upload, run: ExtentTotals) -> Outcome {
    let offset = run.size.saturating_add(upload.tail.len() as u64);
    Outcome::Upload { upload_id: id, offset, expires_at: upload.wall_expires_at }
}

/// Like `upload_outcome` for a multipart upload. The offset is the total size of the parts.
pub(crate) fn parts_outcome(id: ContentId, upload: &Upload, parts: &MultipartState) -> Outcome {
    Outcome::Upload { upload_id: id, offset: parts.bytes, expires_at: upload.wall_expires_at }
}
