//! What an issuer of logins says of a user, and what follows from it here.

use std::collections::BTreeSet;

use super::groups::{MAX_GROUPS_OF_USER, MAX_MEMBERS};
use crate::rows::User;
use crate::{Fault, GroupId, ReadStore, UserId, tables};

/// Whether a user becomes an admin by what the issuer says, or is one no longer; nothing where all stays as it is.
pub(crate) const fn admin_by_issuer(user: &User, says: bool) -> Option<bool> {
    match (user.admin, user.admin_by_issuer, says) {
        (false, _, true) => Some(true),
        (true, true, false) => Some(false),
        _ => None,
    }
}

/// What an issuer's list of groups changes for a user.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HeardGroups {
    pub(crate) joins: Vec<GroupId>,
    /// The issuer gave them, and says no more that the user is in them.
    pub(crate) leaves: Vec<GroupId>,
    /// Those of the named ones that the user is in from then on, whoever gave them.
    pub(crate) holds: Vec<String>,
    /// There is no group of that name.
    pub(crate) unknown: Vec<String>,
    /// The group has as many members as one may, or the user is in as many groups.
    pub(crate) full: Vec<String>,
}

impl HeardGroups {
    pub(crate) fn is_change(&self) -> bool {
        !self.joins.is_empty() || !self.leaves.is_empty()
    }
}

/// A user is in the groups that the issuer names, as far as they are here and have room, and in no others that an issuer has
/// given. What an admin or a manager has given stays.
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
