use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::terms::NewContent;
use crate::{ContentId, FileId, Outcome, RejectionKind, Sha256, restored, rules, tables};

record! {
    /// Restores a content whose data has been re-uploaded. The outcome counts one row if the content references these
    /// copies, and none if it already existed with another blob.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RestoreContent as "restored content" {
        pub backup: Sha256 = 1,
        pub content_id: ContentId = 2,
        /// The content's encoded `Contents` row from the backup.
        pub row: Vec<u8> = 3,
        pub content: NewContent = 4,
    }
}

impl CommandHandler for RestoreContent {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = true;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (id, new) = (self.content_id, &self.content);
        let row = restored::content_row(change.store, &self.row)?;
        // This precedes `admit_backup`, so that a retry gets the original result even after the restore has finished.
        if tables::content(change.store, id)?.is_some() {
            let extent = tables::extent(change.store, id.start())?;
            let ours = extent.is_some_and(|extent| extent.blob_id == new.blob_id);
            return Ok(Outcome::Progress { rows: u32::from(ours), more: false });
        }
        let mut restore = change.admit_backup(&self.backup)?;
        let same = row.size() == new.size && row.sha256().is_none_or(|digest| digest == new.sha256);
        require(
            same,
            RejectionKind::InvalidRequest,
            "the data does not match its record in the index: verify the backup",
        )?;
        rules::check_content(new)?;
        restored::check_content(&row)?;
        let extent = change.admit(new)?;
        change.put_content(id, FileId(row.made_for.0), extent)?;
        change.clear_restored_refs(id)?;
        restore.contents = restore.contents.saturating_add(1);
        restore.unnamed = restore.unnamed.saturating_add(1);
        tables::put_restore(change.store, &restore)?;
        Ok(Outcome::Progress { rows: 1, more: false })
    }
}
