//! The steps around every handler, joined into one middleware.
//!
//! Each axum layer clones all the layers inside it for every request. As five separate layers, these steps cost small
//! requests several percent of their CPU time.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;

use super::accepted::{Accepted, guard};
use super::finish::finish;
use super::shed::shed;
use super::uploads::name_version;
use crate::web::admit;
use ringmaster_directory::node::App;
use ringmaster_directory::service::shedding::Class;

/// The clients of a port.
#[derive(Clone, Copy)]
pub(crate) enum Callers {
    Users,
    /// Directory nodes and file servers.
    Members,
}

/// The middleware configuration of one route.
#[derive(Clone)]
pub(super) struct Layers {
    pub(super) node: App,
    pub(super) callers: Callers,
    /// `None` for unknown paths, which are never shed.
    pub(super) class: Option<Class>,
    pub(super) accepted: Option<Accepted>,
}

pub(super) async fn around(State(layers): State<Layers>, request: Request, next: Next) -> Response {
    let Layers { ref node, callers, class, accepted } = layers;
    let handle = |request| shed(node, class, request, move |request| guard(accepted, request, next));
    match callers {
        Callers::Members => finish(node, "members", request, handle).await,
        Callers::Users => {
            let finished = |request| finish(node, "http", request, handle);
            admit(node, request, |request| name_version(request, finished)).await
        }
    }
}
