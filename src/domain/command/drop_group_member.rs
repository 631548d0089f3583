use super::{CommandHandler, Schema};
use crate::change::StateChange;
use crate::record::declare::record;
use crate::rule_error::{RuleError, reject};
use crate::{Outcome, RejectionKind, UserId, rules, tables};

record! {
    /// Removes a user from a group. The user loses any access that came only from the group.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct DropGroupMember as "member of a group to be dropped" {
        /// A manager of the group, an admin, or the member.
        pub user: UserId = 1,
        /// The group's name.
        pub group: String = 2,
        pub username: String = 3,
    }
}

impl CommandHandler for DropGroupMember {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = true;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut StateChange<'_>) -> Result<Outcome, RuleError> {
        let (id, mut group, caller) = rules::visible_group(change.store, self.user, &self.group)?;
        if caller.username != self.username {
            rules::managed_group(change.store, self.user, &self.group)?;
        }
        if let Some(user) = tables::user_id(change.store, &self.username)?
            && change.drop_member(id, &mut group, user)?
        {
            return Ok(Outcome::Done);
        }
        Err(reject(RejectionKind::NotFound, "the group has no member of that name: check the list of members"))
    }
}
