use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::response::Access;
use crate::stop::{Stop, astray, reject, require};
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

impl Act for RestoreTrashed {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let id = self.file_id;
        let gone = || reject(RejectionKind::NotFound, "your trash has no item with this id: list the trash again");
        let deleted_at = tables::binned_at(change.store, self.user, id)?.ok_or_else(gone)?;
        let mut entry = tables::known_entry(change.store, id)?;
        let lost = || astray(format!("entry {id} is in the trash but not listed there"));
        let row = tables::trashed(change.store, self.user, deleted_at, id)?.ok_or_else(lost)?;
        let at = PathRef { owner: None, path: self.to.clone().unwrap_or_else(|| row.path.clone()) };
        let spot = rules::spot(change.store, self.user, &at, &change.shown)?;
        change.check_held(self.user)?;
        let history = rules::history(change.store, spot.above.iter().rev().copied())?;
        let detail = "nothing can be restored into a bucket with object lock: restore it elsewhere, then copy it";
        require(history.is_none_or(|history| history.object_lock.is_none()), RejectionKind::Forbidden, detail)?;
        let below = rules::check_depth(&spot.path, &entry)?;
        if entry.is_directory() {
            change.revoke_locks_in(self.user)?;
        }
        tables::delete_trashed(change.store, self.user, deleted_at, id, &row)?;
        change.relink(&mut entry, &spot, below)?;
        change.bucket_moved(&entry, row.path.components().last().map_or("", String::as_str))?;
        change.stat(&entry, spot.path, Access::Owner)
    }
}
