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
use super::frames::{ANSWER, CANCEL, ENOUGH_BYTES, Frame, FrameReader, MAX_IN_HAND, REFUSAL};
use ringmaster_listener::Arriving;

/// No more calls are read while those in flight total this many bytes.
const MAX_BYTES_IN_HAND: usize = 2 * MAX_BODY_BYTES;

type BoxError = Box<dyn Error + Send + Sync>;
/// Resolves to a call's response, or to the reason for refusing it.
pub(super) type Served = BoxFuture<'static, Result<Bytes, String>>;

/// The body of a channel's response. Polling it reads and runs the calls, so they end with the connection.
pub(super) struct Answers<S> {
    /// `None` once the request body has ended.
    calls: Option<Arriving>,
    frames: FrameReader,
    serve: S,
    /// Each future yields the size of its call and the response frame.
    in_hand: FuturesUnordered<BoxFuture<'static, (usize, Frame)>>,
    bytes_in_hand: usize,
    cancels: HashMap<u64, AbortHandle>,
}

impl<S: Fn(u8, Bytes) -> Served> Answers<S> {
    /// `serve` gets the kind and the body of each call.
    pub(super) fn new(calls: Arriving, serve: S) -> Self {
        Self {
            calls: Some(calls),
            frames: FrameReader::new(),
            serve,
            in_hand: FuturesUnordered::new(),
            bytes_in_hand: 0,
            cancels: HashMap::new(),
        }
    }

    /// Starts the calls that have arrived, up to the in-flight limits.
    fn read(&mut self, cx: &mut Context<'_>) -> Result<(), BoxError> {
        // Allow one more than the caller's limit, so that a caller at its limit can still cancel.
        while self.in_hand.len() <= MAX_IN_HAND && self.bytes_in_hand < MAX_BYTES_IN_HAND {
            if let Some(frame) = self.frames.next()? {
                self.take(frame);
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

    fn take(&mut self, Frame { number, kind, body }: Frame) {
        if kind == CANCEL {
            self.cancels.get(&number).inspect(|cancel| cancel.abort());
            return;
        }
        let (bytes, (served, cancel)) = (body.len(), abortable((self.serve)(kind, body)));
        self.bytes_in_hand += bytes;
        self.cancels.insert(number, cancel);
        self.in_hand.push(Box::pin(async move { (bytes, answer(number, served.await.unwrap_or(Ok(Bytes::new())))) }));
    }
}

fn answer(number: u64, served: Result<Bytes, String>) -> Frame {
    match served {
        Ok(body) if body.len() <= MAX_BODY_BYTES => Frame { number, kind: ANSWER, body },
        // An oversized response must not become a refusal, because the call has taken effect. An empty body fails to
        // decode, so the caller treats the outcome as unknown.
        Ok(_) => Frame { number, kind: ANSWER, body: Bytes::new() },
        Err(why) => Frame { number, kind: REFUSAL, body: why.into() },
    }
}

impl<S: Fn(u8, Bytes) -> Served + Unpin> Body for Answers<S> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<http_body::Frame<Bytes>, BoxError>>> {
        self.read(cx)?;
        let mut ready = BytesMut::new();
        while ready.len() < ENOUGH_BYTES
            && let Poll::Ready(Some((bytes, answer))) = self.in_hand.poll_next_unpin(cx)
        {
            self.bytes_in_hand -= bytes;
            self.cancels.remove(&answer.number);
            answer.write(&mut ready);
        }
        if !ready.is_empty() {
            return Poll::Ready(Some(Ok(http_body::Frame::data(ready.freeze()))));
        }
        if self.calls.is_none() && self.in_hand.is_empty() { Poll::Ready(None) } else { Poll::Pending }
    }
}
