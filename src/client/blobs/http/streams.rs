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
use super::{BlobError, Body};
use crate::blobs::cancelled;
use ringmaster_protocol::blob::Digests;
use ringmaster_types::ServerId;

/// Records the byte count and any failure of an outgoing body.
#[derive(Clone, Default)]
pub(super) struct Sent(Arc<SentState>);

#[derive(Default)]
struct SentState {
    bytes: AtomicU64,
    failure: Mutex<Option<BlobError>>,
}

impl Sent {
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
    body: Body,
    length: Option<u64>,
    digests: Option<BoxFuture<'static, Option<Digests>>>,
) -> (reqwest::Body, Sent) {
    let sent = Sent::default();
    let frames = stream::unfold(Some((body, digests, sent.clone())), move |state| async move {
        let (mut body, digests, sent) = state?;
        let piece = match body.next().await {
            Some(Ok(piece)) => piece,
            Some(Err(error)) => return Some((Err(sent.fail(error)), None)),
            None => {
                let bytes = sent.bytes();
                if let Some(announced) = length.filter(|length| *length != bytes) {
                    let error = BlobError::BodyBroken(format!("it ended after {bytes} of {announced} bytes"));
                    return Some((Err(sent.fail(error)), None));
                }
                return Some((digests?.await.map(trailers).ok_or_else(|| sent.fail(cancelled())), None));
            }
        };
        let bytes = sent.add(piece.len());
        if let Some(length) = length.filter(|length| *length < bytes) {
            let error = BlobError::BodyBroken(format!("it is longer than the declared {length} bytes"));
            return Some((Err(sent.fail(error)), None));
        }
        Some((Ok(Frame::data(piece)), Some((body, digests, sent))))
    });
    (reqwest::Body::wrap(Frames(Mutex::new(frames.boxed()))), sent)
}

fn trailers(digests: Digests) -> Frame<Bytes> {
    let field = |(name, value): (&'static str, String)| {
        (HeaderName::from_static(name), HeaderValue::try_from(value).expect("it is hexadecimal"))
    };
    Frame::trailers(digests.trailers().into_iter().map(field).collect())
}

/// A body that can end with trailers. The mutex only makes it `Sync`, which reqwest requires.
struct Frames(Mutex<BoxStream<'static, io::Result<Frame<Bytes>>>>);

impl http_body::Body for Frames {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.get_mut().poll_next_unpin(context)
    }
}

/// Streams a response body. Fails unless it has exactly `length` bytes, or if no data arrives for `stall_timeout`.
pub(super) fn complete(server_id: ServerId, length: u64, stall: Duration, response: Response) -> Body {
    let state = Some((response.bytes_stream().boxed(), 0_u64));
    stream::unfold(state, move |state| async move {
        let (mut pieces, before) = state?;
        let broken = |cause: String| Some((Err(BlobError::Unreachable { server_id, cause }), None));
        match tokio::time::timeout(stall, pieces.next()).await {
            Err(_) => broken(format!("no data was received for {} s", stall.as_secs())),
            Ok(Some(Err(error))) => Some((Err(unreachable(server_id, &error.into())), None)),
            Ok(None) if before == length => None,
            Ok(None) => broken(format!("it was interrupted after {before} of {length} bytes")),
            Ok(Some(Ok(piece))) => {
                let bytes = before + piece.len() as u64;
                if bytes > length {
                    return broken(format!("it sent more than the declared {length} bytes"));
                }
                Some((Ok(piece), Some((pieces, bytes))))
            }
        }
    })
    .boxed()
}
