//! Drains the unread body of a rejected request (lingering close).

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody as _};
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Version, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::{Stream, StreamExt};

use ringmaster_platform::task;

/// Maximum time to drain a rejected body. A client that is still sending when its connection closes often sees a reset
/// instead of the error response.
const LINGER_TIMEOUT: Duration = Duration::from_secs(30);
/// Draining stops if the client sends nothing for this long.
const LINGER_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the client waits for `100 Continue` before it sends the body.
pub(crate) fn expects_continue(headers: &HeaderMap) -> bool {
    headers.get(header::EXPECT).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"100-continue"))
}

/// Drains a rejected body in the background, so that the client can read the error. Does nothing if the client waits
/// for `100 Continue`, because reading would prompt it to send.
pub(crate) fn linger(body: Body, headers: &HeaderMap) {
    if expects_continue(headers) {
        return;
    }
    task::spawn(drain(body.into_data_stream()));
}

/// Tracks a request whose client waits for `100 Continue`, which hyper sends when the body is first read.
pub(super) struct ContinueTracker {
    /// Whether the body has been polled. `None` if the client is not waiting to send a body.
    continued: Option<Arc<AtomicBool>>,
}

impl ContinueTracker {
    /// Wraps the body so that it is drained if the request is rejected after `100 Continue`, when the client is already
    /// sending.
    pub(super) fn watch(request: &mut Request) -> Self {
        if !expects_continue(request.headers())
            || request.version() != Version::HTTP_11
            || request.body().is_end_stream()
        {
            return Self { continued: None };
        }
        let continued = Arc::new(AtomicBool::new(false));
        let (mut body, flag) =
            (DrainOnDropBody::new(std::mem::take(request.body_mut()), request.headers()), continued.clone());
        *request.body_mut() = Body::from_stream(futures_util::stream::poll_fn(move |cx| {
            flag.store(true, Ordering::Relaxed);
            body.poll_next_unpin(cx)
        }));
        Self { continued: Some(continued) }
    }

    /// Adds `Connection: close` if `100 Continue` was never sent. The client then withholds the body, so its next
    /// request would be read as that body.
    pub(super) fn close_if_unread(self, response: &mut Response) {
        if self.continued.is_some_and(|continued| !continued.load(Ordering::Relaxed)) {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
}

async fn drain(mut rest: BodyDataStream) {
    let drain = async { while let Ok(Some(Ok(_))) = tokio::time::timeout(LINGER_IDLE_TIMEOUT, rest.next()).await {} };
    let _ = tokio::time::timeout(LINGER_TIMEOUT, drain).await;
}

/// A body for consumers that take ownership of it, such as the form parser. On drop, the unread remainder is drained as
/// in [`linger`].
pub(crate) struct DrainOnDropBody {
    /// `None` once the body has ended.
    body: Option<BodyDataStream>,
    /// True if the client did not wait for `100 Continue`, or if polling the body has caused `100 Continue` to be sent.
    client_is_sending: bool,
}

impl DrainOnDropBody {
    pub(crate) fn new(body: Body, headers: &HeaderMap) -> Self {
        Self { body: Some(body.into_data_stream()), client_is_sending: !expects_continue(headers) }
    }
}

impl Stream for DrainOnDropBody {
    type Item = Result<Bytes, axum::Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.client_is_sending = true;
        let Some(body) = &mut self.body else { return Poll::Ready(None) };
        let polled = Pin::new(body).poll_next(cx);
        if matches!(polled, Poll::Ready(None | Some(Err(_)))) {
            self.body = None;
        }
        polled
    }
}

impl Drop for DrainOnDropBody {
    fn drop(&mut self) {
        if let (Some(rest), true, Ok(_)) =
            (self.body.take(), self.client_is_sending, tokio::runtime::Handle::try_current())
        {
            task::spawn(drain(rest));
        }
    }
}
