//! Accounts and logins.

use axum::Json as Body;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};

use super::request::{UnauthenticatedJson, idempotency_key};
use super::{SharedNode, view};
use crate::connection;
use crate::error::{HttpError, HttpResult};
use crate::http::state::ApiState;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::service::accounts;
use ringmaster_directory::service::caller::{Caller, ClientConnection};
use ringmaster_protocol::accounts::{LoginRequest, SignupRequest};
use ringmaster_protocol::api::{AccountResponse, LoginResponse};

/// Extractor that describes a client that is not logged in.
pub(crate) struct UnauthenticatedClient {
    pub(super) conn: ClientConnection,
    /// The idempotency key.
    key: Option<String>,
    /// At most 128 characters of the `User-Agent` header.
    pub(super) user_agent: String,
    /// A browser sent the request without the JSON content type, so a page on any site may have caused it.
    may_be_forged: bool,
}

impl FromRequestParts<ApiState> for UnauthenticatedClient {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, _: &ApiState) -> Result<Self, HttpError> {
        let header_text =
            |name| parts.headers.get(name).and_then(|header_text| header_text.to_str().ok()).unwrap_or_default();
        // `to_str` accepts only visible ASCII and tabs, so the filter removes tabs.
        let user_agent =
            header_text(header::USER_AGENT).chars().filter(|letter| !letter.is_control()).take(128).collect();
        let essence = header_text(header::CONTENT_TYPE).split(';').next().unwrap_or_default().trim();
        let is_json = essence.eq_ignore_ascii_case("application/json");
        // A browser adds `Origin` to every cross-site POST, and a page cannot remove it. The checks of `Sec-Fetch-Site`
        // and `User-Agent` cover old browsers.
        let is_browser = ["origin", "sec-fetch-site"].iter().any(|name| parts.headers.contains_key(*name))
            || header_text(header::USER_AGENT).starts_with("Mozilla/");
        let may_be_forged = is_browser && !is_json;
        Ok(Self {
            conn: connection(&parts.extensions),
            key: idempotency_key(&parts.headers)?,
            user_agent,
            may_be_forged,
        })
    }
}

/// Creates an account. A browser must send the JSON content type: any site can make it send other types without a
/// preflight request, and could thereby create an account in a private network. This is checked after the body has been
/// read, so that the client receives the error.
pub(crate) async fn signup(
    State(node): State<SharedNode>,
    client: UnauthenticatedClient,
    UnauthenticatedJson(body): UnauthenticatedJson<SignupRequest>,
) -> HttpResult<(StatusCode, Body<AccountResponse>)> {
    if client.may_be_forged {
        let detail =
            "a request from a browser must declare its JSON body: send the header `Content-Type: application/json`";
        return Err(ApiError::invalid(detail).into());
    }
    let (user_id, username) = accounts::sign_up(&node, body, &client.conn, client.key.as_deref()).await?;
    Ok((StatusCode::CREATED, Body(AccountResponse { user_id: user_id.0, username })))
}

pub(crate) async fn login(
    State(node): State<SharedNode>,
    client: UnauthenticatedClient,
    UnauthenticatedJson(body): UnauthenticatedJson<LoginRequest>,
) -> HttpResult<Body<LoginResponse>> {
    let session = accounts::log_in(&node, body, &client.conn, client.user_agent).await?;
    let expires_at = view::time(session.expires_at);
    Ok(Body(LoginResponse { token: session.token, user_id: session.user.0, expires_at }))
}

pub(crate) async fn logout(caller: Caller) -> HttpResult<StatusCode> {
    caller.log_out().await?;
    Ok(StatusCode::NO_CONTENT)
}
