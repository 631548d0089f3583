//! The steps around every handler, joined into one middleware.
//!
//! Each axum layer clones all the layers inside it for every request. As five separate layers, these steps cost small
//! requests several percent of their CPU time.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use super::finish::finish;
use super::parameter_guard::{AcceptedParameters, guard};
use super::shed::shed;
use super::uploads::add_tus_version;
use crate::web::member_cors;
use ringmaster_directory::node::SharedNode;
use ringmaster_directory::service::shedding::RequestClass;

/// The clients of a port.
#[derive(Clone, Copy)]
pub(crate) enum PortAudience {
    Users,
    /// Directory nodes and file servers.
    Members,
}

/// The middleware configuration of one route.
#[derive(Clone)]
pub(super) struct RouteMiddleware {
    pub(super) node: SharedNode,
    pub(super) audience: PortAudience,
    /// The route's load-shedding class. `None` for unknown paths, which are exempt from load shedding.
    pub(super) class: Option<RequestClass>,
    pub(super) accepted: Option<AcceptedParameters>,
}

pub(super) async fn around(State(layers): State<RouteMiddleware>, request: Request, next: Next) -> Response {
    let RouteMiddleware { ref node, audience, class, accepted } = layers;
    let handle = |request| shed(node, class, request, move |request| guard(accepted, request, next));
    match audience {
        PortAudience::Members => finish(node, "members", request, handle).await,
        PortAudience::Users => {
            let finished = |request| finish(node, "http", request, handle);
            member_cors(node, request, |request| add_tus_version(request, finished)).await
        }
    }
}
