use super::{CommandHandler, Schema};
use crate::change::DeleteOptions;
use crate::change::StateChange;
use crate::posix::{ChildRef, UnixNanos};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// `unlink` or `rmdir`. Retention and versioning apply as to any deletion. The outcome has the deleted entry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Unlink as "unlink" {
        pub user: UserId = 1,
        pub at: ChildRef = 2,
        pub directory: bool = 3,
        /// The parent's new modification time; by default the time of the commit.
        pub time: Option<UnixNanos> = 4,
    }
}

impl CommandHandler for Unlink {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (parent, at) = rules::child_path(change.store, self.user, &self.at)?;
        let resolved = rules::resolve(change.store, self.user, &FileRef::Path(at))?;
        let detail = if self.directory { "this is a file, not a directory" } else { "this is a directory, not a file" };
        require(resolved.entry.is_directory() == self.directory, RejectionKind::InvalidRequest, detail)?;
        let inode = Box::new(resolved.entry.inode(change.store, resolved.access)?);
        let directory = change.touch_directory(self.at.parent, self.time)?;
        let options =
            DeleteOptions { recursive: false, permanently: false, precondition: None, lock: None, break_locks: false };
        let detail = "this entry has too many shares to be deleted in one step: use `ringmaster rm`";
        require(change.delete(self.user, resolved, &options)?, RejectionKind::TooManyRequests, detail)?;
        Ok(Outcome::Inode { inode, parents: vec![directory.inode(change.store, parent.access)?] })
    }
}
