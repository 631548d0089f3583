//! Buffers the start of a body, so that an upload whose file servers all fail early can restart on others.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::Stream;

use crate::hooks::tuned_count;

/// Slightly more than an upload buffers for each file server, which is how much it has read by the time it notices that
/// its servers are down.
pub const REPLAY_BUFFER_BYTES: usize = 2 << 20;

/// Each frame counts as at least this many bytes, so that tiny frames cannot multiply the memory used.
const MIN_FRAME_COST: usize = 256;

/// A body that can be rewound until more than [`REPLAY_BUFFER_BYTES`] have been read.
pub struct ReplayableBody<'a, S> {
    rest: &'a mut S,
    /// `None` after the limit was exceeded or the body failed.
    buffer: Option<Vec<Bytes>>,
    size: usize,
    /// The frames yielded since the last rewind.
    position: usize,
    ended: bool,
}

impl<'a, S> ReplayableBody<'a, S> {
    pub fn new(body: &'a mut S) -> Self {
        Self { rest: body, buffer: Some(Vec::new()), size: 0, position: 0, ended: false }
    }

    /// Restarts from the first byte. Returns false if that is no longer possible.
    pub fn rewind(&mut self) -> bool {
        self.position = 0;
        self.buffer.is_some()
    }

    /// All pieces that were read, unless they were too many to keep.
    pub(crate) fn into_buffer(self) -> Option<Vec<Bytes>> {
        self.buffer
    }
}

impl<S, E> Stream for ReplayableBody<'_, S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    type Item = Result<Bytes, E>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        if let Some(replayed) = this.buffer.as_ref().and_then(|buffer| buffer.get(this.position)) {
            this.position += 1;
            return Poll::Ready(Some(Ok(replayed.clone())));
        }
        if this.ended {
            return Poll::Ready(None);
        }
        let frame = ready!(Pin::new(&mut *this.rest).poll_next(cx));
        match &frame {
            Some(Ok(bytes)) => {
                this.size = this.size.saturating_add(bytes.len().max(MIN_FRAME_COST));
                this.position += 1;
                match &mut this.buffer {
                    Some(buffer)
                        if this.size
                            <= tuned_count("bytes kept for a replay", REPLAY_BUFFER_BYTES, 4096..=128 * 1024) =>
                    {
                        buffer.push(bytes.clone())
                    }
                    buffer => *buffer = None,
                }
            }
            Some(Err(_)) => this.buffer = None,
            None => this.ended = true,
        }
        Poll::Ready(frame)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::{StreamExt, stream};

    use super::*;

    #[tokio::test]
    async fn replays_only_within_the_buffer_limit() {
        let mut body = stream::iter([3, 2, 1].map(|at| Ok::<_, Infallible>(Bytes::from(vec![at; 10]))));
        let mut replay = ReplayableBody::new(&mut body);
        assert_eq!(replay.next().await.expect("a frame").expect("whole")[0], 3);
        for _ in 0..2 {
            assert!(replay.rewind());
            let frames: Vec<u8> = replay.by_ref().map(|frame| frame.expect("whole")[0]).collect().await;
            assert_eq!(frames, [3, 2, 1]);
        }
        let mut body =
            stream::iter([0, 1, 2].map(|_| Ok::<_, Infallible>(Bytes::from(vec![0; REPLAY_BUFFER_BYTES / 2]))));
        let mut replay = ReplayableBody::new(&mut body);
        replay.next().await;
        replay.next().await;
        assert!(replay.rewind());
        assert_eq!(replay.by_ref().count().await, 3);
        assert!(!replay.rewind());
    }
}
