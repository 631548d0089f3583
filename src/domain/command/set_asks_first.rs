use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::User;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Sets whether the user must accept shares from owners with whom the user has no group in common. Pending shares
    /// stay pending.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetAsksFirst as "wish to be asked first" {
        pub user: UserId = 1,
        pub asks_first: bool = 2,
    }
}

impl CommandHandler for SetAsksFirst {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let user = rules::logged_in_account(change.store, self.user)?;
        tables::put_user(change.store, &User { asks_first: self.asks_first, ..user })?;
        Ok(Outcome::Done)
    }
}
