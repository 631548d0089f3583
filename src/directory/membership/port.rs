//! Serves file servers, the lock service and operators on the peer port, whose listener belongs to consensus.

#![allow(clippy::disallowed_types, reason = "responds itself until the router of ringmaster-api exists")]

use std::sync::OnceLock;

use axum::Router;
use axum::body::Body;
use futures_util::future::BoxFuture;
use http::{Request, Response, StatusCode};
use http_body_util::BodyExt;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use tower::ServiceExt;

use ringmaster_consensus::{MemberRequestHandler, MemberResponseBody};
use ringmaster_listener::TimedRequestBody;
use ringmaster_platform::task;

/// Forwards members' requests to their router. Consensus starts listening before the router exists; until then requests
/// get status 503.
pub(crate) struct MembersPort {
    router: OnceLock<Router>,
    /// Separate from Raft's runtime, so that file server requests cannot delay Raft heartbeats.
    runtime: Handle,
}

impl MembersPort {
    /// Must be called on the runtime that will handle the requests.
    pub(crate) fn new() -> Self {
        Self { router: OnceLock::new(), runtime: Handle::current() }
    }

    /// Starts serving requests.
    pub(crate) fn open(&self, router: Router) {
        let _ = self.router.set(router);
    }
}

impl MemberRequestHandler for MembersPort {
    fn answer(&self, request: Request<TimedRequestBody>) -> BoxFuture<'static, Response<MemberResponseBody>> {
        let Some(router) = self.router.get().cloned() else {
            return Box::pin(async { status(StatusCode::SERVICE_UNAVAILABLE) });
        };
        // Abort the handler task when the connection closes.
        let _runtime = self.runtime.enter();
        let handler = AbortOnDropHandle::new(task::spawn(router.oneshot(request)));
        Box::pin(async move {
            match handler.await {
                Ok(Ok(response)) => response.map(boxed),
                Ok(Err(never)) => match never {},
                // The handler panicked, which is already logged.
                Err(_) => status(StatusCode::INTERNAL_SERVER_ERROR),
            }
        })
    }
}

fn boxed(body: Body) -> MemberResponseBody {
    body.map_err(Into::into).boxed_unsync()
}

fn status(status: StatusCode) -> Response<MemberResponseBody> {
    let mut response = Response::new(boxed(Body::empty()));
    *response.status_mut() = status;
    response
}
