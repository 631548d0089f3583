//! Checks groups and their members.

use super::InvariantReport;
use crate::record::Record;
use crate::rows::{Group, GroupList, NumberRow};
use crate::tables::{self, IdCounter, keys};
use crate::{Fault, GroupId, Table, UserId};

pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    let next = IdCounter::User.peek(report.store)?;
    report.each(Table::Groups, |report, store, key, value| {
        let (id, group) = (GroupId(keys::read_u64(key, Table::Groups)?), Group::from_bytes(value)?);
        let own = (1..next).contains(&id.0) && tables::user(store, id.grantee())?.is_none();
        report.expect("groups_have_ids_of_their_own", own, || format!("group {id}, next {next}"));
        let named = tables::group_id(store, &group.name)? == Some(id);
        report.expect("groups_have_their_names", named, || format!("group {id}"));
        let is_unique = tables::user_id(store, &group.name)?.is_none();
        report.expect("no_group_is_called_as_a_user", is_unique, || format!("group {id}"));
        let sorted = group.members.is_sorted_by(|one, next| one.user < next.user);
        report.expect("members_are_listed_once", sorted, || format!("group {id}"));
        for member in &group.members {
            let is_user = tables::user(store, member.user)?.is_some() && tables::removal(store, member.user)?.is_none();
            report.expect("members_of_groups_are_users", is_user, || format!("user {} in group {id}", member.user));
            let has_identity =
                !member.by_issuer || tables::user(store, member.user)?.is_some_and(|user| user.identity.is_some());
            report.expect("issuers_give_groups_to_their_own", has_identity, || {
                format!("user {} in group {id}", member.user)
            });
            let known = tables::groups_of(store, member.user)?.binary_search(&id).is_ok();
            report.expect("members_know_their_groups", known, || format!("user {} in group {id}", member.user));
        }
        Ok(())
    })?;
    report.each(Table::GroupNames, |report, store, key, value| {
        let id = GroupId(NumberRow::from_bytes(value)?.0);
        let holds = tables::group(store, id)?.is_some_and(|group| group.name.as_bytes() == key);
        report.expect("names_of_groups_lead_to_them", holds, || format!("a name refers to group {id}"));
        Ok(())
    })?;
    report.each(Table::GroupsOf, |report, store, key, value| {
        let user = UserId(keys::read_u64(key, Table::GroupsOf)?);
        for id in GroupList::from_bytes(value)?.0 {
            let holds = tables::group(store, id)?.is_some_and(|group| group.member(user).is_some());
            report.expect("groups_of_users_have_them", holds, || format!("user {user} in group {id}"));
        }
        Ok(())
    })
}
