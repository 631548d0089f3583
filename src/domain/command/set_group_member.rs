use super::{Act, Schema};
use crate::change::Change;
use crate::record::declare::record;
use crate::rows::GroupMember;
use crate::stop::Stop;
use crate::{Outcome, UserId, rules};

record! {
    /// Takes a user into a group, who has from then on what the group was given. Of who is in it already it says anew whether
    /// the user manages it, and the user stays in it whatever an issuer says.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct SetGroupMember as "member of a group to be set" {
        /// Who manages the group, or an admin.
        pub user: UserId = 1,
        /// Its name.
        pub group: String = 2,
        pub username: String = 3,
        pub manager: bool = 4,
    }
}

impl Act for SetGroupMember {
    const SINCE: Schema = Schema::FIRST;
    const REPEATABLE: bool = false;
    const WHILE_RESTORING: bool = false;
    const WHILE_FULL: bool = false;
    const BY_KEY: bool = false;

    fn act(&self, change: &mut Change<'_>) -> Result<Outcome, Stop> {
        let (id, mut group) = rules::managed_group(change.store, self.user, &self.group)?;
        let member =
            rules::user_called(change.store, &self.username, "there is no user of that name: check the spelling")?;
        let member = GroupMember { user: member.user_id, manager: self.manager, by_issuer: false };
        change.revoke_locks_of(member.user)?;
        change.set_member(id, &mut group, member)?;
        Ok(Outcome::Done)
    }
}
