use super::{CommandHandler, Schema};
use crate::change::{DeleteOptions, StateChange};
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::terms::{FileRef, LockProof, Precondition};
use crate::{Outcome, RejectionKind, UserId, rules};

record! {
    /// Deletes an entry. In a versioned bucket it adds delete markers in bounded steps: propose it again while the
    /// outcome is `Progress`.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Delete as "delete" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        /// Also deletes a directory's contents.
        pub recursive: bool = 3,
        pub precondition: Option<Precondition> = 4,
        pub lock: Option<LockProof> = 5,
        /// Bypasses the trash.
        pub permanently: bool = 6,
        /// Overrides other users' locks. Only the tree's owner may do so.
        pub break_locks: bool = 7,
    }
}

impl CommandHandler for Delete {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let resolved = rules::resolve(change.store, self.user, &self.file)?;
        let detail = "an access key cannot delete permanently: move it to the trash instead, or log in as the user";
        require(!self.permanently || change.store.scope().is_none(), RejectionKind::Forbidden, detail)?;
        let options = DeleteOptions {
            recursive: self.recursive,
            permanently: self.permanently,
            precondition: self.precondition.as_ref(),
            lock: self.lock.as_ref(),
            break_locks: self.break_locks,
        };
        let complete = change.delete(self.user, resolved, &options)?;
        Ok(if complete { Outcome::Done } else { Outcome::Progress { rows: 1, more: true } })
    }
}
