//! Derives a user's admin role and groups from an identity provider's claims.

use std::collections::BTreeSet;

use super::groups::{MAX_GROUPS_OF_USER, MAX_MEMBERS};
use crate::rows::User;
use crate::{Fault, GroupId, ReadStore, UserId, tables};

/// The user's new admin flag according to the claim; `None` if it does not change.
pub(crate) const fn admin_change_from_claims(user: &User, claims_admin: bool) -> Option<bool> {
    match (user.admin, user.admin_by_issuer, claims_admin) {
        (false, _, true) => Some(true),
        (true, true, false) => Some(false),
        _ => None,
    }
}

/// The membership changes that follow from a provider's list of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupClaimChanges {
    pub(crate) joins: Vec<GroupId>,
    /// Groups that the provider assigned earlier and no longer claims.
    pub(crate) leaves: Vec<GroupId>,
    /// The claimed groups that the user belongs to afterwards, regardless of who added the user.
    pub(crate) member_of: Vec<String>,
    /// Claimed groups that do not exist.
    pub(crate) unknown: Vec<String>,
    /// Claimed groups that cannot be joined, because the group or the user has reached the membership limit.
    pub(crate) full: Vec<String>,
}

impl GroupClaimChanges {
    pub(crate) fn is_change(&self) -> bool {
        !self.joins.is_empty() || !self.leaves.is_empty()
    }
}

/// The user joins the claimed groups that exist, within the limits, and leaves the others that a provider assigned.
/// Memberships from an admin or a manager stay.
pub(crate) fn group_changes_from_claims(
    store: &dyn ReadStore,
    user: UserId,
    claimed: &[String],
) -> Result<GroupClaimChanges, Fault> {
    let mut changes = GroupClaimChanges::default();
    let own = tables::groups_of(store, user)?;
    let names: BTreeSet<&str> = claimed.iter().map(String::as_str).collect();
    for id in &own {
        let Some(group) = tables::group(store, *id)? else { continue };
        if names.contains(group.name.as_str()) {
            changes.member_of.push(group.name);
        } else if group.member(user).is_some_and(|member| member.by_issuer) {
            changes.leaves.push(*id);
        }
    }
    let mut free_slots = MAX_GROUPS_OF_USER.saturating_sub(own.len().saturating_sub(changes.leaves.len()));
    for name in names {
        match tables::group_named(store, name)? {
            Some((id, _)) if own.binary_search(&id).is_ok() => {}
            Some((id, group)) if free_slots > 0 && group.members.len() < MAX_MEMBERS => {
                free_slots -= 1;
                changes.joins.push(id);
                changes.member_of.push(group.name);
            }
            Some(_) => changes.full.push(name.to_owned()),
            None => changes.unknown.push(name.to_owned()),
        }
    }
    Ok(changes)
}
