use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Usage;
use crate::rule_error::{RuleError, reject, require};
use crate::{Outcome, RejectionKind, UserId, tables};

record! {
    /// Sets a user's quota. A quota below the current usage deletes nothing, but rejects further growth.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetQuota as "quota" {
        /// The user whose quota is set.
        pub user: UserId = 1,
        /// 0 means unlimited; `None` uses the policy's default.
        pub max_bytes: Option<u64> = 2,
        pub max_files: Option<u64> = 3,
    }
}

impl CommandHandler for SetQuota {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let known = tables::user(change.store, self.user)?;
        known.ok_or_else(|| reject(RejectionKind::NotFound, "there is no such account: check the username"))?;
        let removed = tables::removal(change.store, self.user)?.is_some();
        require(
            !removed,
            RejectionKind::NotFound,
            "this account is being removed: wait until the removal has finished",
        )?;
        let usage = tables::usage(change.store, self.user)?;
        let usage = Usage { max_bytes: self.max_bytes, max_files: self.max_files, ..usage };
        tables::put_usage(change.store, self.user, &usage)?;
        Ok(Outcome::Done)
    }
}
