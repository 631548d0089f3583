//! XML that comes as a body.

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;

use crate::http::request::read_bounded;
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::node::App;

/// Twice what the properties of one entry may have.
const MOST: usize = 128 * 1024;

pub(super) async fn text(node: &App, parts: &Parts, body: Body) -> ApiResult<String> {
    let bytes = read_bounded(node, Request::from_parts(parts.clone(), body), MOST).await?;
    let text = std::str::from_utf8(bytes.bytes())
        .map_err(|_| ApiError::invalid("the body is not UTF-8: send XML in UTF-8"))?;
    Ok(text.to_owned())
}
