//! Timeouts for clients that are slow to send request headers or to read responses.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::admission::ConnectionLease;
use super::fragment::RequestLine;
use super::rejection::HeaderRejection;

/// The most bytes that one read takes from an unauthenticated client. It is just below a power of two, because hyper
/// doubles its buffer whenever a read fills it.
const MAX_UNAUTHENTICATED_READ: usize = 64 * 1024 - 1;

/// Fails a read that waits too long for request headers, and a write that makes no progress for too long. TCP has no
/// such write timeout, so a client that stops reading a download could otherwise hold its file and memory indefinitely.
pub(super) struct TimeoutStream<S> {
    stream: S,
    lease: ConnectionLease,
    /// Runs while waiting for request headers.
    read_timer: Option<Pin<Box<Sleep>>>,
    /// Runs while a write waits.
    write_timer: Option<Pin<Box<Sleep>>>,
    /// Set for HTTP/2, where incoming bytes do not imply the start of request headers.
    is_multiplexed: bool,
    /// The unsent rest of the response that replaces hyper's own response to unparsable headers.
    rejection: Option<Bytes>,
    /// How much of the next request's first line has been read.
    line: RequestLine,
}

impl<S> TimeoutStream<S> {
    pub(super) const fn new(stream: S, lease: ConnectionLease) -> Self {
        Self {
            stream,
            lease,
            read_timer: None,
            write_timer: None,
            is_multiplexed: false,
            rejection: None,
            line: RequestLine::Start,
        }
    }

    /// Wraps an HTTP/2 connection.
    pub(super) fn multiplexed(stream: S, lease: ConnectionLease) -> Self {
        Self { is_multiplexed: true, ..Self::new(stream, lease) }
    }

    /// Whether the current write may be hyper's own response to unparsable headers.
    fn may_be_rejection(&self) -> bool {
        !self.is_multiplexed && self.lease.header_deadline().is_some()
    }

    fn poll_read_timeout(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        // The read timeout applies only after the previous response has been written.
        let Some(deadline) = self.lease.header_deadline().filter(|_| self.write_timer.is_none()) else {
            self.read_timer = None;
            return Poll::Pending;
        };
        let timer = self.read_timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        ready!(timer.as_mut().poll(cx));
        self.lease.count_closed("silent");
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "timed out waiting for the request headers")))
    }

    fn poll_write_timeout(
        &mut self,
        cx: &mut Context<'_>,
        written: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.line = RequestLine::Start;
            if self.write_timer.take().is_some() {
                self.lease.waiting(false);
                // The read timer was suspended during the write, and must now start.
                cx.waker().wake_by_ref();
            }
            return written;
        }
        if self.write_timer.is_none() {
            let limits = self.lease.limits();
            let limit = if self.lease.is_unauthenticated() { limits.stall } else { limits.pause };
            self.write_timer = Some(Box::pin(tokio::time::sleep_until(Instant::now() + limit)));
            self.lease.waiting(true);
        }
        let Some(timer) = &mut self.write_timer else { return Poll::Pending };
        ready!(timer.as_mut().poll(cx));
        self.lease.count_closed("stalled");
        Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, "the client has stopped reading")))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for TimeoutStream<S> {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        // Short reads keep hyper from growing its buffer for a client that has not authenticated.
        let read = if buf.remaining() > MAX_UNAUTHENTICATED_READ && self.lease.is_unauthenticated() {
            let mut limited = ReadBuf::new(buf.initialize_unfilled_to(MAX_UNAUTHENTICATED_READ));
            let read = Pin::new(&mut self.stream).poll_read(cx, &mut limited);
            let length = limited.filled().len();
            buf.advance(length);
            read
        } else {
            Pin::new(&mut self.stream).poll_read(cx, buf)
        };
        match read {
            Poll::Pending => self.poll_read_timeout(cx),
            Poll::Ready(_) => {
                if buf.filled().len() > before && !self.is_multiplexed {
                    self.lease.on_read();
                    if self.line != RequestLine::Done && self.lease.header_deadline().is_some() {
                        self.line.invalidate_fragment(&mut buf.filled_mut()[before..]);
                    }
                }
                self.read_timer = None;
                read
            }
        }
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TimeoutStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        if self.rejection.is_none()
            && self.may_be_rejection()
            && let Some(rejection) = HeaderRejection::detect(buf)
        {
            self.rejection = Some(rejection.response(&self.lease));
        }
        let Some(mut rejection) = self.rejection.take() else {
            let written = Pin::new(&mut self.stream).poll_write(cx, buf);
            return self.poll_write_timeout(cx, written);
        };
        while rejection.has_remaining() {
            let written = Pin::new(&mut self.stream).poll_write(cx, &rejection);
            match self.poll_write_timeout(cx, written) {
                Poll::Ready(Ok(0)) => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                Poll::Ready(Ok(bytes)) => rejection.advance(bytes),
                Poll::Ready(Err(error)) => return Poll::Ready(Err(error)),
                Poll::Pending => {
                    self.rejection = Some(rejection);
                    return Poll::Pending;
                }
            }
        }
        Poll::Ready(Ok(buf.len()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.rejection.is_some() || self.may_be_rejection() {
            let first = bufs.iter().find(|buf| !buf.is_empty()).map_or(&[][..], |buf| buf);
            if self.rejection.is_some() || HeaderRejection::detect(first).is_some() {
                return self.poll_write(cx, first);
            }
        }
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, bufs);
        self.poll_write_timeout(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
