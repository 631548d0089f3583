//! A user's own sessions and password.

use axum::Json as Body;
use axum::http::StatusCode;

use super::request::{Json, KeyedCaller};
use super::view;
use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::accounts::{SessionSelector, no_session};
use ringmaster_directory::service::caller::Caller;
use ringmaster_domain::query::SessionStat;
use ringmaster_protocol::accounts::{
    CallerInfo, ChangePasswordRequest, EndSessionsRequest, SessionInfo, SessionList, SetAccountRequest,
};

/// Describes the caller's account and session.
pub(crate) async fn account(caller: Caller) -> HttpResult<Body<CallerInfo>> {
    let session = caller.session().await?;
    Ok(Body(CallerInfo {
        user_id: session.user.0,
        username: session.username,
        admin: session.admin,
        asks_first: session.asks_first,
        expires_at: view::time(session.wall_expires_at),
    }))
}

pub(crate) async fn set_account(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<SetAccountRequest>,
) -> HttpResult<StatusCode> {
    caller.set_asks_first(body.asks_first).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn list(caller: Caller) -> HttpResult<Body<SessionList>> {
    let (found, own) = caller.sessions().await?;
    let row = |SessionStat { mark, token }: SessionStat| SessionInfo {
        session_id: hex::encode(mark),
        created_at: view::time(token.wall_created_at),
        seen_at: view::time(token.wall_seen_at),
        expires_at: view::time(token.wall_expires_at),
        from: token.from,
        agent: token.agent,
        current: mark == own,
    };
    Ok(Body(SessionList { sessions: found.into_iter().map(row).collect() }))
}

pub(crate) async fn end(caller: Caller, Json(body): Json<EndSessionsRequest>) -> HttpResult<StatusCode> {
    let selector = match (&body.session_id, body.others, body.all) {
        (Some(id), false, false) => {
            let mut mark = [0; 16];
            hex::decode_to_slice(id, &mut mark).map_err(|_| no_session())?;
            SessionSelector::One(mark)
        }
        (None, true, false) => SessionSelector::Others,
        (None, false, true) => SessionSelector::All,
        _ => return Err(ApiError::invalid("no session is specified: send session_id, others or all").into()),
    };
    caller.end_sessions(selector).await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn change_password(
    KeyedCaller(caller): KeyedCaller,
    Json(body): Json<ChangePasswordRequest>,
) -> HttpResult<StatusCode> {
    caller.change_password(body.old_password, body.new_password).await?;
    Ok(StatusCode::NO_CONTENT)
}
