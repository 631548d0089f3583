//! The id of the request being handled. Outgoing calls forward it, so that one id appears in the logs of all machines.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::Stream;

tokio::task_local! {
    static CURRENT: Arc<str>;
}

/// Runs `handler` with `id` as the current request id. Spawned tasks do not inherit the id.
pub async fn in_request<F: Future>(id: &str, handler: F) -> F::Output {
    CURRENT.scope(Arc::from(id), handler).await
}

/// The id of the request that the current task is handling.
pub fn current() -> Option<Arc<str>> {
    CURRENT.try_with(Arc::clone).ok()
}

/// Wraps a stream so that it keeps the current request id after the response headers are sent.
pub fn with_current_id<S: Stream + Unpin>(stream: S) -> RequestIdStream<S> {
    RequestIdStream { id: current(), stream }
}

/// A stream that is polled with a captured request id.
#[derive(Debug)]
pub struct RequestIdStream<S> {
    id: Option<Arc<str>>,
    stream: S,
}

impl<S: Stream + Unpin> Stream for RequestIdStream<S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<S::Item>> {
        match self.id.clone() {
            Some(id) => CURRENT.sync_scope(id, || Pin::new(&mut self.stream).poll_next(cx)),
            None => Pin::new(&mut self.stream).poll_next(cx),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;

    use super::*;

    #[tokio::test]
    async fn id_is_visible_in_handler_and_streams_that_outlive_it() {
        assert_eq!(current(), None);
        let seen = |()| current().map(|id| id.to_string());
        let stream = in_request("a-1", async {
            assert_eq!(current().as_deref(), Some("a-1"));
            with_current_id(futures_util::stream::iter([()]).map(seen))
        });
        let mut stream = stream.await;
        assert_eq!(current(), None);
        assert_eq!(stream.next().await, Some(Some("a-1".to_owned())));
    }
}
