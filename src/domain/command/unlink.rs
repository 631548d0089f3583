use super::{Act, Schema};
use crate::change::Change;
use crate::change::Deletion;
use crate::posix::{ChildRef, Nanos};
use crate::record::declare::record;
use crate::stop::{Stop, require};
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
        pub time: Option<Nanos> = 4,
    }
}

impl Act for Unlink {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (parent, at) = rules::child_path(change.store, self.user, &self.at)?;
        let reached = rules::reach(change.store, self.user, &FileRef::Path(at))?;
        let detail = if self.directory { "this is a file, not a directory" } else { "this is a directory, not a file" };
        require(reached.entry.is_directory() == self.directory, RejectionKind::InvalidRequest, detail)?;
        let inode = Box::new(reached.entry.inode(change.store, reached.access)?);
        let directory = change.touch_directory(self.at.parent, self.time)?;
        let how = Deletion { recursive: false, permanently: false, precondition: None, lock: None, break_locks: false };
        let detail = "this entry has too many shares to be deleted in one step: use `ringmaster rm`";
        require(change.delete(self.user, reached, &how)?, RejectionKind::TooManyRequests, detail)?;
        Ok(Outcome::Inode { inode, parents: vec![directory.inode(change.store, parent.access)?] })
    }
}
