//! The serving side of the peer transport, which authenticates channels. File servers and other members use the same
//! port; their requests are passed to the layer above.

use std::convert::Infallible;
use std::error::Error;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::{BoxFuture, err};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::service::service_fn;
use tokio_util::sync::CancellationToken;

use super::channel::PATH;
use super::client::{CLUSTER, FROM, GENERATION, SPOKEN, TO};
use super::responses::{Answers, Served};
use super::{Arrived, Call, Inbound, check_protocol};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_listener::{Arriving, Gate, Socket, Tls, serve_on};
use ringmaster_platform::task;
use ringmaster_trust::{Credentials, Identity, Proven};
use ringmaster_types::Generation;

/// The path prefix of all calls between directory nodes.
const PREFIX: &str = "/peer/";

struct Server {
    credentials: Credentials,
    node: NodeId,
    inbound: Arc<dyn Inbound>,
    others: Option<Arc<dyn MemberCalls>>,
}

/// The node that has opened a channel.
struct Caller {
    proven: Proven,
    node: NodeId,
    cluster: Option<ClusterId>,
    generation: Generation,
}

/// The body of a response at the peer port.
pub type AnswerBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Handles requests at the peer port other than calls between directory nodes. If the caller has a trusted certificate,
/// the request's extensions contain its [`AuthenticatedPeer`].
pub trait MemberCalls: Send + Sync + 'static {
    fn answer(&self, request: Request<Arriving>) -> BoxFuture<'static, Response<AnswerBody>>;
}

impl fmt::Debug for dyn MemberCalls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberCalls")
    }
}

/// Serves peers until the runtime ends.
///
/// # Errors
/// When the socket cannot be used or TLS cannot be set up.
pub(crate) fn start(
    (socket, gate): (Socket, Gate),
    credentials: Credentials,
    node: NodeId,
    inbound: Arc<dyn Inbound>,
    others: Option<Arc<dyn MemberCalls>>,
) -> anyhow::Result<()> {
    let socket = socket.on_this_runtime().context("cannot use the peer listener")?;
    let tls = Tls::members(&credentials, true)?;
    let server = Arc::new(Server { credentials, node, inbound, others });
    let service = service_fn(move |request| {
        let server = Arc::clone(&server);
        async move { Ok::<_, Infallible>(server.answer(request).await) }
    });
    // The server ends with the runtime, without waiting for requests in flight.
    let never = CancellationToken::new();
    task::spawn(serve_on(socket, gate, Some(tls), service, never, Duration::ZERO));
    Ok(())
}

impl Server {
    async fn answer(self: Arc<Self>, mut request: Request<Arriving>) -> Response<AnswerBody> {
        if request.extensions().get::<Proven>().is_some_and(|proven| !self.credentials.believes(proven)) {
            // The certificate's CA was retired after this connection was opened.
            request.extensions_mut().remove::<Proven>();
        }
        if let Some(others) = self.others.as_ref().filter(|_| !request.uri().path().starts_with(PREFIX)) {
            return others.answer(request).await;
        }
        let body = |bytes| Full::new(bytes).map_err(|never| match never {}).boxed_unsync();
        match self.caller(&request) {
            Ok(caller) => {
                let serve = move |kind, body| self.serve(&caller, kind, body);
                Response::new(Answers::new(request.into_body(), serve).boxed_unsync())
            }
            Err((status, text)) => {
                let mut response = Response::new(body(Bytes::from(text)));
                *response.status_mut() = status;
                response
            }
        }
    }

    fn serve(&self, caller: &Caller, kind: u8, body: Bytes) -> Served {
        if !self.credentials.believes(&caller.proven) {
            return Box::pin(err("the caller's certificate was issued by a retired CA".to_owned()));
        }
        match Call::ALL.into_iter().find(|call| *call as u8 == kind) {
            Some(call) => {
                let Caller { node: from, cluster, generation, .. } = *caller;
                self.inbound.serve(Arrived { from, cluster, generation, call, body })
            }
            None => Box::pin(err(format!(
                "node {} does not support the call {kind}: it may run a different release",
                self.node
            ))),
        }
    }

    fn caller(&self, request: &Request<Arriving>) -> Result<Caller, (StatusCode, String)> {
        let bad = |text: &str| (StatusCode::BAD_REQUEST, text.to_owned());
        let headers = request.headers();
        let Some(proven @ &Proven { identity: Identity::Directory(caller), .. }) = request.extensions().get() else {
            let text = "this call requires the certificate of a directory node".to_owned();
            return Err((StatusCode::FORBIDDEN, text));
        };
        let spoken = number(headers, SPOKEN).ok_or_else(|| bad("the call has no protocol version"))?;
        check_protocol(spoken).map_err(|text| (StatusCode::HTTP_VERSION_NOT_SUPPORTED, text))?;
        let path = request.uri().path();
        if path != PATH || request.method() != Method::POST {
            let text = format!("node {} does not support the call {path}: it may run a different release", self.node);
            return Err((StatusCode::NOT_FOUND, text));
        }
        let from = number(headers, FROM).ok_or_else(|| bad("the call has no sender id"))?;
        if from != caller.0 {
            let text = format!("the caller claims to be node {from}, but has the certificate of node {caller}");
            return Err((StatusCode::FORBIDDEN, text));
        }
        let to = number(headers, TO).ok_or_else(|| bad("the call has no receiver id"))?;
        if to != self.node.0 {
            let text = format!("this is node {}, not node {to}: correct its peer address", self.node);
            return Err((StatusCode::MISDIRECTED_REQUEST, text));
        }
        let cluster = match header(headers, CLUSTER) {
            Some(text) => Some(ClusterId::parse(text).ok_or_else(|| bad("the call's cluster id is malformed"))?),
            None => None,
        };
        let generation = match header(headers, GENERATION) {
            Some(text) => Generation::parse(text).ok_or_else(|| bad("the call's generation is malformed"))?,
            None => Generation::ORIGINAL,
        };
        Ok(Caller { proven: proven.clone(), node: caller, cluster, generation })
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    header(headers, name).and_then(|text| text.parse().ok())
}
