//! Identifies the caller by a login token or an access key. The `members` module authenticates cluster members.

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap, header};

use super::SharedNode;
use crate::caller_of;
use crate::error::HttpError;
use crate::headers::basic;
use crate::http::state::ApiState;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::caller::{Caller, CallerCredential};
use ringmaster_domain::UserId;
use ringmaster_protocol::problem::Code;
use ringmaster_trust::AuthenticatedPeer;

impl FromRequestParts<ApiState> for Caller {
    type Rejection = HttpError;

    async fn from_request_parts(parts: &mut Parts, node: &ApiState) -> Result<Self, HttpError> {
        Ok(request_caller(node, &parts.headers, &parts.extensions)?)
    }
}

/// Builds the caller from a request's credentials, without verifying them.
///
/// # Errors
/// When the request has neither a login token nor an access key.
pub(crate) fn request_caller(node: &SharedNode, headers: &HeaderMap, extensions: &Extensions) -> ApiResult<Caller> {
    let proof = proof(headers).ok_or_else(no_token)??;
    Ok(caller_of(node, proof, headers, extensions))
}

/// Returns the request's user, according to this node's local state only.
pub(crate) async fn local_user_id(node: &SharedNode, parts: &Parts) -> Option<UserId> {
    request_caller(node, &parts.headers, &parts.extensions).ok()?.authenticate_locally().await.ok()
}

/// Authenticates the sender. Called before a body is read beyond the limit for unauthenticated clients.
pub(crate) async fn authenticate_sender(node: &SharedNode, parts: &Parts) -> ApiResult<()> {
    if parts.extensions.get::<AuthenticatedPeer>().is_some() {
        return Ok(());
    }
    request_caller(node, &parts.headers, &parts.extensions)?.authenticate().await
}

fn proof(headers: &HeaderMap) -> Option<ApiResult<CallerCredential>> {
    let value = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = value.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Ok(CallerCredential::token(encoded.trim())));
    }
    scheme.eq_ignore_ascii_case("basic").then(|| basic::key(encoded).ok_or_else(no_key))
}

fn no_token() -> ApiError {
    ApiError::new(
        Code::Unauthenticated,
        "no login token was sent: log in with POST /login, then send `Authorization: Bearer <token>`; or send an \
         access key and its secret as username and password",
    )
}

fn no_key() -> ApiError {
    ApiError::new(
        Code::Unauthenticated,
        "the username is not an access key, and account passwords are accepted only by POST /login: create an access \
         key (`ringmaster key make`), and send the key and its secret as username and password",
    )
}
