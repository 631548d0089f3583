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

use super::MAX_HEADER_BYTES;
use super::admission::ConnectionLease;
use super::body::{TimedRequestBody, TrackedResponseBody};
use super::handler::RequestHandler;
use super::timeouts::TimeoutStream;

/// Concurrent requests per connection. A browser opens a few dozen.
const MAX_STREAMS: u32 = 64;
/// The connection is closed if more streams than this are reset before they are accepted.
const MAX_RESET_STREAMS: usize = 20;
/// Limit on requests cancelled while being handled, minus those completed. A user who scrolls through pictures cancels
/// about one page of them; an abusive client completes none.
const MAX_CANCELLED: u32 = 128;
/// Bytes buffered per response until the client reads them.
const MAX_SEND_BUFFER: usize = 64 * 1024;
/// Flow control window of each stream and of the connection, in bytes. Enough for 100 Mbit/s at 80 ms.
const WINDOW: u32 = 1024 * 1024;
/// Maximum interval between checks for stalled responses.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Tracks the stalled responses and cancelled requests of one connection.
#[derive(Default)]
struct StreamTracker {
    /// For each response that waits for the client, the time when the wait began.
    unread: Mutex<HashMap<u64, Instant>>,
    next_id: AtomicU64,
    cancelled: AtomicU32,
}

impl StreamTracker {
    fn unread(&self) -> MutexGuard<'_, HashMap<u64, Instant>> {
        self.unread.lock()
    }

    /// Completes with the reason when the connection must close: a response has stalled, or too many requests were
    /// cancelled.
    async fn limit_exceeded(&self, lease: &ConnectionLease) -> &'static str {
        loop {
            let limits = lease.limits();
            let timeout = if lease.is_unauthenticated() { limits.stall } else { limits.pause };
            tokio::time::sleep((timeout / 2).clamp(Duration::from_millis(10), MAX_CHECK_INTERVAL)).await;
            if self.cancelled.load(Ordering::Relaxed) > MAX_CANCELLED {
                return "resets";
            }
            if self.unread().values().any(|since| since.elapsed() > timeout) {
                return "stalled";
            }
        }
    }
}

/// Counts a request as completed or cancelled when dropped.
struct StreamGuard {
    tracker: Arc<StreamTracker>,
    done: bool,
}

impl Drop for StreamGuard {
    fn drop(&mut self) {
        let count = |before: u32| Some(if self.done { before.saturating_sub(1) } else { before.saturating_add(1) });
        let _ = self.tracker.cancelled.fetch_update(Ordering::Relaxed, Ordering::Relaxed, count);
    }
}

/// A response body that reports to the tracker while it waits for the client: from each frame that it yields until the
/// next poll.
///
/// It ends only after the request body has been read or discarded, as over HTTP/1.1. Some clients (such as curl 7.88)
/// hang if the response ends first, and report an error if the rest of the request is reset.
struct Http2ResponseBody<B> {
    body: B,
    tracker: Arc<StreamTracker>,
    id: u64,
    /// Cancelled when the request body ends.
    request_ended: CancellationToken,
    request_end_wait: Pin<Box<WaitForCancellationFutureOwned>>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for Http2ResponseBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let id = self.id;
        let polled =
            if self.body.is_end_stream() { Poll::Ready(None) } else { Pin::new(&mut self.body).poll_frame(cx) };
        if matches!(polled, Poll::Ready(Some(Ok(_)))) {
            self.tracker.unread().insert(id, Instant::now());
        } else {
            self.tracker.unread().remove(&id);
        }
        if matches!(polled, Poll::Ready(None)) {
            ready!(self.request_end_wait.as_mut().poll(cx));
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream() && self.request_ended.is_cancelled()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<B> Drop for Http2ResponseBody<B> {
    fn drop(&mut self) {
        self.tracker.unread().remove(&self.id);
    }
}

/// Serves an HTTP/2 connection until it ends.
pub(super) async fn serve(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    lease: &ConnectionLease,
    service: RequestHandler,
    stop: CancellationToken,
) {
    let io = TokioIo::new(TimeoutStream::multiplexed(stream, lease.clone()));
    let tracker = Arc::new(StreamTracker::default());
    let service = service_fn(|request: Request<hyper::body::Incoming>| {
        let (request_guard, response_guard, was_idle) = lease.begin_request();
        let request_ended = CancellationToken::new();
        let mut request = request
            .map(|body| TimedRequestBody::new(body, lease.clone(), request_guard).notify_on_end(request_ended.clone()));
        lease.annotate(&mut request, was_idle);
        let response = service(request);
        let mut guard = StreamGuard { tracker: Arc::clone(&tracker), done: false };
        async move {
            let response = response.await?;
            guard.done = true;
            let (tracker, id) = (Arc::clone(&guard.tracker), guard.tracker.next_id.fetch_add(1, Ordering::Relaxed));
            let request_end_wait = Box::pin(request_ended.clone().cancelled_owned());
            Ok::<_, Infallible>(response.map(|body| Http2ResponseBody {
                body: TrackedResponseBody::new(body, response_guard),
                tracker,
                id,
                request_ended,
                request_end_wait,
            }))
        }
    });
    let mut builder = http2::Builder::new(TokioExecutor::new());
    builder
        .timer(TokioTimer::new())
        .max_concurrent_streams(MAX_STREAMS)
        .max_pending_accept_reset_streams(MAX_RESET_STREAMS)
        .max_local_error_reset_streams(MAX_RESET_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES as u32)
        .max_send_buf_size(MAX_SEND_BUFFER)
        .initial_stream_window_size(WINDOW)
        .initial_connection_window_size(WINDOW);
    let mut connection = std::pin::pin!(builder.serve_connection(io, service));
    let mut stopping = false;
    let result = loop {
        tokio::select! {
            result = connection.as_mut() => break result,
            reason = tracker.limit_exceeded(lease) => {
                lease.count_closed(reason);
                return;
            }
            () = stop.cancelled(), if !stopping => {
                stopping = true;
                connection.as_mut().graceful_shutdown();
            }
        }
    };
    if let Err(error) = result {
        tracing::debug!(listener = lease.listener(), from = %lease.from(), %error, "connection failed");
    }
}

#[cfg(test)]
mod tests;
