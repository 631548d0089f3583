use super::{CommandHandler, Schema};
use crate::change::{DeleteOptions, StateChange};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, WallTime, rules, tables};

record! {
    /// Deletes the S3 folder object `name/` and nothing below it. An empty directory is removed. Any other loses its
    /// metadata and becomes implicit, so that it is removed with its last entry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DeleteFolder as "deletion of a folder object" {
        pub user: UserId = 1,
        pub directory: FileRef = 2,
        /// A precondition: the folder object exists and has this modification time.
        pub modified_at: Option<WallTime> = 3,
        pub bypass_governance: bool = 85 since Schema::THIRD,
    }
}

impl CommandHandler for DeleteFolder {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let mut resolved = rules::resolve(change.store, self.user, &self.directory)?;
        let mut entry = resolved.entry.clone();
        require(entry.is_directory(), RejectionKind::NotFound, "there is no folder object at this path")?;
        let is_bucket = tables::bucket(change.store, entry.file_id)?.is_some();
        require(!is_bucket, RejectionKind::InvalidRequest, "this is a bucket, not a folder object")?;
        let unchanged = self.modified_at.is_none_or(|at| entry.is_folder_object() && entry.modified_at == at);
        require(unchanged, RejectionKind::VersionConflict, "the folder object has been replaced or deleted")?;
        if rules::check_destroy_folder(&entry, change.clocks(), false).is_err() {
            rules::check_destroy_folder(&entry, change.clocks(), self.bypass_governance)?;
            rules::check_may_purge(change.store, resolved.is_own)?;
            // `delete` has no option to bypass governance mode, so remove the retain-until date from the entry that it
            // is given.
            if let Some(attributes) = resolved.entry.folder.as_mut().and_then(|folder| folder.attributes.as_mut()) {
                attributes.retain_until = None;
            }
        }
        let options =
            DeleteOptions { recursive: false, permanently: false, precondition: None, lock: None, break_locks: false };
        match change.delete(self.user, resolved.clone(), &options) {
            // `delete` reports this after it has checked the permissions, and before it changes anything.
            Err(RuleError::Rejected(rejection)) if rejection.kind == RejectionKind::NotEmpty => {}
            deleted => {
                let detail =
                    "this directory is shared with more than 100 users or groups: remove some of the shares first";
                return require(deleted?, RejectionKind::InvalidRequest, detail).map(|()| Outcome::Done);
            }
        }
        rules::check_not_in_handover(change.store, &resolved)?;
        rules::check_lock(change.store, self.user, &resolved, change.tokens(None))?;
        change.end_void_lock(&entry)?;
        entry.stays = rules::has_settings(change.store, &entry)?;
        (entry.implicit, entry.folder) = (true, None);
        tables::put_entry(change.store, &entry)?;
        Ok(Outcome::Done)
    }
}
