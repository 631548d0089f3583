//! Rules for groups. Admins create and remove groups, and managers change their membership.

use super::limits::is_valid_name;
use super::logged_in_account;
use crate::rows::{Group, User};
use crate::rule_error::{RuleError, reject, require};
use crate::{GroupId, ReadStore, RejectionKind, UserId, tables};

/// Maximum number of groups in the cluster.
pub(crate) const MAX_GROUPS: usize = 1000;
/// Maximum members per group. One command removes a group with its members and grants: about a thousand rows.
pub(crate) const MAX_MEMBERS: usize = 500;
/// Maximum grants to one group.
pub(crate) const MAX_GROUP_GRANTS: usize = 250;
/// Maximum groups per user. A permission check looks up each of them.
pub(crate) const MAX_GROUPS_OF_USER: usize = 100;

pub(crate) fn check_group_name(name: &str) -> Result<(), RuleError> {
    require(
        is_valid_name(name),
        RejectionKind::InvalidRequest,
        "a group name must be 1 to 64 characters from a-z, 0-9, dot, dash and underscore, and start with a letter or a \
         digit",
    )
}

/// Refuses the name of an existing user or group, because the name in a share must be unambiguous.
pub(crate) fn check_name_is_free(store: &dyn ReadStore, name: &str) -> Result<(), RuleError> {
    let user = tables::user_id(store, name)?.is_some();
    require(!user, RejectionKind::AlreadyExists, "this username is taken: choose another")?;
    let group = tables::group_id(store, name)?.is_some();
    require(!group, RejectionKind::AlreadyExists, "a group already has this name: choose another")
}

/// A group that the caller may see as a member or an admin, and the caller's account.
pub(crate) fn visible_group(
    store: &dyn ReadStore,
    user: UserId,
    name: &str,
) -> Result<(GroupId, Group, User), RuleError> {
    let caller = logged_in_account(store, user)?;
    let found = tables::group_named(store, name)?;
    let known = found.filter(|(_, group)| caller.admin || group.member(user).is_some());
    let detail = "there is no group of that name, or you are not a member: check your list of groups";
    let (id, group) = known.ok_or_else(|| reject(RejectionKind::NotFound, detail))?;
    Ok((id, group, caller))
}

/// A group whose membership the caller may change.
pub(crate) fn managed_group(store: &dyn ReadStore, user: UserId, name: &str) -> Result<(GroupId, Group), RuleError> {
    let (id, group, caller) = visible_group(store, user, name)?;
    require(
        manages(&caller, &group),
        RejectionKind::Forbidden,
        "only group managers and admins can do this: ask one of them",
    )?;
    Ok((id, group))
}

pub(crate) fn manages(caller: &User, group: &Group) -> bool {
    caller.admin || group.member(caller.user_id).is_some_and(|member| member.manager)
}
