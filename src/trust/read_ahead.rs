//! Fewer system calls below TLS: rustls asks for 4 KiB at a time, which makes 260,000 reads per GiB.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::io::poll_read_buf;

/// Four TLS records. Larger reads save little more.
const CAPACITY: usize = 64 * 1024;

/// Reads ahead while data arrives in bulk. A connection that waits for data, or gets small requests, has no buffer.
pub struct ReadAheadStream<S> {
    stream: S,
    buffer: BytesMut,
    /// The last read filled the caller's buffer, so more data is probably waiting.
    is_bulk: bool,
}

impl<S> ReadAheadStream<S> {
    pub fn new(stream: S) -> Self {
        Self { stream, buffer: BytesMut::new(), is_bulk: false }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ReadAheadStream<S> {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, out: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let Self { stream, buffer, is_bulk } = self.get_mut();
        if buffer.is_empty() {
            let mut unused = std::mem::take(buffer);
            if !*is_bulk {
                ready!(Pin::new(stream).poll_read(cx, out))?;
                *is_bulk = out.remaining() == 0;
                return Poll::Ready(Ok(()));
            }
            unused.reserve(CAPACITY);
            *is_bulk = ready!(poll_read_buf(Pin::new(stream), cx, &mut unused))? >= out.remaining();
            *buffer = unused;
        }
        let length = buffer.len().min(out.remaining());
        out.put_slice(&buffer[..length]);
        buffer.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ReadAheadStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn passes_every_byte_on_and_holds_no_buffer_while_it_waits() {
        let (mut client, server) = duplex(4 * CAPACITY);
        let (mut server, mut piece) = (ReadAheadStream::new(server), [0; 4096]);
        for size in [1, 4096, 3 * CAPACITY + 5, 10, CAPACITY, 4097] {
            let sent: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            client.write_all(&sent).await.expect("there is room");
            let mut received = Vec::new();
            while received.len() < size {
                let length = server.read(&mut piece).await.expect("it is open");
                received.extend_from_slice(&piece[..length]);
            }
            assert_eq!(received, sent);
            assert!(server.read(&mut piece).now_or_never().is_none());
            assert_eq!(server.buffer.capacity(), 0);
        }
        drop(client);
        assert_eq!(server.read(&mut piece).await.expect("a clean end"), 0);
    }
}
