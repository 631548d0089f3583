use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::iam::Action;
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::{ContentId, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Aborts an upload and releases its data.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EndUpload as "giving up of an upload" {
        pub user: UserId = 1,
        pub upload_id: ContentId = 2,
    }
}

impl CommandHandler for EndUpload {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let upload = tables::upload(change.store, self.user, self.upload_id)?;
        let Some(upload) = upload.filter(|upload| rules::is_upload_in_scope(change.store, self.user, upload)) else {
            return Ok(Outcome::Progress { rows: 0, more: false });
        };
        rules::denied_operations::check_upload(change.store, self.user, &upload, Action::AbortMultipartUpload)?;
        let completing = upload.parts.is_some_and(|parts| parts.completing.is_some());
        let detail = "this upload is being completed and cannot be cancelled: complete it with the same list of parts (under \
             another name if necessary) and delete the file, or let it expire";
        require(!completing, RejectionKind::ChangeUnderWay, detail)?;
        let ended = change.end_upload(self.user, self.upload_id)?;
        Ok(Outcome::Progress { rows: u32::from(ended), more: false })
    }
}
