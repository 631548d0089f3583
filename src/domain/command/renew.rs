use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Lock;
use crate::rule_error::RuleError;
use crate::rules;
use crate::terms::LockProof;
use crate::{Outcome, UserId, tables};

record! {
    /// Renews a lock. The holder must still have write permission.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Renew as "renewal" {
        pub user: UserId = 1,
        pub lock: LockProof = 2,
        /// 1,000 to 3,600,000, from now.
        pub ttl_ms: u64 = 3,
    }
}

impl CommandHandler for Renew {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    // A renewal only replaces the lock's rows, so it needs no space.
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::check_lock_ttl(self.ttl_ms)?;
        let (file_id, lock) = rules::held_lock(change.store, self.user, &self.lock)?;
        rules::check_may_lock(&rules::resolve_id(change.store, self.user, file_id)?)?;
        tables::delete_lock(change.store, file_id, &lock)?;
        let lock = Lock {
            ttl_ms: self.ttl_ms,
            expires_at: change.now.plus_ms(self.ttl_ms),
            wall_expires_at: change.wall_in(self.ttl_ms),
            ..lock
        };
        tables::put_lock(change.store, file_id, &lock)?;
        Ok(Outcome::Locked { file_id, fence: lock.fence, expires_at: lock.wall_expires_at })
    }
}
