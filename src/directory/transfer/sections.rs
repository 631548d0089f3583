//! Splits one body into consecutive sections, one per extent.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::{Stream, StreamExt};

/// A body that is read in sections of bounded length. The stream ends with each section, and continues after the next
/// `begin`.
pub struct SectionedBody<'a, S> {
    rest: &'a mut S,
    /// Bytes that were received but not yielded yet.
    buffered: Bytes,
    /// The bytes left in the current section.
    remaining: u64,
    ended: bool,
}

impl<'a, S, E> SectionedBody<'a, S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    /// `before` is prepended to `body`.
    pub fn new(before: Bytes, body: &'a mut S) -> Self {
        Self { rest: body, buffered: before, remaining: 0, ended: false }
    }

    /// Begins the next section, of at most `bytes`.
    pub fn begin(&mut self, bytes: u64) {
        self.remaining = bytes;
    }

    /// Whether more data follows. Waits for the next byte or the end of the body.
    ///
    /// # Errors
    /// When reading the body fails.
    pub async fn has_more(&mut self) -> Result<bool, E> {
        while self.buffered.is_empty() && !self.ended {
            match self.rest.next().await {
                Some(frame) => self.buffered = frame?,
                None => self.ended = true,
            }
        }
        Ok(!self.buffered.is_empty())
    }
}

impl<S, E> Stream for SectionedBody<'_, S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    type Item = Result<Bytes, E>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if this.remaining == 0 {
                return Poll::Ready(None);
            }
            if !this.buffered.is_empty() {
                let length = usize::try_from(this.remaining).unwrap_or(usize::MAX).min(this.buffered.len());
                this.remaining -= length as u64;
                return Poll::Ready(Some(Ok(this.buffered.split_to(length))));
            }
            if this.ended {
                return Poll::Ready(None);
            }
            match ready!(Pin::new(&mut *this.rest).poll_next(cx)) {
                Some(Ok(frame)) => this.buffered = frame,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => this.ended = true,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn sections_concatenate_to_the_body() {
        let frames = [5_usize, 0, 7, 64, 1, 0, 23];
        let all: Vec<u8> = (0..frames.iter().sum::<usize>()).map(|at| at as u8).collect();
        for length in [1, 3, 10, 64, 99, 100, 101, 1000] {
            let mut remaining = Bytes::from(all.clone());
            let mut body = stream::iter(frames.map(|size| Ok::<_, Infallible>(remaining.split_to(size))));
            let mut stretches = SectionedBody::new(Bytes::from_static(b"ab"), &mut body);
            let mut found = Vec::new();
            loop {
                stretches.begin(length);
                let stretch: Vec<Bytes> = stretches.by_ref().map(|frame| frame.expect("whole")).collect().await;
                let stretch = stretch.concat();
                let more = stretches.has_more().await.expect("whole");
                assert!(stretch.len() as u64 == length || !more, "{length}");
                found.extend_from_slice(&stretch);
                if !more {
                    break;
                }
            }
            assert_eq!(found, [b"ab", &all[..]].concat(), "{length}");
        }
    }
}
