//! The HTTP listener behind every port, with its connection limits and timeouts. It knows no routes. Start with
//! [`serve_on`].
//!
//! For each connection it asks the [`ConnectionLimiter`] for a slot, completes the TLS handshake, and passes each
//! request to the router with the `ConnectionLease` in its extensions. The router authenticates the caller and reports
//! that to the lease.
//!
//! When all slots are taken, a new connection evicts the unauthenticated one that has been silent longest. A real
//! client authenticates within milliseconds, so silent connections cannot lock it out, as they could with a queue of
//! permits.
//!
//! Timeouts count only the time spent waiting for the peer: for request headers or for a response to be read
//! (`timeouts`), and for a request body (`body`).

mod admission;
mod body;
pub mod descriptors;
mod extensions;
mod fragment;
mod handler;
mod http2;
mod limits;
mod metrics;
pub mod monitoring;
mod origin;
mod rejection;
mod self_wake;
mod simulated;
mod socket;
mod switch;
mod timeouts;
mod tls;

use std::convert::Infallible;
use std::error::Error;
use std::io;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;
use hyper::server::conn::http1;
use hyper::service::{Service, service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use self::admission::ConnectionLimiter;
use self::admission::ConnectionSlot;
pub use self::admission::{AddressBlock, ClientKind, ConnectionLease, ConnectionLimitError};
pub use self::body::TimedRequestBody;
use self::body::TrackedResponseBody;
use self::handler::RequestHandler;
pub use self::limits::ListenerLimits;
pub use self::limits::ListenerPurpose;
pub use self::metrics::ListenerMetrics;
pub use self::origin::{ClientOrigin, TrustedProxies};
use self::socket::SocketKind;
pub use self::socket::{ConnectionSender, ListenSocket};
pub use self::switch::{RouteResolver, switch};
use self::timeouts::TimeoutStream;
use self::tls::ListenerTlsKind;
pub use self::tls::{ListenerTls, TlsConfigSource};
use ringmaster_platform::task;
use ringmaster_trust::{AuthenticatedPeer, ReadAheadStream};
use ringmaster_types::simulation::IS_POSSIBLE;

/// Pause after a failed accept, usually for lack of file descriptors, so that evicted connections can release theirs.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long shutdown waits for aborted connections to end.
const ABORT_TIMEOUT: Duration = Duration::from_secs(2);
/// Limit on the request line and headers. The longest path, percent-encoded, takes a fifth of it.
const MAX_HEADER_BYTES: usize = 64 * 1024;
/// The most bytes that hyper reads or queues for writing at once. A download that nobody reads holds this much.
const MAX_BUFFER: usize = 128 * 1024;

/// Serves until `stop`, then lets the requests in flight finish for `grace`. When it is dropped, all its connections
/// end.
pub async fn serve_on<S, B>(
    socket: ListenSocket,
    limiter: ConnectionLimiter,
    tls: Option<ListenerTls>,
    service: S,
    stop: CancellationToken,
    grace: Duration,
) where
    S: Service<Request<TimedRequestBody>, Response = Response<B>, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    serve_boxed(socket, limiter, tls, handler::boxed(service), stop, grace).await;
}

#[inline(never)]
fn serve_boxed(
    socket: ListenSocket,
    limiter: ConnectionLimiter,
    tls: Option<ListenerTls>,
    service: RequestHandler,
    stop: CancellationToken,
    grace: Duration,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = TaskTracker::new();
        let abort = CancellationToken::new();
        let _abort_when_dropped = abort.clone().drop_guard();
        match socket.0 {
            SocketKind::Tcp(mut source) => {
                while let Some(accepted) = unless_cancelled(&stop, source.accept()).await {
                    let Some((stream, slot)) = admit_connection(&limiter, accepted).await else { continue };
                    let (service, stop, abort, tls) = (service.clone(), stop.clone(), abort.clone(), tls.clone());
                    task::spawn(connections.track_future(async move {
                        let connection = pin!(serve_connection(stream, slot.lease(), tls, service, stop));
                        until_evicted(slot.lease(), &abort, connection).await;
                    }));
                }
            }
            SocketKind::Simulated { mut requests, .. } if IS_POSSIBLE => {
                while let Some(Some(incoming)) = unless_cancelled(&stop, requests.recv()).await {
                    let Some(slot) = limiter.admit(incoming.from) else { continue };
                    let (service, abort, tls) = (service.clone(), abort.clone(), tls.clone());
                    task::spawn(connections.track_future(async move {
                        let connection = pin!(simulated::serve(incoming, slot.lease(), tls, service));
                        until_evicted(slot.lease(), &abort, connection).await;
                    }));
                }
            }
            SocketKind::Simulated { .. } => {}
        }
        connections.close();
        if tokio::time::timeout(grace, connections.wait()).await.is_err() {
            tracing::warn!(
                listener = limiter.name(),
                "aborting requests that did not finish before the shutdown timeout"
            );
            abort.cancel();
            // A task that is blocked on a disk does not notice the abort.
            _ = tokio::time::timeout(ABORT_TIMEOUT, connections.wait()).await;
        }
    })
}

