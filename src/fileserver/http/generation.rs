//! Middleware that refuses requests from directory nodes of another generation. For health probes (`/healthz`), it also
//! adds this server's generation to the response and records which node sent the probe.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::BlobApiContext;
use super::error::BlobApiError;
use ringmaster_protocol::generation::{DIRECTORY_NODES, GenerationStamp};
use ringmaster_protocol::problem::Code;
use ringmaster_trust::{AuthenticatedPeer, MemberIdentity};

pub(super) async fn fence(context: &BlobApiContext, request: Request, next: Next) -> Response {
    let is_probe = request.uri().path() == "/healthz";
    let is_node = request.extensions().get::<AuthenticatedPeer>().is_some_and(|proven| {
        matches!(proven.identity, MemberIdentity::Directory(_)) && context.enrollment.credentials.believes(proven)
    });
    let is_operator = request
        .extensions()
        .get::<AuthenticatedPeer>()
        .is_some_and(|proven| proven.identity == MemberIdentity::Operator);
    let (head, body) = request.into_parts();
    let checked = if is_node { context.generation.check(&head.headers).await } else { Ok(()) };
    if is_probe && is_node && checked.is_ok() {
        note_prober(context, &head.headers);
    }
    let mut response = match checked {
        Ok(()) => next.run(Request::from_parts(head, body)).await,
        Err(detail) => BlobApiError::new(Code::Forbidden, detail).closing().into_response(),
    };
    if is_probe {
        for (name, value) in context.generation.own().headers() {
            response.headers_mut().insert(name, HeaderValue::try_from(value).expect("a stamp is visible ASCII"));
        }
        // Tell an operator which directory nodes this server knows, so that a recovery can check whether they are still
        // running.
        if is_operator && let Ok(nodes) = HeaderValue::try_from(context.view.borrow().nodes.join(" ")) {
            response.headers_mut().insert(DIRECTORY_NODES, nodes);
        }
    }
    response
}

/// Passes the URL of a probing node to the membership task, unless the node belongs to another cluster.
fn note_prober(context: &BlobApiContext, headers: &HeaderMap) {
    let Some(url) = headers.get(DIRECTORY_NODES).and_then(|url| url.to_str().ok()) else { return };
    let Ok(Some(theirs)) = GenerationStamp::read(|name| headers.get(name).map(HeaderValue::as_bytes)) else { return };
    if theirs.cluster_id.is_some() && theirs.cluster_id == context.generation.own().cluster_id {
        context.prober.send_replace(url.to_owned());
    }
}
