//! Queries for groups and their members.

use super::cursor::{CursorKind, PageCursor};
use super::{MAX_PAGE, QueryResult};
use crate::rows::{Group, User};
use crate::rule_error::{RuleError, split_rejection};
use crate::rules::{self, EntryDescriber};
use crate::{GroupId, ReadStore, UserId, WallTime, tables};

/// A group as a member or an admin sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupStat {
    pub name: String,
    pub created_at: WallTime,
    /// The number of members.
    pub members: usize,
    /// Whether the caller may change the membership.
    pub manager: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupPage {
    /// In creation order.
    pub groups: Vec<GroupStat>,
    pub next: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMemberStat {
    pub username: String,
    pub manager: bool,
    /// The membership comes from an identity provider's claim.
    pub by_issuer: bool,
}

/// The groups that a user is in: a hundred at most.
///
/// # Errors
/// When the storage fails.
pub fn groups_of(store: &dyn ReadStore, user: UserId) -> QueryResult<Vec<GroupStat>> {
    split_rejection(own_groups(store, user))
}

fn own_groups(store: &dyn ReadStore, user: UserId) -> Result<Vec<GroupStat>, RuleError> {
    let caller = rules::logged_in_account(store, user)?;
    let mut found = Vec::new();
    for id in tables::groups_of(store, user)? {
        found.extend(tables::group(store, id)?.map(|group| group_stat(&caller, group)));
    }
    Ok(found)
}

/// All groups, for an admin.
///
/// # Errors
/// When the storage fails.
pub fn groups(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> QueryResult<GroupPage> {
    split_rejection(group_page(store, user, cursor, limit.clamp(1, MAX_PAGE)))
}

fn group_page(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> Result<GroupPage, RuleError> {
    let from = GroupId(PageCursor::read(CursorKind::Groups, cursor)?.from);
    let caller = rules::admin(store, user)?;
    let mut groups = tables::groups_from(store, from, limit + 1)?;
    let more = if groups.len() > limit { groups.pop() } else { None };
    Ok(GroupPage {
        groups: groups.into_iter().map(|(_, group)| group_stat(&caller, group)).collect(),
        next: more.map(|(id, _)| PageCursor::new(CursorKind::Groups, id.0, Vec::new()).write()),
    })
}

fn group_stat(caller: &User, group: Group) -> GroupStat {
    let manager = rules::manages(caller, &group);
    GroupStat { name: group.name, created_at: group.created_at, members: group.members.len(), manager }
}

/// The members of a group, sorted by name; at most 500. Only members and admins may list them.
///
/// # Errors
/// When the storage fails.
pub fn group_members(store: &dyn ReadStore, user: UserId, name: &str) -> QueryResult<Vec<GroupMemberStat>> {
    split_rejection(members(store, user, name))
}

fn members(store: &dyn ReadStore, user: UserId, name: &str) -> Result<Vec<GroupMemberStat>, RuleError> {
    let (_, group, _) = rules::visible_group(store, user, name)?;
    let mut describer = EntryDescriber::new(store);
    let mut found = Vec::with_capacity(group.members.len());
    for member in group.members {
        let username = describer.username(member.user)?;
        found.push(GroupMemberStat { username, manager: member.manager, by_issuer: member.by_issuer });
    }
    found.sort_by(|one, other| one.username.cmp(&other.username));
    Ok(found)
}
