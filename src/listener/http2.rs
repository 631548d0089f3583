//! Serves connections that have negotiated HTTP/2.
//!
//! HTTP/2 needs further limits: on concurrent requests, on cancelled requests, and on responses that stall while the
//! connection makes progress. `timeouts` sees only the connection, so each response has its own timer here.

use std::collections::HashMap;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body::{Body, Frame, SizeHint};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use parking_lot::{Mutex, MutexGuard};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::MOST_AT_ONCE;
use super::admission::Lease;
use super::body::{Arriving, Leaving};
use super::handler::RequestHandler;
use super::pace::Paced;

/// Concurrent requests per connection. A browser opens a few dozen.
const MOST_STREAMS: u32 = 64;
/// The connection is closed if more streams than this are reset before they are accepted.
const MOST_RESET_UNSEEN: usize = 20;
/// Limit on requests cancelled while being handled, minus those completed. A user who scrolls through pictures cancels
/// about one page of them; an abusive client completes none.
const MOST_CALLED_OFF: u32 = 128;
/// Bytes buffered per response until the client reads them.
const MOST_UNSENT: usize = 64 * 1024;
/// Flow control window of each stream and of the connection, in bytes. Enough for 100 Mbit/s at 80 ms.
const WINDOW: u32 = 1024 * 1024;
/// Maximum interval between checks for stalled responses.
const LOOK: Duration = Duration::from_secs(1);

/// Tracks the stalled responses and cancelled requests of one connection.
#[derive(Default)]
struct Desk {
    /// For each response that waits for the client, the time when the wait began.
    handed: Mutex<HashMap<u64, Instant>>,
    next: AtomicU64,
    called_off: AtomicU32,
}

impl Desk {
    fn handed(&self) -> MutexGuard<'_, HashMap<u64, Instant>> {
        self.handed.lock()
    }

    /// Completes with the reason when the connection must close: a response has stalled, or too many requests were
    /// cancelled.
    async fn wears_out(&self, lease: &Lease) -> &'static str {
        loop {
            let limits = lease.limits();
            let patience = if lease.is_strange() { limits.stall } else { limits.pause };
            tokio::time::sleep((patience / 2).clamp(Duration::from_millis(10), LOOK)).await;
            if self.called_off.load(Ordering::Relaxed) > MOST_CALLED_OFF {
                return "resets";
            }
            if self.handed().values().any(|since| since.elapsed() > patience) {
                return "stalled";
            }
        }
    }
}

/// Counts a request as completed or cancelled when dropped.
struct Work {
    desk: Arc<Desk>,
    done: bool,
}

impl Drop for Work {
    fn drop(&mut self) {
        let count = |before: u32| Some(if self.done { before.saturating_sub(1) } else { before.saturating_add(1) });
        let _ = self.desk.called_off.fetch_update(Ordering::Relaxed, Ordering::Relaxed, count);
    }
}

/// A response body that reports to the tracker while it waits for the client: from each frame that it yields until the
/// next poll.
///
/// It ends only after the request body has been read or discarded, as over HTTP/1.1. Some clients (such as curl 7.88)
/// hang if the response ends first, and report an error if the rest of the request is reset.
struct Taken<B> {
    body: B,
    desk: Arc<Desk>,
    id: u64,
    /// Cancelled when the request body ends.
    ends: CancellationToken,
    waits: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Taken<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let id = self.id;
        let polled =
            if self.body.is_end_stream() { Poll::Ready(None) } else { Pin::new(&mut self.body).poll_frame(cx) };
        if matches!(polled, Poll::Ready(Some(Ok(_)))) {
            self.desk.handed().insert(id, Instant::now());
        } else {
            self.desk.handed().remove(&id);
        }
        if matches!(polled, Poll::Ready(None)) {
            ready!(self.waits.as_mut().poll(cx));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream() && self.ends.is_cancelled()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B> Drop for Taken<B> {
    fn drop(&mut self) {
        self.desk.handed().remove(&self.id);
    }
}

/// Serves an HTTP/2 connection until it ends.
pub(super) async fn hold(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    lease: &Lease,
    service: RequestHandler,
    stop: CancellationToken,
) {
    let io = TokioIo::new(Paced::of_many(stream, lease.clone()));
    let desk = Arc::new(Desk::default());
    let service = service_fn(|request: Request<hyper::body::Incoming>| {
        let (arriving, leaving, alone) = lease.begin();
        let ends = CancellationToken::new();
        let mut request = request.map(|body| Arriving::new(body, lease.clone(), arriving).telling(ends.clone()));
        lease.sign(&mut request, alone);
        let answer = service(request);
        let mut work = Work { desk: Arc::clone(&desk), done: false };
        async move {
            let response = answer.await?;
            work.done = true;
            let (desk, id) = (Arc::clone(&work.desk), work.desk.next.fetch_add(1, Ordering::Relaxed));
            let waits = Box::pin(ends.clone().cancelled_owned());
            Ok::<_, Infallible>(response.map(|body| Taken { body: Leaving::new(body, leaving), desk, id, ends, waits }))
        }
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(MOST_STREAMS)
        .max_pending_accept_reset_streams(MOST_RESET_UNSEEN)
        .max_local_error_reset_streams(MOST_RESET_UNSEEN)
        .max_header_list_size(MOST_AT_ONCE as u32)
        .max_send_buf_size(MOST_UNSENT)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW);
    let mut connection = std::pin::pin!(builder.serve_connection(io, service));
    let mut stopping = false;
    let ended = loop {
        tokio::select! {
            ended = connection.as_mut() => break ended,
            why = desk.wears_out(lease) => {
                lease.gives_up(why);
                return;
            }
            () = stop.cancelled(), if !stopping => {
                stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "connection failed");
    }
}

#[cfg(test)]
mod tests;
