//! The serving side of a channel: a connection from another node that multiplexes calls.

use std::collections::HashMap;
use std::error::Error;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use futures_util::future::{AbortHandle, BoxFuture, abortable};
use futures_util::stream::FuturesUnordered;
use http_body::Body;

use super::MAX_BODY_BYTES;
use super::frames::{CANCEL, ChannelFrame, ChannelFrameReader, MAX_IN_FLIGHT, REFUSAL, RESPONSE, WRITE_BATCH_BYTES};
use ringmaster_listener::TimedRequestBody;

/// No more calls are read while those in flight total this many bytes.
const MAX_BYTES_IN_FLIGHT: usize = 2 * MAX_BODY_BYTES;

type BoxError = Box<dyn Error + Send + Sync>;
/// Resolves to a call's response, or to the reason for refusing it.
pub(super) type CallFuture = BoxFuture<'static, Result<Bytes, String>>;

/// The body of a channel's response. Polling it reads and runs the calls, so they end with the connection.
pub(super) struct ChannelResponseBody<S> {
    /// `None` once the request body has ended.
    calls: Option<TimedRequestBody>,
    frames: ChannelFrameReader,
    serve: S,
    /// Each future yields the size of its call and the response frame.
    in_flight: FuturesUnordered<BoxFuture<'static, (usize, ChannelFrame)>>,
    bytes_in_flight: usize,
    cancels: HashMap<u64, AbortHandle>,
}

impl<S: Fn(u8, Bytes) -> CallFuture> ChannelResponseBody<S> {
    /// `serve` gets the kind and the body of each call.
    pub(super) fn new(calls: TimedRequestBody, serve: S) -> Self {
        Self {
            calls: Some(calls),
            frames: ChannelFrameReader::new(),
            serve,
            in_flight: FuturesUnordered::new(),
            bytes_in_flight: 0,
            cancels: HashMap::new(),
        }
    }

    /// Starts the calls that have arrived, up to the in-flight limits.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), BoxError> {
        // Allow one more than the caller's limit, so that a caller at its limit can still cancel.
        while self.in_flight.len() <= MAX_IN_FLIGHT && self.bytes_in_flight < MAX_BYTES_IN_FLIGHT {
            if let Some(frame) = self.frames.next()? {
                self.dispatch(frame);
                continue;
            }
            match self.calls.as_mut().map(|calls| Pin::new(calls).poll_frame(cx)) {
                Some(Poll::Ready(Some(piece))) => self.frames.feed(&piece?.into_data().unwrap_or_default()),
                Some(Poll::Ready(None)) => self.calls = None,
                Some(Poll::Pending) | None => break,
            }
        }
        Ok(())
    }

    fn dispatch(&mut self, ChannelFrame { number, kind, body }: ChannelFrame) {
        if kind == CANCEL {
            self.cancels.get(&number).inspect(|cancel| cancel.abort());
            return;
        }
        let (bytes, (served, cancel)) = (body.len(), abortable((self.serve)(kind, body)));
        self.bytes_in_flight += bytes;
        self.cancels.insert(number, cancel);
        self.in_flight
            .push(Box::pin(async move { (bytes, response_frame(number, served.await.unwrap_or(Ok(Bytes::new())))) }));
    }
}

fn response_frame(number: u64, served: Result<Bytes, String>) -> ChannelFrame {
    match served {
        Ok(body) if body.len() <= MAX_BODY_BYTES => ChannelFrame { number, kind: RESPONSE, body },
        // An oversized response must not become a refusal, because the call has taken effect. An empty body fails to
        // decode, so the caller treats the outcome as unknown.
        Ok(_) => ChannelFrame { number, kind: RESPONSE, body: Bytes::new() },
        Err(reason) => ChannelFrame { number, kind: REFUSAL, body: reason.into() },
    }
}

impl<S: Fn(u8, Bytes) -> CallFuture + Unpin> Body for ChannelResponseBody<S> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, BoxError>>> {
        self.read(cx)?;
        let mut ready = BytesMut::new();
        while ready.len() < WRITE_BATCH_BYTES
            && let Poll::Ready(Some((bytes, response))) = self.in_flight.poll_next_unpin(cx)
        {
            self.bytes_in_flight -= bytes;
            self.cancels.remove(&response.number);
            response.write(&mut ready);
        }
        if !ready.is_empty() {
            return Poll::Ready(Some(Ok(http_body::Frame::data(ready.freeze()))));
        }
        if self.calls.is_none() && self.in_flight.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    }
}
