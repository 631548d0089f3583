//! Groups, which let an entry be shared with several users at once.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::request::{Json, Keyed, Query, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::{GroupStat, MemberStat};
use ringmaster_protocol::groups::{
    GroupInfo, GroupMember, GroupMembers, GroupName, Groups, MembersQuery, RemoveGroupMember, SetGroupMember,
};

#[derive(Deserialize)]
pub(crate) struct GroupsQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the caller's groups.
pub(crate) async fn own(caller: Caller) -> HttpResult<Body<Groups>> {
    Ok(Body(Groups { groups: caller.groups().await?.into_iter().map(group_info).collect(), next_cursor: None }))
}

pub(crate) async fn all(caller: Caller, Query(asked): Query<GroupsQuery>) -> HttpResult<Body<Groups>> {
    let page = caller.all_groups(paging(asked.cursor, asked.limit)?).await?;
    Ok(Body(Groups { groups: page.groups.into_iter().map(group_info).collect(), next_cursor: page.next }))
}

pub(crate) async fn add(Keyed(caller): Keyed, Json(body): Json<GroupName>) -> HttpResult<StatusCode> {
    caller.add_group(body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove(Keyed(caller): Keyed, Json(body): Json<GroupName>) -> HttpResult<StatusCode> {
    caller.remove_group(body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn members(caller: Caller, Query(asked): Query<MembersQuery>) -> HttpResult<Body<GroupMembers>> {
    let found = caller.group_members(asked.group).await?.into_iter();
    let shown = |MemberStat { username, manager, by_issuer }| GroupMember { username, manager, by_issuer };
    let members = found.map(shown).collect();
    Ok(Body(GroupMembers { members }))
}

pub(crate) async fn set_member(Keyed(caller): Keyed, Json(body): Json<SetGroupMember>) -> HttpResult<StatusCode> {
    caller.set_group_member(body.group, body.username, body.manager).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove_member(Keyed(caller): Keyed, Json(body): Json<RemoveGroupMember>) -> HttpResult<StatusCode> {
    caller.drop_group_member(body.group, body.username).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn group_info(group: GroupStat) -> GroupInfo {
    GroupInfo {
        name: group.name,
        created_at: view::time(group.created_at),
        members: group.members as u64,
        manager: group.manager,
    }
}
