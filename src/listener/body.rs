//! Wrappers for request and response bodies that enforce timeouts and track requests in flight.

use std::error::Error;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep};

use tokio_util::sync::{CancellationToken, DropGuard};

use super::admission::{BodyGuard, ConnectionLease};
use ringmaster_trust::simulated::SimulatedBody;

type BoxError = Box<dyn Error + Send + Sync>;

/// A request body that fails if it arrives too slowly. An unauthenticated client must keep up a minimum rate; an
/// authenticated one may pause. Time counts only while the handler waits for the next frame.
pub struct TimedRequestBody {
    body: RequestBodySource,
    lease: ConnectionLease,
    guard: Option<BodyGuard>,
    /// Notifies the response body when this body ends or is dropped.
    finished: Option<DropGuard>,
    /// Total time spent waiting for the client, excluding the current wait.
    waited: Duration,
    bytes: u64,
    wait: Option<(Instant, Pin<Box<Sleep>>)>,
}

enum RequestBodySource {
    Socket(Incoming),
    Simulated(Box<SimulatedBody>),
}

impl RequestBodySource {
    fn poll_frame(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self {
            Self::Socket(body) => Pin::new(body).poll_frame(cx).map_err(Into::into),
            Self::Simulated(body) => Pin::new(&mut **body).poll_frame(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Socket(body) => body.is_end_stream(),
            Self::Simulated(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Socket(body) => body.size_hint(),
            Self::Simulated(body) => body.size_hint(),
        }
    }
}

impl TimedRequestBody {
    pub(super) fn new(body: Incoming, lease: ConnectionLease, guard: BodyGuard) -> Self {
        Self::from_source(RequestBodySource::Socket(body), lease, guard)
    }

    pub(super) fn simulated(body: SimulatedBody, lease: ConnectionLease, guard: BodyGuard) -> Self {
        Self::from_source(RequestBodySource::Simulated(Box::new(body)), lease, guard)
    }

    fn from_source(body: RequestBodySource, lease: ConnectionLease, guard: BodyGuard) -> Self {
        let guard = Some(guard).filter(|_| !body.is_end_stream());
        Self { body, lease, guard, finished: None, waited: Duration::ZERO, bytes: 0, wait: None }
    }

    /// Cancels `finished` when the body ends or is dropped.
    pub(super) fn notify_on_end(mut self, finished: CancellationToken) -> Self {
        self.finished = Some(finished.drop_guard()).filter(|_| !self.body.is_end_stream());
        self
    }

    /// How long to wait for the next frame.
    fn timeout(&self) -> Duration {
        let limits = self.lease.limits();
        if !self.lease.is_unauthenticated() {
            return limits.pause;
        }
        let earned = Duration::from_secs(self.bytes / limits.slowest.max(1));
        (limits.slack + earned).saturating_sub(self.waited)
    }

    fn end_wait(&mut self) {
        if let Some((since, _)) = self.wait.take() {
            self.waited += since.elapsed();
            self.lease.waiting(false);
        }
    }
}

impl Body for TimedRequestBody {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.body.poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                self.end_wait();
                self.bytes += frame.data_ref().map_or(0, |bytes| bytes.len() as u64);
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(Some(Err(error))) => {
                self.end_wait();
                self.finished = None;
                Poll::Ready(Some(Err(error)))
            }
            Poll::Ready(None) => {
                self.end_wait();
                (self.guard, self.finished) = (None, None);
                Poll::Ready(None)
            }
            Poll::Pending => {
                if self.wait.is_none() {
                    let now = Instant::now();
                    let timer = Box::pin(tokio::time::sleep_until(now + self.timeout()));
                    self.wait = Some((now, timer));
                    self.lease.waiting(true);
                }
                let Some((_, timer)) = &mut self.wait else { return Poll::Pending };
                ready!(timer.as_mut().poll(cx));
                let (unauthenticated, waited) = (self.lease.is_unauthenticated(), self.timeout());
                self.end_wait();
                self.lease.count_closed(if unauthenticated { "slow" } else { "paused" });
                let text = if unauthenticated {
                    "it arrived too slowly: send it without pauses".to_owned()
                } else {
                    format!("no data arrived for {} s", waited.as_secs())
                };
                Poll::Ready(Some(Err(io::Error::new(io::ErrorKind::TimedOut, text).into())))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for TimedRequestBody {
    fn drop(&mut self) {
        self.end_wait();
    }
}

/// A response body. The request counts as in flight until this body ends or is dropped.
pub(super) struct TrackedResponseBody<B> {
    body: B,
    guard: Option<BodyGuard>,
}

impl<B: Body> TrackedResponseBody<B> {
    pub(super) fn new(body: B, guard: BodyGuard) -> Self {
        Self { body, guard: Some(guard) }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for TrackedResponseBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(polled, Poll::Ready(None)) {
            self.guard = None;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
