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

use super::admission::{InFlightRequest, Lease};
use ringmaster_trust::simulated::Received;

type BoxError = Box<dyn Error + Send + Sync>;

/// A request body that fails if it arrives too slowly. An unauthenticated client must keep up a minimum rate; an
/// authenticated one may pause. Time counts only while the handler waits for the next frame.
pub struct Arriving {
    body: Source,
    lease: Lease,
    in_hand: Option<InFlightRequest>,
    /// Notifies the response body when this body ends or is dropped.
    ends: Option<DropGuard>,
    /// Total time spent waiting for the client, excluding the current wait.
    waited: Duration,
    bytes: u64,
    waits: Option<(Instant, Pin<Box<Sleep>>)>,
}

enum Source {
    Socket(Incoming),
    Simulated(Box<Received>),
}

impl Source {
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

impl Arriving {
    pub(super) fn new(body: Incoming, lease: Lease, in_hand: InFlightRequest) -> Self {
        Self::of(Source::Socket(body), lease, in_hand)
    }

    pub(super) fn simulated(body: Received, lease: Lease, in_hand: InFlightRequest) -> Self {
        Self::of(Source::Simulated(Box::new(body)), lease, in_hand)
    }

    fn of(body: Source, lease: Lease, in_hand: InFlightRequest) -> Self {
        let in_hand = Some(in_hand).filter(|_| !body.is_end_stream());
        Self { body, lease, in_hand, ends: None, waited: Duration::ZERO, bytes: 0, waits: None }
    }

    /// Cancels `finished` when the body ends or is dropped.
    pub(super) fn telling(mut self, ends: CancellationToken) -> Self {
        self.ends = Some(ends.drop_guard()).filter(|_| !self.body.is_end_stream());
        self
    }

    /// How long to wait for the next frame.
    fn patience(&self) -> Duration {
        let limits = self.lease.limits();
        if !self.lease.is_strange() {
            return limits.pause;
        }
        let earned = Duration::from_secs(self.bytes / limits.slowest.max(1));
        (limits.slack + earned).saturating_sub(self.waited)
    }

    fn came(&mut self) {
        if let Some((since, _)) = self.waits.take() {
            self.waited += since.elapsed();
            self.lease.waits(false);
        }
    }
}

impl Body for Arriving {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        match self.body.poll_frame(cx) {
            Poll::Ready(Some(Ok(frame))) => {
                self.came();
                self.bytes += frame.data_ref().map_or(0, |bytes| bytes.len() as u64);
                Poll::Ready(Some(Ok(frame)))
            }
            Poll::Ready(Some(Err(error))) => {
                self.came();
                self.ends = None;
                Poll::Ready(Some(Err(error)))
            }
            Poll::Ready(None) => {
                self.came();
                (self.in_hand, self.ends) = (None, None);
                Poll::Ready(None)
            }
            Poll::Pending => {
                if self.waits.is_none() {
                    let now = Instant::now();
                    let until = Box::pin(tokio::time::sleep_until(now + self.patience()));
                    self.waits = Some((now, until));
                    self.lease.waits(true);
                }
                let Some((_, until)) = &mut self.waits else { return Poll::Pending };
                ready!(until.as_mut().poll(cx));
                let (strange, waited) = (self.lease.is_strange(), self.patience());
                self.came();
                self.lease.gives_up(if strange { "slow" } else { "paused" });
                let text = if strange {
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

impl Drop for Arriving {
    fn drop(&mut self) {
        self.came();
    }
}

/// A response body. The request counts as in flight until this body ends or is dropped.
pub(super) struct Leaving<B> {
    body: B,
    in_hand: Option<InFlightRequest>,
}

impl<B: Body> Leaving<B> {
    pub(super) fn new(body: B, in_hand: InFlightRequest) -> Self {
        Self { body, in_hand: Some(in_hand) }
    }
}

impl<B: Body<Data = Bytes> + Unpin> Body for Leaving<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(cx);
        if matches!(polled, Poll::Ready(None)) {
            self.in_hand = None;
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
