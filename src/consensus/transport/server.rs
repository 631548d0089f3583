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
use super::client::{CLUSTER, FROM, GENERATION, PROTOCOL_HEADER, TO};
use super::responses::{CallFuture, ChannelResponseBody};
use super::{IncomingCall, PeerCallHandler, PeerCallKind, check_protocol};
use ringmaster_domain::{ClusterId, NodeId};
use ringmaster_listener::{ConnectionLimiter, ListenSocket, ListenerTls, TimedRequestBody, serve_on};
use ringmaster_platform::task;
use ringmaster_trust::{AuthenticatedPeer, MemberCredentials, MemberIdentity};
use ringmaster_types::Generation;

/// The path prefix of all calls between directory nodes.
const PREFIX: &str = "/peer/";

struct PeerServer {
    credentials: MemberCredentials,
    node: NodeId,
    handler: Arc<dyn PeerCallHandler>,
    member_handler: Option<Arc<dyn MemberRequestHandler>>,
}

/// The node that has opened a channel.
struct ChannelCaller {
    peer: AuthenticatedPeer,
    node: NodeId,
    cluster: Option<ClusterId>,
    generation: Generation,
}

/// The body of a response at the peer port.
pub type MemberResponseBody = UnsyncBoxBody<Bytes, Box<dyn Error + Send + Sync>>;

/// Handles requests at the peer port other than calls between directory nodes. If the caller has a trusted certificate,
/// the request's extensions contain its [`AuthenticatedPeer`].
pub trait MemberRequestHandler: Send + Sync + 'static {
    fn answer(&self, request: Request<TimedRequestBody>) -> BoxFuture<'static, Response<MemberResponseBody>>;
}

impl fmt::Debug for dyn MemberRequestHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MemberCalls")
    }
}

/// Serves peers until the runtime ends.
///
/// # Errors
/// When the socket cannot be used or TLS cannot be set up.
pub(crate) fn start(
    (socket, limiter): (ListenSocket, ConnectionLimiter),
    credentials: MemberCredentials,
    node: NodeId,
    handler: Arc<dyn PeerCallHandler>,
    member_handler: Option<Arc<dyn MemberRequestHandler>>,
) -> anyhow::Result<()> {
    let socket = socket.on_this_runtime().context("cannot use the peer listener")?;
    let tls = ListenerTls::members(&credentials, true)?;
    let server = Arc::new(PeerServer { credentials, node, handler, member_handler });
    let service = service_fn(move |request| {
        let server = Arc::clone(&server);
        async move { Ok::<_, Infallible>(server.handle(request).await) }
    });
    // The server ends with the runtime, without waiting for requests in flight.
    let never = CancellationToken::new();
    task::spawn(serve_on(socket, limiter, Some(tls), service, never, Duration::ZERO));
    Ok(())
}

impl PeerServer {
    async fn handle(self: Arc<Self>, mut request: Request<TimedRequestBody>) -> Response<MemberResponseBody> {
        if request.extensions().get::<AuthenticatedPeer>().is_some_and(|peer| !self.credentials.believes(peer)) {
            // The certificate's CA was retired after this connection was opened.
            request.extensions_mut().remove::<AuthenticatedPeer>();
        }
        if let Some(member_handler) = self.member_handler.as_ref().filter(|_| !request.uri().path().starts_with(PREFIX))
        {
            return member_handler.answer(request).await;
        }
        let body = |bytes| Full::new(bytes).map_err(|never| match never {}).boxed_unsync();
        match self.caller(&request) {
            Ok(caller) => {
                let serve = move |kind, body| self.serve(&caller, kind, body);
                Response::new(ChannelResponseBody::new(request.into_body(), serve).boxed_unsync())
            }
            Err((status, text)) => {
                let mut response = Response::new(body(Bytes::from(text)));
                *response.status_mut() = status;
                response
            }
        }
    }

    fn serve(&self, caller: &ChannelCaller, kind: u8, body: Bytes) -> CallFuture {
        if !self.credentials.believes(&caller.peer) {
            return Box::pin(err("the caller's certificate was issued by a retired CA".to_owned()));
        }
        match PeerCallKind::ALL.into_iter().find(|call| *call as u8 == kind) {
            Some(call) => {
                let ChannelCaller { node: from, cluster, generation, .. } = *caller;
                self.handler.serve(IncomingCall { from, cluster, generation, call, body })
            }
            None => Box::pin(err(format!(
                "node {} does not support the call {kind}: it may run a different release",
                self.node
            ))),
        }
    }

    fn caller(&self, request: &Request<TimedRequestBody>) -> Result<ChannelCaller, (StatusCode, String)> {
        let bad = |text: &str| (StatusCode::BAD_REQUEST, text.to_owned());
        let headers = request.headers();
        let Some(peer @ &AuthenticatedPeer { identity: MemberIdentity::Directory(caller), .. }) =
            request.extensions().get()
        else {
            let text = "this call requires the certificate of a directory node".to_owned();
            return Err((StatusCode::FORBIDDEN, text));
        };
        let version = number(headers, PROTOCOL_HEADER).ok_or_else(|| bad("the call has no protocol version"))?;
        check_protocol(version).map_err(|text| (StatusCode::HTTP_VERSION_NOT_SUPPORTED, text))?;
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
        Ok(ChannelCaller { peer: peer.clone(), node: caller, cluster, generation })
    }
}

fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    header(headers, name).and_then(|text| text.parse().ok())
}
