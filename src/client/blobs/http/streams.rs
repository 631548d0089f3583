//! The bytes of a blob on their way out and in. Neither way may end early without an error.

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

/// What became of a body that is being sent.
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

    /// Why the body broke off, once.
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

/// The body as the HTTP client sends it. An error in it aborts the connection, so that the server never takes a part
/// for the whole; so does another length than was announced, which the client would otherwise cut off in silence.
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

/// The body of an answer. It ends in an error unless it has exactly `length` bytes, and when nothing comes for `stall`.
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