/// `None` once `stop` is cancelled, even if `work` is ready.
async fn unless_cancelled<T>(stop: &CancellationToken, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = stop.cancelled() => None,
        done = work => Some(done),
    }
}

/// Runs a connection until it ends, loses its slot or is aborted.
async fn until_evicted(
    lease: &ConnectionLease,
    abort: &CancellationToken,
    connection: Pin<&mut impl Future<Output = ()>>,
) {
    unless_cancelled(abort, unless_cancelled(&lease.evicted(), connection)).await;
}

async fn admit_connection(
    limiter: &ConnectionLimiter,
    accepted: io::Result<(TcpStream, SocketAddr)>,
) -> Option<(TcpStream, ConnectionSlot)> {
    let (stream, from) = match accepted {
        Ok(accepted) => accepted,
        Err(error) => {
            limiter.free_descriptors();
            tracing::warn!(listener = limiter.name(), %error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_PAUSE).await;
            return None;
        }
    };
    // Otherwise a small response waits up to 40 ms for the acknowledgement of the previous one.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(listener = limiter.name(), %error, "a connection closed immediately");
        return None;
    }
    Some((stream, limiter.admit(from)?))
}

/// Completes the TLS handshake, if any, and serves the connection.
async fn serve_connection(
    stream: TcpStream,
    lease: &ConnectionLease,
    tls: Option<ListenerTls>,
    service: RequestHandler,
    stop: CancellationToken,
) {
    match tls {
        None => serve_http1(stream, None, lease, service, stop).await,
        // This case does not occur, because a simulated process accepts no TCP connections.
        Some(ListenerTls(ListenerTlsKind::Simulated { .. })) => {}
        Some(ListenerTls(ListenerTlsKind::Real(handshake))) => {
            let Some(stream) = tls::reject_plain_http(stream, lease).await else { return };
            let Some((stream, peer)) = tls::accept(ReadAheadStream::new(stream), lease, &handshake).await else {
                return;
            };
            // A certificate of this cluster authenticates the connection.
            if peer.is_some()
                && let Err(crowded) = lease.authenticate(ClientKind::Member)
            {
                tracing::warn!(?crowded, "no connection slot for a cluster member: this is a bug");
            }
            if tls::is_http2(&stream) {
                return http2::serve(stream, lease, service, stop).await;
            }
            serve_http1(stream, peer, lease, service, stop).await;
        }
    }
}

/// Serves an HTTP/1.1 connection until it ends. `peer` is added to the extensions of each request.
async fn serve_http1(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    peer: Option<AuthenticatedPeer>,
    lease: &ConnectionLease,
    service: RequestHandler,
    stop: CancellationToken,
) {
    let io = TokioIo::new(TimeoutStream::new(stream, lease.clone()));
    let service = service_fn(|request: Request<hyper::body::Incoming>| {
        let (request_guard, response_guard, was_idle) = lease.begin_request();
        let mut request = request.map(|body| TimedRequestBody::new(body, lease.clone(), request_guard));
        lease.annotate(&mut request, was_idle);
        if let Some(peer) = &peer {
            request.extensions_mut().insert(peer.clone());
        }
        let response = service(request);
        async move { response.await.map(|response| response.map(|body| TrackedResponseBody::new(body, response_guard))) }
    });
    let mut builder = http1::Builder::new();
    // `TimeoutStream` enforces the header timeout, because it can distinguish an idle connection from incomplete
    // headers.
    builder.header_read_timeout(None).max_header_size(MAX_HEADER_BYTES).max_buf_size(MAX_BUFFER);
    let mut connection = pin!(builder.serve_connection(io, service));
    let result = tokio::select! {
        result = self_wake::absorb(connection.as_mut()) => result,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = result {
        tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "connection failed");
    }
}

#[cfg(test)]
mod tests;
