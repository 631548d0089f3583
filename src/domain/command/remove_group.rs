use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules};

record! {
    /// Removes a group. Its members lose any access that came only from the group. No files are deleted.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct RemoveGroup as "removal of a group" {
        /// An admin.
        pub user: UserId = 1,
        pub name: String = 2,
    }
}

impl CommandHandler for RemoveGroup {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        let (id, group, _) = rules::visible_group(change.store, self.user, &self.name)?;
        change.remove_group(id, &group)?;
        Ok(Outcome::Done)
    }
}
