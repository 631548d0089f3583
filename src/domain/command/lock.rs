use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::terms::{FileRef, NewLock};
use crate::{Outcome, UserId, rules};

record! {
    /// Acquires a time-limited write lock on a file or directory, with a new fencing token.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Lock as "lock command" {
        pub user: UserId = 1,
        pub file: FileRef = 2,
        pub lock: NewLock = 3,
    }
}

impl CommandHandler for Lock {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_new_lock(&self.lock)?;
        let mut resolved = rules::resolve(change.store, self.user, &self.file)?;
        rules::check_may_lock(&resolved)?;
        let above = resolved.ancestors.iter().copied();
        let lock = change.take_lock(self.user, &mut resolved.entry, above, &self.lock)?;
        Ok(Outcome::Locked { file_id: resolved.entry.file_id, fence: lock.fence, expires_at: lock.wall_expires_at })
    }
}
