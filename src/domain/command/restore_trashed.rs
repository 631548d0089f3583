use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::response::AccessLevel;
use crate::rule_error::{RuleError, inconsistent, reject, require};
use crate::terms::PathRef;
use crate::{FileId, FilePath, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Restores an entry from its owner's trash, with its subtree and grants.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RestoreTrashed as "return from the trash" {
        pub user: UserId = 1,
        pub file_id: FileId = 2,
        /// The destination; by default the original path.
        pub to: Option<FilePath> = 3,
    }
}

impl CommandHandler for RestoreTrashed {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let id = self.file_id;
        let gone = || reject(RejectionKind::NotFound, "your trash has no item with this id: list the trash again");
        let deleted_at = tables::trashed_at(change.store, self.user, id)?.ok_or_else(gone)?;
        let mut entry = tables::require_entry(change.store, id)?;
        let lost = || inconsistent(format!("entry {id} is in the trash but not listed there"));
        let row = tables::trashed(change.store, self.user, deleted_at, id)?.ok_or_else(lost)?;
        let at = PathRef { owner: None, path: self.to.clone().unwrap_or_else(|| row.path.clone()) };
        let vacant = rules::vacant_path(change.store, self.user, &at, &change.lock_tokens)?;
        change.check_held(self.user)?;
        let history = rules::history(change.store, vacant.ancestors.iter().rev().copied())?;
        let detail = "nothing can be restored into a bucket with object lock: restore it elsewhere, then copy it";
        require(history.is_none_or(|history| history.object_lock.is_none()), RejectionKind::Forbidden, detail)?;
        let below = rules::check_depth(&vacant.path, &entry)?;
        if entry.is_directory() {
            change.revoke_locks_in(self.user)?;
        }
        tables::delete_trashed(change.store, self.user, deleted_at, id, &row)?;
        change.relink(&mut entry, &vacant, below)?;
        change.bucket_moved(&entry, row.path.components().last().map_or("", String::as_str))?;
        change.stat(&entry, vacant.path, AccessLevel::Owner)
    }
}
