//! Groups of users.

use crate::record::declare::{record, single};
use crate::{GroupId, UserId, WallTime};

record! {
    /// A set of users with whom entries can be shared. The members are stored inline, because they are few, rarely
    /// change, and are removed with the group.
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub struct Group as "group" {
        /// Unique among groups and users.
        pub name: String = 1,
        pub created_at: WallTime = 2,
        /// Sorted by user id, without duplicates.
        pub members: Vec<GroupMember> = 3,
    }
}

record! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct GroupMember as "member of a group" {
        pub user: UserId = 1,
        /// The user may change the group's membership.
        pub manager: bool = 2,
        /// The membership comes from an identity provider's claim, and ends with it.
        pub by_issuer: bool = 3,
    }
}

impl Group {
    /// The user's index in `members`, or the insertion point.
    pub(crate) fn position_of(&self, user: UserId) -> Result<usize, usize> {
        self.members.binary_search_by_key(&user, |member| member.user)
    }

    pub(crate) fn member(&self, user: UserId) -> Option<GroupMember> {
        self.position_of(user).ok().map(|at| self.members[at])
    }
}

single! {
    /// The groups that a user is in, by their ids.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct GroupList(pub(crate) Vec<GroupId>) as "groups of a user"
}
