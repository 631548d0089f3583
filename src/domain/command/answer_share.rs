use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Grant;
use crate::rule_error::{RuleError, reject};
use crate::{FileId, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Accepts or declines a pending share.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AnswerShare as "answer to a share" {
        pub user: UserId = 1,
        /// The shared entry. The user may not see its path yet.
        pub file_id: FileId = 2,
        pub accept: bool = 3,
    }
}

impl CommandHandler for AnswerShare {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::logged_in_account(change.store, self.user)?;
        let waiting = tables::any_grant(change.store, self.user, self.file_id)?.filter(|grant| grant.waits);
        let nothing = || {
            let detail = "no pending share has this id: check the list of pending shares";
            reject(RejectionKind::NotFound, detail)
        };
        let grant = waiting.ok_or_else(nothing)?;
        if self.accept {
            change.revoke_locks_of(self.user)?;
            tables::put_grant(change.store, &Grant { waits: false, ..grant })?;
        } else {
            tables::delete_grant(change.store, self.user, self.file_id)?;
        }
        Ok(Outcome::Done)
    }
}
