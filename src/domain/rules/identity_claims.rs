//! Derives a user's admin role and groups from an identity provider's claims.

use std::collections::BTreeSet;

use super::groups::{MAX_GROUPS_OF_USER, MAX_MEMBERS};
use crate::rows::User;
use crate::{Fault, GroupId, ReadStore, UserId, tables};

/// The user's new admin flag according to the claim; `None` if it does not change.
pub(crate) const fn admin_by_issuer(user: &User, says: bool) -> Option<bool> {
    match (user.admin, user.admin_by_issuer, says) {
        (false, _, true) => Some(true),
        (true, true, false) => Some(false),
        _ => None,
    }
}

/// The membership changes that follow from a provider's list of groups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeardGroups {
    pub(crate) joins: Vec<GroupId>,
    /// Groups that the provider assigned earlier and no longer claims.
    pub(crate) leaves: Vec<GroupId>,
    /// The claimed groups that the user belongs to afterwards, regardless of who added the user.
    pub(crate) holds: Vec<String>,
    /// Claimed groups that do not exist.
    pub(crate) unknown: Vec<String>,
    /// Claimed groups that cannot be joined, because the group or the user has reached the membership limit.
    pub(crate) full: Vec<String>,
}

impl HeardGroups {
    pub(crate) fn is_change(&self) -> bool {
        !self.joins.is_empty() || !self.leaves.is_empty()
    }
}

/// The user joins the claimed groups that exist, within the limits, and leaves the others that a provider assigned.
/// Memberships from an admin or a manager stay.
pub(crate) fn groups_by_issuer(store: &dyn ReadStore, user: UserId, named: &[String]) -> Result<HeardGroups, Fault> {
    let mut heard = HeardGroups::default();
    let own = tables::groups_of(store, user)?;
    let names: BTreeSet<&str> = named.iter().map(String::as_str).collect();
    for id in &own {
        let Some(group) = tables::group(store, *id)? else { continue };
        if names.contains(group.name.as_str()) {
            heard.holds.push(group.name);
        } else if group.member(user).is_some_and(|member| member.by_issuer) {
            heard.leaves.push(*id);
        }
    }
    let mut room = MAX_GROUPS_OF_USER.saturating_sub(own.len().saturating_sub(heard.leaves.len()));
    for name in names {
        match tables::group_named(store, name)? {
            Some((id, _)) if own.binary_search(&id).is_ok() => {}
            Some((id, group)) if room > 0 && group.members.len() < MAX_MEMBERS => {
                room -= 1;
                heard.joins.push(id);
                heard.holds.push(group.name);
            }
            Some(_) => heard.full.push(name.to_owned()),
            None => heard.unknown.push(name.to_owned()),
        }
    }
    Ok(heard)
}
