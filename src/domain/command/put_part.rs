use super::{CommandHandler, Schema};
use crate::attributes::merged;
use crate::change::{StateChange, parts_outcome};
use crate::record::declare::record;
use crate::rows::{Content, Part};
use crate::rule_error::RuleError;
use crate::terms::NewContent;
use crate::{ContentId, Outcome, UserId, rules, tables};

record! {
    /// Stores a single-extent part of a multipart upload, replacing any part of the same number. A retry has no effect.
    /// A larger part is an upload of its own, with `UploadPurpose::Part`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct PutPart as "part command" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
        /// 1 to `MAX_PARTS`.
        pub number: u32 = 3,
        /// Without a content type: the upload has one.
        pub content: NewContent = 4,
    }
}

impl CommandHandler for PutPart {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (user, upload_id, new) = (self.user, self.upload_id, &self.content);
        let content_id = ContentId::of(new.blob_id);
        rules::check_part_number(self.number)?;
        let (upload, parts, _) = change.multipart_upload(user, upload_id)?;
        let same = |part: Part| part.content_id == content_id;
        // A retry must succeed if the blob already belongs to this upload, even once its completion has begun. After a
        // rejection, the sender would delete the blob.
        let ours = |content: Content| content.part_of == Some(upload_id);
        if tables::part(change.store, upload_id, self.number)?.is_some_and(same)
            || (parts.completing.is_some() && tables::content(change.store, content_id)?.is_some_and(ours))
        {
            return Ok(parts_outcome(upload_id, &upload, &parts));
        }
        let open = change.open_parts(user, upload_id, self.number)?;
        rules::check_content(new)?;
        rules::check_part_attributes(new.attributes.as_deref())?;
        let extent = change.admit(new)?;
        change.put_part_content(content_id, upload_id, extent)?;
        let attributes = merged(new.attributes.as_deref(), None);
        let part = Part { content_id, size: new.size, sha256: new.sha256, put_at: change.wall, attributes };
        change.place_part((user, upload_id), open, self.number, &part)
    }
}
