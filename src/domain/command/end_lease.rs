use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules, tables};

record! {
    /// Ends the lease under which a mount holds its advisory locks, and releases those locks.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct EndLease as "end of a lease" {
        pub user: UserId = 1,
        pub lease: u64 = 2,
    }
}

impl CommandHandler for EndLease {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::own_lease(change.store, self.user, self.lease)?;
        tables::delete_lease(change.store, self.user, self.lease, change.now)?;
        Ok(Outcome::Done)
    }
}
