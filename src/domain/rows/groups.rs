//! Groups of users.

use crate::record::declare::{record, single};
use crate::{GroupId, UserId, WallTime};

record! {
    /// What can be shared with many at once. The members stand in the group's own row: they are few, change seldom, and go
    /// with it.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Group as "group" {
        /// No user is called so.
        pub name: String = 1,
        pub created_at: WallTime = 2,
        /// By the ids of the users, each once.
        pub members: Vec<GroupMember> = 3,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GroupMember as "member of a group" {
        pub user: UserId = 1,
        /// The user says who else is in the group.
        pub manager: bool = 2,
        /// The user is in it because an issuer of logins says so, and for no longer than it does.
        pub by_issuer: bool = 3,
    }
}

impl Group {
    /// Where a user stands among the members, or would.
    pub(crate) fn place_of(&self, user: UserId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&user, |member| member.user)
    }

    pub(crate) fn member(&self, user: UserId) -> Option<GroupMember> {
        self.place_of(user).ok().map(|at| self.members[at])
    }
}

single! {
    /// The groups that a user is in, by their ids.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct GroupList(pub(crate) Vec<GroupId>) as "groups of a user"
}
