use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::{Stop, reject, require};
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

impl Act for BreakLock {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let entry = if rules::account(change.store, self.user)?.admin {
            rules::find(change.store, self.user, &self.file)?
        } else {
            let reached = rules::reach(change.store, self.user, &self.file)?;
            require(
                reached.is_owner(),
                RejectionKind::Forbidden,
                "only the owner can break a lock: ask the owner, or wait until it is released",
            )?;
            reached.entry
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
