use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject, require};
use crate::terms::FileRef;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Ends another user's lock. Only the tree's owner or an admin may do so.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct BreakLock as "breaking of a lock" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
    }
}

impl CommandHandler for BreakLock {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let entry = if rules::logged_in_account(change.store, self.user)?.admin {
            rules::find_unchecked(change.store, self.user, &self.file)?
        } else {
            let resolved = rules::resolve(change.store, self.user, &self.file)?;
            require(
                resolved.is_owner(),
                RejectionKind::Forbidden,
                "only the owner can break a lock: ask the owner, or wait until it is released",
            )?;
            resolved.entry
        };
        if rules::has_strict_locks(change.store)? {
            change.end_void_lock(&entry)?;
        }
        if tables::locks(change.store, entry.file_id)?.is_empty() {
            return Err(reject(RejectionKind::NotFound, "this file is not locked"));
        }
        change.end_lock(&entry)?;
        Ok(Outcome::Done)
    }
}
