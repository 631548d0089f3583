use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::{AccessKey, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Revokes an access key, effective from this log entry.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RevokeKey as "revoking of an access key" {
        pub user: UserId = 1,
        pub access_key: AccessKey = 2,
    }
}

impl CommandHandler for RevokeKey {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        let own = tables::access_key(change.store, self.access_key)?.filter(|row| row.user == self.user);
        let gone = || {
            let detail = "you have no such access key: it may have been revoked or have expired";
            reject(RejectionKind::NotFound, detail)
        };
        tables::delete_access_key(change.store, self.access_key, &own.ok_or_else(gone)?)?;
        Ok(Outcome::Done)
    }
}
