//! Accounts and logins.

use axum::Json as Body;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};

use super::request::{StrangersJson, idempotency_key};
use super::{App, view};
use crate::connection;
use crate::error::{HttpError, HttpResult};
use crate::http::state::ApiState;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::accounts;
use ringmaster_directory::service::caller::{Caller, Connection};
use ringmaster_protocol::accounts::{LogIn, Signup};
use ringmaster_protocol::api::{Account, Login};

/// Whoever is not logged in.
pub(crate) struct Stranger {
    pub(super) by: Connection,
    /// The client's own name for its change.
    key: Option<String>,
    /// What the client calls itself.
    pub(super) agent: String,
    says_json: bool,
}

impl FromRequestParts<ApiState> for Stranger {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        let said = |name| parts.headers.get(name).and_then(|said| said.to_str().ok()).unwrap_or_default();
        // `to_str` leaves visible ASCII, and tabs.
        let agent = said(header::USER_AGENT).chars().filter(|letter| !letter.is_control()).take(128).collect();
        let essence = said(header::CONTENT_TYPE).split(';').next().unwrap_or_default().trim();
        let says_json = essence.eq_ignore_ascii_case("application/json");
        Ok(Self { by: connection(&parts.extensions), key: idempotency_key(&parts.headers)?, agent, says_json })
    }
}

/// Takes only a body that says that it is JSON. A page elsewhere on the web can have a browser send any other without asking
/// first, and would so make an account in a network that the page's author cannot reach. It is looked at when the body was
/// read, so that the answer gets through.
pub(crate) async fn signup(
    State(node): State<App>,
    stranger: Stranger,
    StrangersJson(body): StrangersJson<Signup>,
) -> HttpResult<(StatusCode, Body<Account>)> {
    if !stranger.says_json {
        let detail = "this call takes JSON that says so: send the header `Content-Type: application/json`";
        return Err(ApiError::invalid(detail).into());
    }
    let (user_id, username) = accounts::sign_up(&node, body, &stranger.by, stranger.key.as_deref()).await?;
    Ok((StatusCode::CREATED, Body(Account { user_id: user_id.0, username })))
}

pub(crate) async fn login(
    State(node): State<App>,
    stranger: Stranger,
    StrangersJson(body): StrangersJson<LogIn>,
) -> HttpResult<Body<Login>> {
    let opened = accounts::log_in(&node, body, &stranger.by, stranger.agent).await?;
    let expires_at = view::time(opened.expires_at);
    Ok(Body(Login { token: opened.token, user_id: opened.user.0, expires_at }))
}

pub(crate) async fn logout(caller: Caller) -> HttpResult<StatusCode> {
    caller.log_out().await?;
    Ok(StatusCode::NO_CONTENT)
}
