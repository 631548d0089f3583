use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::Group;
use crate::rule_error::{RuleError, require};
use crate::tables::IdCounter;
use crate::{GroupId, Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// A new group without members.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct AddGroup as "group to be added" {
        /// An admin.
        pub user: UserId = 1,
        /// Follows the rules for usernames, and must not equal a username.
        pub name: String = 2,
    }
}

impl CommandHandler for AddGroup {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        rules::admin(change.store, self.user)?;
        rules::check_group_name(&self.name)?;
        rules::check_name_is_free(change.store, &self.name)?;
        require(
            tables::number_of_groups(change.store, rules::MAX_GROUPS)? < rules::MAX_GROUPS,
            RejectionKind::TooManyRequests,
            "the cluster already has the maximum of 1,000 groups: remove some",
        )?;
        let id = GroupId(IdCounter::User.take(change.store)?);
        let group = Group { name: self.name.clone(), created_at: change.wall, members: Vec::new() };
        tables::put_group(change.store, id, &group)?;
        Ok(Outcome::Done)
    }
}
