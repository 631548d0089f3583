//! Administration of user accounts.

use axum::Json as Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Deserialize;

use super::request::{Json, Keyed, Query, paging};
use super::usage::shown;
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::service::accounts::OneTimeCode;
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::UserStat;
use ringmaster_protocol::accounts::{AddUser, RemoveUser, ResetUser, SetUser, UserCode};
use ringmaster_protocol::versions::{Quota, UserInfo, Users};

#[derive(Deserialize)]
pub(crate) struct UsersQuery {
    username: Option<String>,
    cursor: Option<String>,
    limit: Option<usize>,
}

pub(crate) async fn list(caller: Caller, Query(asked): Query<UsersQuery>) -> HttpResult<Body<Users>> {
    let page = paging(asked.cursor, asked.limit)?;
    if let Some(username) = asked.username {
        let user = caller.user_named(username).await?;
        return Ok(Body(Users { users: vec![user_info(user)], next_cursor: None }));
    }
    let page = caller.users(page).await?;
    Ok(Body(Users { users: page.users.into_iter().map(user_info).collect(), next_cursor: page.next }))
}

pub(crate) async fn add(Keyed(caller): Keyed, Json(body): Json<AddUser>) -> HttpResult<(StatusCode, Body<UserCode>)> {
    Ok((StatusCode::CREATED, with_code(caller.add_user(body.username).await?)))
}

pub(crate) async fn reset(Keyed(caller): Keyed, Json(body): Json<ResetUser>) -> HttpResult<Body<UserCode>> {
    Ok(with_code(caller.reset_user(body.username).await?))
}

fn with_code(made: OneTimeCode) -> Body<UserCode> {
    Body(UserCode { username: made.username, code: made.code, expires_at: view::time(made.expires_at) })
}

pub(crate) async fn set(Keyed(caller): Keyed, Json(body): Json<SetUser>) -> HttpResult<Body<UserInfo>> {
    let SetUser { username, disabled, admin } = body;
    Ok(Body(user_info(caller.set_user(username, disabled, admin).await?)))
}

pub(crate) async fn set_quota(Keyed(caller): Keyed, Json(asked): Json<Quota>) -> HttpResult<Body<UserInfo>> {
    let Quota { username, max_bytes, max_files } = asked;
    Ok(Body(user_info(caller.set_quota(username, max_bytes, max_files).await?)))
}

pub(crate) async fn remove(Keyed(caller): Keyed, Json(body): Json<RemoveUser>) -> HttpResult<Response> {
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
        usage: shown(&user.usage),
        max_bytes: user.max_bytes,
        max_files: user.max_files,
        disabled: user.disabled,
        heir: user.heir,
    }
}
