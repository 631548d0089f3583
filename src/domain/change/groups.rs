//! Group membership, which is stored both per group and per user.

use super::StateChange;
use crate::rows::{Group, GroupMember};
use crate::rule_error::{RuleError, require};
use crate::rules::GroupClaimChanges;
use crate::{Fault, FileId, GroupId, RejectionKind, UserId, rules, tables};

impl StateChange<'_> {
    /// Adds a user to a group, or changes whether the user manages it. Call `revoke_locks_of` first.
    pub(crate) fn set_member(&mut self, id: GroupId, group: &mut Group, member: GroupMember) -> Result<(), RuleError> {
        match group.position_of(member.user) {
            Ok(at) => group.members[at] = member,
            Err(at) => {
                require(
                    group.members.len() < rules::MAX_MEMBERS,
                    RejectionKind::TooManyRequests,
                    "the group already has the maximum of 500 members: create a second group, and share with both",
                )?;
                self.add_user_group(id, member.user)?;
                group.members.insert(at, member);
            }
        }
        Ok(tables::put_group(self.store, id, group)?)
    }

    /// Writes the user's side of a membership.
    pub(crate) fn add_user_group(&mut self, id: GroupId, user: UserId) -> Result<(), RuleError> {
        let mut groups = tables::groups_of(self.store, user)?;
        let Err(at) = groups.binary_search(&id) else { return Ok(()) };
        require(
            groups.len() < rules::MAX_GROUPS_OF_USER,
            RejectionKind::TooManyRequests,
            "the user is already in the maximum of 100 groups: remove the user from a group first",
        )?;
        groups.insert(at, id);
        Ok(tables::put_groups_of(self.store, user, groups)?)
    }

    /// Removes a user from a group. Returns whether the user was a member.
    pub(crate) fn drop_member(&mut self, id: GroupId, group: &mut Group, user: UserId) -> Result<bool, Fault> {
        let Ok(at) = group.position_of(user) else { return Ok(false) };
        group.members.remove(at);
        tables::put_group(self.store, id, group)?;
        self.remove_user_group(id, user)?;
        Ok(true)
    }

    pub(crate) fn leave_groups(&mut self, user: UserId) -> Result<(), Fault> {
        for id in tables::groups_of(self.store, user)? {
            if let Some(mut group) = tables::group(self.store, id)? {
                self.drop_member(id, &mut group, user)?;
            }
        }
        Ok(())
    }

    /// Adds and removes memberships so that those granted by the identity provider match its current claims.
    pub(crate) fn sync_provider_groups(&mut self, user: UserId, changes: &GroupClaimChanges) -> Result<(), RuleError> {
        // Delete the locks for which the user has already lost write permission, so that joining a group does not make
        // them valid again. Do this before leaving any group, so that a lock survives a switch between two groups with
        // the same permission.
        if !changes.joins.is_empty() {
            self.revoke_locks_of(user)?;
        }
        for id in &changes.leaves {
            if let Some(mut group) = tables::group(self.store, *id)? {
                self.drop_member(*id, &mut group, user)?;
            }
        }
        for id in &changes.joins {
            if let Some(mut group) = tables::group(self.store, *id)? {
                self.set_member(*id, &mut group, GroupMember { user, manager: false, by_issuer: true })?;
            }
        }
        Ok(())
    }

    /// Removes a group with its grants and memberships.
    pub(crate) fn remove_group(&mut self, id: GroupId, group: &Group) -> Result<(), RuleError> {
        let grants = tables::grants_of(self.store, id.grantee(), FileId(0), rules::MAX_GROUP_GRANTS + 1)?;
        // Only a restored backup can exceed the limit.
        require(
            grants.len() <= rules::MAX_GROUP_GRANTS,
            RejectionKind::TooManyRequests,
            "more than 250 files or directories are shared with this group: remove some shares first",
        )?;
        for grant in grants {
            tables::delete_grant(self.store, grant.user, grant.file_id)?;
        }
        for member in &group.members {
            self.remove_user_group(id, member.user)?;
        }
        Ok(tables::delete_group(self.store, id, group)?)
    }

    fn remove_user_group(&mut self, id: GroupId, user: UserId) -> Result<(), Fault> {
        let mut groups = tables::groups_of(self.store, user)?;
        groups.retain(|other| *other != id);
        tables::note_access_loss(self.store, user)?;
        tables::put_groups_of(self.store, user, groups)
    }
}
