use super::set_policy::replace_policy;
use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::stop::Stop;
use crate::{Outcome, PolicyAsked, UserId, rules};

record! {
    /// Changes some values of the policy and leaves the rest as they are, so concurrent changes of different values all
    /// take effect.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct ChangePolicy as "change of the policy" {
        pub admin: UserId = 1,
        pub values: PolicyAsked = 2,
    }
}

impl Act for ChangePolicy {
    const SINCE: Schema = Schema::SECOND;
    const REPEATABLE: bool = true;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        rules::admin(change.store, self.admin)?;
        let policy = self.values.applied_to(&change.policy);
        replace_policy(change, &policy)
    }
}
