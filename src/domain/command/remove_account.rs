use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, require};
use crate::tables::MAX_REMOVALS;
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Starts removing an account, which is disabled at once. Its files move to a directory named after it in the
    /// heir's tree or, without an heir, to the admin's trash. `HandOver` completes the removal.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RemoveAccount as "removal of an account" {
        /// An admin.
        pub user: UserId = 1,
        pub username: String = 2,
        /// The name of the user who receives the files.
        pub heir: Option<String> = 3,
    }
}

impl CommandHandler for RemoveAccount {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let admin = rules::admin(change.store, self.user)?;
        let user = rules::account_by_name(change.store, &self.username)?;
        let own = "you cannot remove your own account: ask another admin";
        require(user.user_id != self.user, RejectionKind::Forbidden, own)?;
        let heir = match &self.heir {
            Some(name) => rules::account_by_name(change.store, name)?,
            None => admin,
        };
        let other = "an account cannot inherit its own files: choose another user, or none";
        require(heir.user_id != user.user_id, RejectionKind::InvalidRequest, other)?;
        let buckets = tables::buckets(change.store)?;
        let locked = buckets.iter().any(|(_, bucket)| bucket.owner == user.user_id && bucket.object_lock.is_some());
        let detail =
            "this account owns a bucket with object lock: disable the account, or empty and delete that bucket first";
        require(!locked, RejectionKind::Forbidden, detail)?;
        let removals = tables::removals(change.store)?;
        let busy = removals.len() >= MAX_REMOVALS || removals.iter().any(|(_, other)| other.heir == user.user_id);
        let wait = "16 accounts are already being removed, or this account is receiving the files of a removed account: try \
             again in a few minutes";
        require(!busy, RejectionKind::TooManyRequests, wait)?;
        let backup = tables::count_holds(change.store, 1)? > 0;
        require(!backup, RejectionKind::TooManyRequests, "a backup is in progress: try again when it has finished")?;
        change.begin_removal(user, &heir, self.heir.is_none().then_some(self.user))?;
        Ok(Outcome::Done)
    }
}
