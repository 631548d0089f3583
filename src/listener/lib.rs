//! The HTTP listener behind every port, with its connection limits and timeouts. It knows no routes. Start with [`serve_on`].
//!
//! For each connection it asks the [`ConnectionLimiter`] for a slot, completes the TLS handshake, and passes each
//! request to the router with the `ConnectionLease` in its extensions. The router authenticates the caller and reports
//! that to the lease.
//!
//! When all slots are taken, a new connection evicts the unauthenticated one that has been silent longest. A real client
//! authenticates within milliseconds, so silent connections cannot lock it out, as they could with a queue of permits.
//!
//! Timeouts count only the time spent waiting for the peer: for request headers or for a response to be read
//! (`timeouts`), and for a request body (`body`).

mod admission;
mod body;
pub mod descriptors;
mod fragment;
mod handler;
mod http2;
mod limits;
mod metrics;
pub mod monitoring;
mod origin;
mod pace;
mod rejection;
mod self_wake;
mod sign;
mod simulated;
mod socket;
mod switch;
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

pub use self::admission::Gate;
use self::admission::Held;
pub use self::admission::{Block, Crowded, Lease, Who};
pub use self::body::Arriving;
use self::body::Leaving;
use self::handler::RequestHandler;
pub use self::limits::Limits;
pub use self::limits::Purpose;
pub use self::metrics::Counts;
pub use self::origin::{Origin, Proxies};
use self::pace::Paced;
use self::socket::Bound;
pub use self::socket::{Inlet, Socket};
pub use self::switch::{Routes, switch};
use self::tls::Kind;
pub use self::tls::{Handshake, Tls};
use ringmaster_platform::task;
use ringmaster_trust::{Proven, ReadAhead};
use ringmaster_types::simulation::IS_POSSIBLE;

/// Pause after a failed accept, usually for lack of file descriptors, so that evicted connections can release theirs.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);
/// How long shutdown waits for aborted connections to end.
const CUT_OFF: Duration = Duration::from_secs(2);
/// Limit on the request line and headers. The longest path, percent-encoded, takes a fifth of it.
const MOST_AT_ONCE: usize = 64 * 1024;
/// The most bytes that hyper reads or queues for writing at once. A download that nobody reads holds this much.
const MAX_BUFFER: usize = 128 * 1024;

/// Serves until `stop`, then lets the requests in flight finish for `grace`. When it is dropped, all its connections end.
pub async fn serve_on<S, B>(
    socket: Socket,
    gate: Gate,
    tls: Option<Tls>,
    service: S,
    stop: CancellationToken,
    grace: Duration,
) where
    S: Service<Request<Arriving>, Response = Response<B>, Error = Infallible> + Clone + Send + Sync + 'static,
    S::Future: Send + 'static,
    B: Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn Error + Send + Sync>>,
{
    serve_boxed(socket, gate, tls, handler::boxed(service), stop, grace).await;
}

#[inline(never)]
fn serve_boxed(
    socket: Socket,
    gate: Gate,
    tls: Option<Tls>,
    service: RequestHandler,
    stop: CancellationToken,
    grace: Duration,
) -> BoxFuture<'static, ()> {
    Box::pin(async move {
        let connections = TaskTracker::new();
        let abort = CancellationToken::new();
        let _abort_when_dropped = abort.clone().drop_guard();
        match socket.0 {
            Bound::Tcp(mut source) => {
                while let Some(accepted) = unless(&stop, source.accept()).await {
                    let Some((stream, held)) = let_in(&gate, accepted).await else { continue };
                    let (service, stop, abort, tls) = (service.clone(), stop.clone(), abort.clone(), tls.clone());
                    task::spawn(connections.track_future(async move {
                        let connection = pin!(greet(stream, held.lease(), tls, service, stop));
                        until_cut(held.lease(), &abort, connection).await;
                    }));
                }
            }
            Bound::Simulated { mut requests, .. } if IS_POSSIBLE => {
                while let Some(Some(incoming)) = unless(&stop, requests.recv()).await {
                    let Some(held) = gate.admit(incoming.from) else { continue };
                    let (service, abort, tls) = (service.clone(), abort.clone(), tls.clone());
                    task::spawn(connections.track_future(async move {
                        let connection = pin!(simulated::hold(incoming, held.lease(), tls, service));
                        until_cut(held.lease(), &abort, connection).await;
                    }));
                }
            }
            Bound::Simulated { .. } => {}
        }
        connections.close();
        if tokio::time::timeout(grace, connections.wait()).await.is_err() {
            tracing::warn!(listener = gate.name(), "aborting requests that did not finish before the shutdown timeout");
            abort.cancel();
            // A task that is blocked on a disk does not notice the abort.
            _ = tokio::time::timeout(CUT_OFF, connections.wait()).await;
        }
    })
}

