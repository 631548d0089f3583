//! Groups, which let an entry be shared with several users at once.

use axum::Json as Body;
use axum::http::StatusCode;
use serde::Deserialize;

use super::request::{Json, KeyedCaller, Query, paging};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::{GroupMemberStat, GroupStat};
use ringmaster_protocol::groups::{
    GroupInfo, GroupMemberInfo, GroupMemberList, GroupMembersQuery, GroupNameRequest, GroupsResponse,
    RemoveGroupMemberRequest, SetGroupMemberRequest,
};

#[derive(Deserialize)]
pub(crate) struct GroupsQuery {
    cursor: Option<String>,
    limit: Option<usize>,
}

/// Lists the caller's groups.
pub(crate) async fn own(caller: Caller) -> HttpResult<Body<GroupsResponse>> {
    Ok(Body(GroupsResponse { groups: caller.groups().await?.into_iter().map(group_info).collect(), next_cursor: None }))
}

pub(crate) async fn all(caller: Caller, Query(params): Query<GroupsQuery>) -> HttpResult<Body<GroupsResponse>> {
    let page = caller.all_groups(paging(params.cursor, params.limit)?).await?;
    Ok(Body(GroupsResponse { groups: page.groups.into_iter().map(group_info).collect(), next_cursor: page.next }))
}

pub(crate) async fn add(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<GroupNameRequest>,
) -> HttpResult<StatusCode> {
    caller.add_group(body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<GroupNameRequest>,
) -> HttpResult<StatusCode> {
    caller.remove_group(body.name).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn members(
    caller: Caller,
    Query(params): Query<GroupMembersQuery>,
) -> HttpResult<Body<GroupMemberList>> {
    let found = caller.group_members(params.group).await?.into_iter();
    let to_json = |GroupMemberStat { username, manager, by_issuer }| GroupMemberInfo { username, manager, by_issuer };
    let members = found.map(to_json).collect();
    Ok(Body(GroupMemberList { members }))
}

pub(crate) async fn set_member(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<SetGroupMemberRequest>,
) -> HttpResult<StatusCode> {
    caller.set_group_member(body.group, body.username, body.manager).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn remove_member(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RemoveGroupMemberRequest>,
) -> HttpResult<StatusCode> {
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
