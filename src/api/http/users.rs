//! Administration of user accounts.

use axum::Json as Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::request::{Json, KeyedCaller, Query, paging};
use super::usage::usage_json;
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::accounts::IssuedOneTimeCode;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::UserStat;
use ringmaster_protocol::accounts::{
    AddUserRequest, OneTimeCodeResponse, RemoveUserRequest, ResetUserRequest, SetUserRequest,
};
use ringmaster_protocol::versions::{SetQuotaRequest, UserInfo, UserList};

#[derive(Deserialize)]
pub(crate) struct UsersQuery {
    username: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn list(caller: Caller, Query(request): Query<UsersQuery>) -> HttpResult<Body<UserList>> {
    let page = paging(request.cursor, request.limit)?;
    if let Some(username) = request.username {
        let user = caller.user_named(username).await?;
        return Ok(Body(UserList { users: vec![user_info(user)], next_cursor: None }));
    }
    let page = caller.users(page).await?;
    Ok(Body(UserList { users: page.users.into_iter().map(user_info).collect(), next_cursor: page.next }))
}

pub(crate) async fn add(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<AddUserRequest>,
) -> HttpResult<(StatusCode, Body<OneTimeCodeResponse>)> {
    Ok((StatusCode::CREATED, with_code(caller.add_user(body.username).await?)))
}

pub(crate) async fn reset(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<ResetUserRequest>,
) -> HttpResult<Body<OneTimeCodeResponse>> {
    Ok(with_code(caller.reset_user(body.username).await?))
}

fn with_code(issued: IssuedOneTimeCode) -> Body<OneTimeCodeResponse> {
    Body(OneTimeCodeResponse {
        username: issued.username,
        code: issued.code,
        expires_at: view::time(issued.expires_at),
    })
}

pub(crate) async fn set(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<SetUserRequest>,
) -> HttpResult<Body<UserInfo>> {
    let SetUserRequest { username, disabled, admin } = body;
    Ok(Body(user_info(caller.set_user(username, disabled, admin).await?)))
}

pub(crate) async fn set_quota(
    KeyedCaller(caller): KeyedCaller,
    Json(request): Json<SetQuotaRequest>,
) -> HttpResult<Body<UserInfo>> {
    let SetQuotaRequest { username, max_bytes, max_files } = request;
    Ok(Body(user_info(caller.set_quota(username, max_bytes, max_files).await?)))
}

pub(crate) async fn remove(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<RemoveUserRequest>,
) -> HttpResult<Response> {
    // The removal of a nearly empty account may already be complete.
    Ok(match caller.remove_user(body.username, body.heir).await? {
        Some(user) => (StatusCode::ACCEPTED, Body(user_info(user))).into_response(),
        None => StatusCode::NO_CONTENT.into_response(),
    })
}

fn user_info(user: UserStat) -> UserInfo {
    UserInfo {
        user_id: user.user_id.0,
        username: user.username,
        admin: user.admin,
        created_at: view::time(user.created_at),
        usage: usage_json(&user.usage),
        max_bytes: user.max_bytes,
        max_files: user.max_files,
        disabled: user.disabled,
        heir: user.heir,
    }
}
