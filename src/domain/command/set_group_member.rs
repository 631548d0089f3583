use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rows::GroupMember;
use crate::rule_error::RuleError;
use crate::{Outcome, UserId, rules};

record! {
    /// Adds a user to a group, or updates whether a member manages it. The membership then no longer depends on an
    /// identity provider.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetGroupMember as "member of a group to be set" {
        /// A manager of the group, or an admin.
        pub user: UserId = 1,
        /// The group's name.
        pub group: String = 2,
        pub username: String = 3,
        pub manager: bool = 4,
    }
}

impl CommandHandler for SetGroupMember {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (id, mut group) = rules::managed_group(change.store, self.user, &self.group)?;
        let member =
            rules::user_by_name(change.store, &self.username, "there is no user of that name: check the spelling")?;
        let member = GroupMember { user: member.user_id, manager: self.manager, by_issuer: false };
        change.revoke_locks_of(member.user)?;
        change.set_member(id, &mut group, member)?;
        Ok(Outcome::Done)
    }
}
