//! Login through an OpenID Connect identity provider.
//!
//! During the login, the browser carries a cookie that does not reveal the user, lasts ten minutes and is valid only
//! for these endpoints. The callback redirects to the web page, which then requests a session as in any other login.
//! The session token therefore appears in no URL, history or log.

use axum::Json as Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use serde::Deserialize;

use super::accounts::Stranger;
use super::request::{Json, Keyed, Query, StrangersJson, cookie};
use super::{App, view};
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{self, Back, Shown};
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::accounts::{IssuerToken, WaysIn};
use ringmaster_protocol::api::Login;
use ringmaster_protocol::sign_in::{COOKIE, LIFETIME_MS};

/// The route of the web page that requests the session.
const PAGE: &str = "/#/oidc";

/// The authorization response (RFC 6749, section 4.1.2). Other parameters are ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Returned {
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// Redirects the browser to the identity provider.
pub(crate) async fn begin(State(node): State<App>) -> HttpResult<Response> {
    let (location, cookie) = accounts::begin_sign_in(&node).await?;
    Ok(to(&node, location.as_deref().unwrap_or(PAGE), Some(&cookie))?)
}

/// Handles the redirect back from the identity provider.
pub(crate) async fn callback(
    State(node): State<App>,
    headers: HeaderMap,
    Query(back): Query<Returned>,
) -> HttpResult<Response> {
    let Returned { state, code, iss: issuer, error, error_description } = back;
    let back = Back { state, code, issuer, error, error_description };
    let cookie = accounts::end_sign_in(&node, cookie(&headers, COOKIE).map(str::to_owned), back).await?;
    Ok(to(&node, PAGE, cookie.as_deref())?)
}

pub(crate) async fn login(
    State(node): State<App>,
    stranger: Stranger,
    headers: HeaderMap,
    StrangersJson(body): StrangersJson<IssuerToken>,
) -> HttpResult<impl IntoResponse> {
    let opened = accounts::log_in_by_issuer(&node, shown(&headers, body), &stranger.by, stranger.agent).await?;
    let expires_at = view::time(opened.expires_at);
    Ok((used(&node)?, Body(Login { token: opened.token, user_id: opened.user.0, expires_at })))
}

pub(crate) async fn link(
    State(node): State<App>,
    caller: Caller,
    headers: HeaderMap,
    Json(body): Json<IssuerToken>,
) -> HttpResult<impl IntoResponse> {
    caller.link_identity(shown(&headers, body)).await?;
    Ok((StatusCode::NO_CONTENT, used(&node)?))
}

pub(crate) async fn unlink(Keyed(caller): Keyed) -> HttpResult<StatusCode> {
    caller.unlink_identity().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn identity(caller: Caller) -> HttpResult<Body<WaysIn>> {
    let ways = caller.ways_in().await?;
    let (issuer, subject) = ways.identity.map(|identity| (identity.issuer, identity.subject)).unzip();
    Ok(Body(WaysIn { password: ways.password, issuer, subject }))
}

fn shown(headers: &HeaderMap, body: IssuerToken) -> Shown {
    body.token.map_or_else(|| Shown::Browser(cookie(headers, COOKIE).map(str::to_owned)), Shown::Token)
}

/// Redirects the browser, so that the current URL stays out of its history. The next page receives no referrer.
fn to(node: &App, location: &str, cookie: Option<&str>) -> ApiResult<Response> {
    let mut response = StatusCode::SEE_OTHER.into_response();
    let headers = response.headers_mut();
    headers.insert(header::LOCATION, HeaderValue::from_str(location).map_err(ApiError::internal)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    if let Some(value) = cookie {
        headers.insert(header::SET_COOKIE, set(node, value, LIFETIME_MS / 1000)?);
    }
    Ok(response)
}

/// Returns headers that delete the login cookie after use.
fn used(node: &App) -> ApiResult<AppendHeaders<[(header::HeaderName, HeaderValue); 2]>> {
    let forgotten = (header::SET_COOKIE, set(node, "", 0)?);
    Ok(AppendHeaders([forgotten, (header::CACHE_CONTROL, HeaderValue::from_static("no-store"))]))
}

/// Builds the `Set-Cookie` value. Scripts cannot read the cookie, and other sites can cause it to be sent only by
/// navigation, as the identity provider does.
fn set(node: &App, value: &str, seconds: u64) -> ApiResult<HeaderValue> {
    let over_tls = accounts::entrance(node).is_some_and(|(url, _)| url.starts_with("https://"));
    let secure = if over_tls { "; Secure" } else { "" };
    let text = format!("{COOKIE}={value}; Max-Age={seconds}; Path=/oidc; HttpOnly; SameSite=Lax{secure}");
    HeaderValue::from_str(&text).map_err(ApiError::internal)
}