/// `None` once `stop` is cancelled, even if `work` is ready.
async fn unless<T>(stop: &CancellationToken, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = stop.cancelled() => None,
        done = work => Some(done),
    }
}

/// Runs a connection until it ends, loses its slot or is aborted.
async fn until_cut(lease: &Lease, abort: &CancellationToken, connection: Pin<&mut impl Future<Output = ()>>) {
    unless(abort, unless(&lease.cut(), connection)).await;
}

async fn let_in(gate: &Gate, accepted: io::Result<(TcpStream, SocketAddr)>) -> Option<(TcpStream, Held)> {
    let (stream, from) = match accepted {
        Ok(accepted) => accepted,
        Err(error) => {
            gate.make_room();
            tracing::warn!(listener = gate.name(), %error, "cannot accept a connection");
            tokio::time::sleep(ACCEPT_PAUSE).await;
            return None;
        }
    };
    // Otherwise a small response waits up to 40 ms for the acknowledgement of the previous one.
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(listener = gate.name(), %error, "a connection closed immediately");
        return None;
    }
    Some((stream, gate.admit(from)?))
}

/// Completes the TLS handshake, if any, and serves the connection.
async fn greet(stream: TcpStream, lease: &Lease, tls: Option<Tls>, service: RequestHandler, stop: CancellationToken) {
    match tls {
        None => hold(stream, None, lease, service, stop).await,
        // A simulated process has no TCP socket.
        Some(Tls(Kind::Simulated { .. })) => {}
        Some(Tls(Kind::Real(handshake))) => {
            let Some(stream) = tls::unless_plain(stream, lease).await else { return };
            let Some((stream, proven)) = tls::accept(ReadAhead::new(stream), lease, &handshake).await else { return };
            // A certificate of this cluster authenticates the connection.
            if proven.is_some()
                && let Err(crowded) = lease.is_of(Who::Member)
            {
                tracing::warn!(?crowded, "no connection slot for a cluster member: this is a bug");
            }
            if tls::is_http2(&stream) {
                return http2::hold(stream, lease, service, stop).await;
            }
            hold(stream, proven, lease, service, stop).await;
        }
    }
}

/// Serves an HTTP/1.1 connection until it ends. `peer` is added to the extensions of each request.
async fn hold(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    proven: Option<Proven>,
    lease: &Lease,
    service: RequestHandler,
    stop: CancellationToken,
) {
    let io = TokioIo::new(Paced::new(stream, lease.clone()));
    let service = service_fn(|request: Request<hyper::body::Incoming>| {
        let (arriving, leaving, alone) = lease.begin();
        let mut request = request.map(|body| Arriving::new(body, lease.clone(), arriving));
        lease.sign(&mut request, alone);
        if let Some(proven) = &proven {
            request.extensions_mut().insert(proven.clone());
        }
        let answer = service(request);
        async move { answer.await.map(|response| response.map(|body| Leaving::new(body, leaving))) }
    });
    let mut builder = http1::Builder::new();
    // `TimeoutStream` enforces the header timeout, because it can distinguish an idle connection from incomplete
    // headers.
    builder.header_read_timeout(None).max_header_size(MOST_AT_ONCE).max_buf_size(MAX_BUFFER);
    let mut connection = pin!(builder.serve_connection(io, service));
    let ended = tokio::select! {
        ended = self_wake::absorb(connection.as_mut()) => ended,
        () = stop.cancelled() => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "connection failed");
    }
}

#[cfg(test)]
mod tests;
