//! A response body that owns its connection. Reading the body drives the connection, so no frame crosses between tasks.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::FutureExt as _;
use http_body::{Body, Frame, SizeHint};
use hyper::body::Incoming;

use super::{ConnectionPool, PooledConnection};
use crate::identity::MemberIdentity;

/// Returns the connection to the pool with the last frame. Dropping the body earlier closes the connection.
pub(super) struct PooledResponseBody {
    body: Incoming,
    connection: Option<Box<PooledConnection>>,
    pool: ConnectionPool,
    peer: MemberIdentity,
}

impl PooledResponseBody {
    pub(super) fn new(
        body: Incoming,
        connection: Box<PooledConnection>,
        pool: ConnectionPool,
        peer: MemberIdentity,
    ) -> Self {
        Self { body, connection: Some(connection), pool, peer }
    }

    fn release(&mut self) {
        // If the server responded before it had read the whole request, the connection is still sending and cannot be
        // reused.
        if let Some(mut connection) = self.connection.take()
            && connection.is_ready()
        {
            self.pool.release(self.peer, connection);
        }
    }
}

impl Body for PooledResponseBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let mut frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_pending() {
            let driver = self.connection.as_mut().and_then(|connection| connection.driver.as_mut());
            if driver.is_some_and(|driver| driver.poll_unpin(cx).is_ready()) {
                self.connection = None;
            }
            frame = Pin::new(&mut self.body).poll_frame(cx);
        }
        // Release the connection with the last byte, because a reader that knows the length does not poll again.
        if matches!(frame, Poll::Ready(None)) || self.body.is_end_stream() {
            self.release();
        }
        frame
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
