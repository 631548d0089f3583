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

use super::accounts::UnauthenticatedClient;
use super::request::{Json, KeyedCaller, Query, UnauthenticatedJson, cookie};
use super::{SharedNode, view};
use crate::error::HttpResult;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::accounts::{self, OidcCallback, OidcCredential};
use ringmaster_directory::service::caller::Caller;
use ringmaster_protocol::accounts::{LoginMethodsResponse, OidcTokenRequest};
use ringmaster_protocol::api::LoginResponse;
use ringmaster_protocol::sign_in::{COOKIE, LIFETIME_MS};

/// The route of the web page that requests the session.
const LOGIN_PAGE: &str = "/#/oidc";

/// The authorization response (RFC 6749, section 4.1.2). Other parameters are ignored.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct OidcCallbackQuery {
    state: String,
    code: Option<String>,
    iss: Option<String>,
    error: Option<String>,
    error_description: Option<String>,
}

/// Redirects the browser to the identity provider.
pub(crate) async fn begin(State(node): State<SharedNode>) -> HttpResult<Response> {
    let (location, cookie) = accounts::begin_sign_in(&node).await?;
    Ok(redirect(&node, location.as_deref().unwrap_or(LOGIN_PAGE), Some(&cookie))?)
}

/// Handles the redirect back from the identity provider.
pub(crate) async fn callback(
    State(node): State<SharedNode>,
    headers: HeaderMap,
    Query(params): Query<OidcCallbackQuery>,
) -> HttpResult<Response> {
    let OidcCallbackQuery { state, code, iss: issuer, error, error_description } = params;
    let params = OidcCallback { state, code, issuer, error, error_description };
    let cookie = accounts::handle_sign_in_callback(&node, cookie(&headers, COOKIE).map(str::to_owned), params).await?;
    Ok(redirect(&node, LOGIN_PAGE, cookie.as_deref())?)
}

pub(crate) async fn login(
    State(node): State<SharedNode>,
    client: UnauthenticatedClient,
    headers: HeaderMap,
    UnauthenticatedJson(body): UnauthenticatedJson<OidcTokenRequest>,
) -> HttpResult<impl IntoResponse> {
    let session =
        accounts::log_in_with_oidc(&node, credential(&headers, body), &client.conn, client.user_agent).await?;
    let expires_at = view::time(session.expires_at);
    Ok((clear_cookie(&node)?, Body(LoginResponse { token: session.token, user_id: session.user.0, expires_at })))
}

pub(crate) async fn link(
    State(node): State<SharedNode>,
    caller: Caller,
    headers: HeaderMap,
    Json(body): Json<OidcTokenRequest>,
) -> HttpResult<impl IntoResponse> {
    caller.link_identity(credential(&headers, body)).await?;
    Ok((StatusCode::NO_CONTENT, clear_cookie(&node)?))
}

pub(crate) async fn unlink(KeyedCaller(caller): KeyedCaller) -> HttpResult<StatusCode> {
    caller.unlink_identity().await?;
    Ok(StatusCode::NO_CONTENT)
}

pub(crate) async fn identity(caller: Caller) -> HttpResult<Body<LoginMethodsResponse>> {
    let methods = caller.login_methods().await?;
    let (issuer, subject) = methods.identity.map(|identity| (identity.issuer, identity.subject)).unzip();
    Ok(Body(LoginMethodsResponse { password: methods.password, issuer, subject }))
}

fn credential(headers: &HeaderMap, body: OidcTokenRequest) -> OidcCredential {
    body.token
        .map_or_else(|| OidcCredential::Browser(cookie(headers, COOKIE).map(str::to_owned)), OidcCredential::Token)
}

/// Redirects the browser, so that the current URL stays out of its history. The next page receives no referrer.
fn redirect(node: &SharedNode, location: &str, cookie: Option<&str>) -> ApiResult<Response> {
    let mut response = StatusCode::SEE_OTHER.into_response();
    let headers = response.headers_mut();
    headers.insert(header::LOCATION, HeaderValue::from_str(location).map_err(ApiError::internal)?);
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    if let Some(value) = cookie {
        headers.insert(header::SET_COOKIE, cookie_header(node, value, LIFETIME_MS / 1000)?);
    }
    Ok(response)
}

/// Returns headers that delete the login cookie after use.
fn clear_cookie(node: &SharedNode) -> ApiResult<AppendHeaders<[(header::HeaderName, HeaderValue); 2]>> {
    let expired_cookie = (header::SET_COOKIE, cookie_header(node, "", 0)?);
    Ok(AppendHeaders([expired_cookie, (header::CACHE_CONTROL, HeaderValue::from_static("no-store"))]))
}

/// Builds the `Set-Cookie` value. Scripts cannot read the cookie, and other sites can cause it to be sent only by
/// navigation, as the identity provider does.
fn cookie_header(node: &SharedNode, value: &str, seconds: u64) -> ApiResult<HeaderValue> {
    let over_tls = accounts::sign_in_entry_point(node).is_some_and(|(url, _)| url.starts_with("https://"));
    let secure = if over_tls { "; Secure" } else { "" };
    let text = format!("{COOKIE}={value}; Max-Age={seconds}; Path=/oidc; HttpOnly; SameSite=Lax{secure}");
    HeaderValue::from_str(&text).map_err(ApiError::internal)
}
