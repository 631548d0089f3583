//! Refuses requests from directory nodes of another generation, and names this server's generation to probes.

use axum::extract::Request;
use axum::http::HeaderValue;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::Context;
use super::error::Failure;
use ringmaster_protocol::generation::DIRECTORY_NODES;
use ringmaster_protocol::problem::Code;
use ringmaster_trust::{Identity, Proven};

pub(super) async fn fence(context: &Context, request: Request, next: Next) -> Response {
    let is_probe = request.uri().path() == "/healthz";
    let is_node = request.extensions().get::<Proven>().is_some_and(|proven| {
        matches!(proven.identity, Identity::Directory(_)) && context.joining.credentials.believes(proven)
    });
    let is_operator = request.extensions().get::<Proven>().is_some_and(|proven| proven.identity == Identity::Operator);
    let (head, body) = request.into_parts();
    let checked = if is_node { context.generation.check(&head.headers).await } else { Ok(()) };
    let mut response = match checked {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(detail) => Failure::new(Code::Forbidden, detail).closing().into_response(),
    };
    if is_probe {
        for (name, value) in context.generation.own().headers() {
            response.headers_mut().insert(name, HeaderValue::try_from(value).expect("a stamp is visible ASCII"));
        }
        // A recovery asks these nodes whether the cluster still runs.
        if is_operator && let Ok(nodes) = HeaderValue::try_from(context.view.borrow().nodes.join(" ")) {
            response.headers_mut().insert(DIRECTORY_NODES, nodes);
        }
    }
    response
}
