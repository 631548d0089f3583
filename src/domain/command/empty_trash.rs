use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::{FileId, Outcome, RejectionKind, UserId, rules, tables};

/// Entries per command. Each takes a few rows, regardless of the size of its subtree.
const BATCH: usize = 100;

record! {
    /// Permanently deletes one entry, or one batch of entries, from a user's trash.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EmptyTrash as "emptying of the trash" {
        pub user: UserId = 1,
        pub file_id: Option<FileId> = 2,
    }
}

impl CommandHandler for EmptyTrash {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        if let Some(file) = self.file_id {
            let known = tables::trashed_at(change.store, self.user, file)?;
            let gone = || reject(RejectionKind::NotFound, "your trash has no item with this id: list the trash again");
            change.purge_from_trash(self.user, known.ok_or_else(gone)?, file)?;
            return Ok(Outcome::Progress { rows: 1, more: false });
        }
        let rows = tables::trash_of(change.store, self.user, &[], BATCH + 1)?;
        for (deleted_at, file, _) in rows.iter().take(BATCH) {
            change.purge_from_trash(self.user, *deleted_at, *file)?;
        }
        let more = rows.len() > BATCH;
        Ok(Outcome::Progress { rows: u32::try_from(rows.len().min(BATCH)).unwrap_or(u32::MAX), more })
    }
}
