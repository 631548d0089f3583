use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::terms::LockProof;
use crate::{Outcome, UserId, rules, tables};

record! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Unlock as "unlock" {
        pub user: UserId = 1,
        pub lock: LockProof = 2,
    }
}

impl CommandHandler for Unlock {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = true;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (file_id, lock) = rules::held_lock(change.store, self.user, &self.lock)?;
        tables::delete_lock(change.store, file_id, &lock)?;
        Ok(Outcome::Done)
    }
}
