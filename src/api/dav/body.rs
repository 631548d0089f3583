//! Request bodies other than those of PUT.

use axum::body::Body;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::error::DavError;
use super::xml;
use crate::http::auth::authenticate_sender;
use crate::http::request::read_bounded;
use crate::xml::decode;
use ringmaster_directory::error::ApiResult;
use ringmaster_directory::node::SharedNode;
use ringmaster_protocol::problem::Code;

/// Twice the maximum size of one entry's properties.
const MAX_BODY_BYTES: usize = 128 * 1024;

/// Reads an XML body, once its sender is authenticated.
pub(super) async fn text(node: &SharedNode, parts: &Parts, body: Body) -> ApiResult<String> {
    Ok(decode(&receive(node, parts, body).await?)?.into_owned())
}

async fn receive(node: &SharedNode, parts: &Parts, body: Body) -> ApiResult<Vec<u8>> {
    let received = read_bounded(node, Request::from_parts(parts.clone(), body), MAX_BODY_BYTES).await?;
    if !received.bytes().is_empty() {
        authenticate_sender(node, parts).await?;
    }
    Ok(received.bytes().to_vec())
}

/// Refuses a body that the method would ignore (RFC 4918, section 8.4). The `propertybehavior` of RFC 2518 is accepted,
/// because COPY and MOVE always keep properties.
pub(super) async fn require_empty(node: &SharedNode, parts: &Parts, body: Body) -> Result<(), DavError> {
    if http_body::Body::is_end_stream(&body) {
        return Ok(());
    }
    let bytes = receive(node, parts, body).await?;
    if decode(&bytes).is_ok_and(|text| text.trim().is_empty() || xml::is_property_behavior(&text)) {
        return Ok(());
    }
    let detail = format!("{} does not accept a request body: omit it", parts.method);
    Err(DavError::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, Code::InvalidRequest, &detail))
}
