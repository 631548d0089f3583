//! Outgoing and incoming blob streams. A stream that ends early always yields an error.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use http::{HeaderName, HeaderValue};
use http_body::Frame;
use parking_lot::Mutex;
use reqwest::Response;

use super::response::unreachable;
use super::{BlobError, BlobStream};
use crate::blobs::cancelled;
use ringmaster_protocol::blob::BlobDigests;
use ringmaster_types::ServerId;

/// Records the byte count and any failure of an outgoing body.
#[derive(Clone, Default)]
pub(super) struct SendTracker(Arc<SendTrackerState>);

#[derive(Default)]
struct SendTrackerState {
    bytes: AtomicU64,
    failure: Mutex<Option<BlobError>>,
}

impl SendTracker {
    pub(super) fn bytes(&self) -> u64 {
        self.0.bytes.load(Ordering::Acquire)
    }

    /// Takes the error that interrupted the body, if any.
    pub(super) fn failure(&self) -> Option<BlobError> {
        self.0.failure.lock().take()
    }

    fn fail(&self, error: BlobError) -> io::Error {
        let text = error.to_string();
        *self.0.failure.lock() = Some(error);
        io::Error::other(text)
    }

    fn add(&self, bytes: usize) -> u64 {
        let bytes = bytes as u64;
        self.0.bytes.fetch_add(bytes, Ordering::AcqRel) + bytes
    }
}

/// Wraps `body` for the HTTP client. An error aborts the connection, so that the server never accepts a partial body.
/// So does a length other than the declared one, which the client would otherwise truncate silently.
pub(super) fn outgoing(
    body: BlobStream,
    length: Option<u64>,
    digests: Option<BoxFuture<'static, Option<BlobDigests>>>,
) -> (reqwest::Body, SendTracker) {
    let sent = SendTracker::default();
    let frames = stream::unfold(Some((body, digests, sent.clone())), move |state| async move {
        let (mut body, digests, sent) = state?;
        let chunk = match body.next().await {
            Some(Ok(chunk)) => chunk,
            Some(Err(error)) => return Some((Err(sent.fail(error)), None)),
            None => {
                let bytes = sent.bytes();
                if let Some(declared) = length.filter(|length| *length != bytes) {
                    let error = BlobError::BodyBroken(format!("it ended after {bytes} of {declared} bytes"));
                    return Some((Err(sent.fail(error)), None));
                }
                return Some((digests?.await.map(trailers).ok_or_else(|| sent.fail(cancelled())), None));
            }
        };
        let bytes = sent.add(chunk.len());
        if let Some(length) = length.filter(|length| *length < bytes) {
            let error = BlobError::BodyBroken(format!("it is longer than the declared {length} bytes"));
            return Some((Err(sent.fail(error)), None));
        }
        Some((Ok(Frame::data(chunk)), Some((body, digests, sent))))
    });
    (reqwest::Body::wrap(BodyWithTrailers(Mutex::new(frames.boxed()))), sent)
}

fn trailers(digests: BlobDigests) -> Frame<Bytes> {
    let field = |(name, value): (&'static str, String)| {
        (HeaderName::from_static(name), HeaderValue::try_from(value).expect("it is hexadecimal"))
    };
    Frame::trailers(digests.trailers().into_iter().map(field).collect())
}

/// A body that can end with trailers. The mutex only makes it `Sync`, which reqwest requires.
struct BodyWithTrailers(Mutex<BoxStream<'static, io::Result<Frame<Bytes>>>>);

impl http_body::Body for BodyWithTrailers {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.get_mut().poll_next_unpin(context)
    }
}

/// Streams a response body. Fails unless it has exactly `length` bytes, or if no data arrives for `stall_timeout`.
pub(super) fn incoming(server_id: ServerId, length: u64, stall_timeout: Duration, response: Response) -> BlobStream {
    let state = Some((response.bytes_stream().boxed(), 0_u64));
    stream::unfold(state, move |state| async move {
        let (mut chunks, received) = state?;
        let broken = |cause: String| Some((Err(BlobError::Unreachable { server_id, cause }), None));
        match tokio::time::timeout(stall_timeout, chunks.next()).await {
            Err(_) => broken(format!("no data was received for {} s", stall_timeout.as_secs())),
            Ok(Some(Err(error))) => Some((Err(unreachable(server_id, &error.into())), None)),
            Ok(None) if received == length => None,
            Ok(None) => broken(format!("it was interrupted after {received} of {length} bytes")),
            Ok(Some(Ok(chunk))) => {
                let bytes = received + chunk.len() as u64;
                if bytes > length {
                    return broken(format!("it sent more than the declared {length} bytes"));
                }
                Some((Ok(chunk), Some((chunks, bytes))))
            }
        }
    })
    .boxed()
}
