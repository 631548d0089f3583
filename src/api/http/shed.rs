//! Rejects requests while the node is overloaded (see `directory/service/shedding.rs`).

use axum::extract::Request;
use axum::response::{IntoResponse, Response};

use super::SharedNode;
use super::auth::local_user_id;
use super::linger::linger;
use crate::error::HttpError;
use ringmaster_directory::service::shedding::RequestClass;

/// Runs `next` while the request holds a slot of its class.
pub(super) async fn shed<F: Future<Output = Response>>(
    node: &SharedNode,
    class: Option<RequestClass>,
    request: Request,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let slot = match class {
        Some(class) => node.shedding.begin(class, local_user_id(node, &parts)).await,
        None => Ok(None),
    };
    match slot {
        Ok(slot) => {
            if let Some(slot) = &slot {
                parts.extensions.insert(slot.claim());
            }
            next(Request::from_parts(parts, body)).await
        }
        Err(error) => {
            linger(body, &parts.headers);
            HttpError(error).into_response()
        }
    }
}
