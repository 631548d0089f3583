//! Serves the web page and its assets. The page calls the HTTP API of any node.
//!
//! The page must keep working if the node that served it fails. So it loads all its assets at startup, and fails over
//! to another member, which has a different origin. `origins` lists the members in the page's content security policy
//! and in CORS headers. No cookie identifies a user, so other sites cannot act in a user's name.

mod assets;
mod origins;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};

pub(crate) use origins::member_cors;

use crate::error::HttpResult;
use ringmaster_directory::error::ApiError;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::accounts::sign_in_entry_point;
use ringmaster_protocol::problem::Code;

/// Serves the HTML page.
pub(crate) async fn page(State(node): State<SharedNode>) -> HttpResult<Response> {
    let members = origins::members(&node);
    let public_url = node.public_url.as_ref().and_then(|url| origins::origin(url.as_str())).unwrap_or_default();
    let mut response =
        (StatusCode::OK, assets::page(&members, &public_url, sign_in_entry_point(&node))).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert("cross-origin-opener-policy", HeaderValue::from_static("same-origin"));
    let policy = HeaderValue::from_str(&origins::content_security_policy(&members)).map_err(ApiError::internal)?;
    headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    Ok(response)
}

/// Serves the OpenAPI description, which the web page also displays.
pub(crate) async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-cache")], OPENAPI)
}

const OPENAPI: &str = include_str!("../../../docs/openapi.json");

/// Serves one asset of the web page.
pub(crate) async fn file(Path((folder, name)): Path<(String, String)>, headers: HeaderMap) -> HttpResult<Response> {
    let asset = assets::find(&folder, &name)
        .ok_or_else(|| ApiError::new(Code::NotFound, "there is no such web asset: reload the page"))?;
    let is_cached = headers.get(header::IF_NONE_MATCH).is_some_and(|tag| tag.as_bytes() == asset.etag.as_bytes());
    let mut response = if is_cached { StatusCode::NOT_MODIFIED.into_response() } else { asset.bytes.into_response() };
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(asset.content_type));
    headers.insert(header::ETAG, HeaderValue::from_str(&asset.etag).map_err(ApiError::internal)?);
    // Revalidate on each page load, because assets from different releases are incompatible.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}
