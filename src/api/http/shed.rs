//! The layer that refuses what is too much (`directory/service/shedding.rs`).

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::App;
use super::auth::user;
use super::linger::linger;
use crate::error::HttpError;
use ringmaster_directory::service::shedding::Class;

/// The layer around each call.
pub(super) async fn shed(State((node, class)): State<(App, Class)>, request: Request, next: Next) -> Response {
    let (mut parts, body) = request.into_parts();
    match node.shedding.begin(class, user(&node, &parts)).await {
        Ok(in_hand) => {
            if let Some(in_hand) = &in_hand {
                parts.extensions.insert(in_hand.claim());
            }
            next.run(Request::from_parts(parts, body)).await
        }
        Err(refused) => {
            linger(body, &parts.headers);
            HttpError(refused).into_response()
        }
    }
}
