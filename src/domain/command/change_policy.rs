use super::set_policy::replace_policy;
use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, PolicyUpdate, UserId, rules};

record! {
    /// Changes some values of the policy and leaves the rest as they are, so concurrent changes of different values all
    /// take effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ChangePolicy as "change of the policy" {
        pub admin: UserId = 1,
        pub values: PolicyUpdate = 2,
    }
}

impl CommandHandler for ChangePolicy {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.admin)?;
        let policy = self.values.applied_to(&change.policy);
        replace_policy(change, &policy)
    }
}
