//! Aligns a body to 64-byte blocks, and holds back the remainder.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use futures_util::{Stream, StreamExt};

/// The block size of SHA-256. Every extent except a file's last is a multiple of it.
const BLOCK_BYTES: usize = 64;

/// Yields only whole blocks of a body, except at the end of the file.
pub struct BlockAlignedBody<'a, S> {
    body: &'a mut S,
    /// The end of the file, as an offset in `body`. A partial block that ends there is yielded too.
    end: Option<u64>,
    /// The bytes read from `body` so far.
    taken: u64,
    remainder: BytesMut,
    next: Option<Bytes>,
    ended: bool,
}

impl<'a, S, E> BlockAlignedBody<'a, S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    pub fn new(body: &'a mut S, end: Option<u64>) -> Self {
        Self { body, end, taken: 0, remainder: BytesMut::new(), next: None, ended: false }
    }

    /// Waits for the next block. Returns false if the body ends first.
    ///
    /// # Errors
    /// When reading the body fails.
    pub async fn has_some(&mut self) -> Result<bool, E> {
        while self.next.is_none() && !self.ended {
            match self.body.next().await {
                Some(frame) => self.take(frame?),
                None => self.ended = true,
            }
        }
        Ok(self.next.is_some())
    }

    /// The bytes held back, which are less than one block.
    pub fn left(&self) -> Vec<u8> {
        self.remainder.to_vec()
    }

    fn take(&mut self, frame: Bytes) {
        self.taken += frame.len() as u64;
        let all = if self.remainder.is_empty() {
            frame
        } else {
            self.remainder.extend_from_slice(&frame);
            std::mem::take(&mut self.remainder).freeze()
        };
        let aligned = if self.end == Some(self.taken) { all.len() } else { all.len() - all.len() % BLOCK_BYTES };
        self.remainder.extend_from_slice(&all[aligned..]);
        if aligned > 0 {
            self.next = Some(all.slice(..aligned));
        }
    }
}

impl<S, E> Stream for BlockAlignedBody<'_, S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
{
    type Item = Result<Bytes, E>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        loop {
            if let Some(bytes) = this.next.take() {
                return Poll::Ready(Some(Ok(bytes)));
            }
            if this.ended {
                return Poll::Ready(None);
            }
            match ready!(Pin::new(&mut *this.body).poll_next(cx)) {
                Some(Ok(frame)) => this.take(frame),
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
    async fn yields_whole_blocks_and_keeps_the_remainder() {
        for (frames, end) in [
            (&[1_usize, 62, 1, 64, 65, 0, 200][..], None),
            (&[1, 62, 1, 64, 65, 0, 200], Some(393)),
            (&[10], None),
            (&[10], Some(10)),
            (&[10, 3], Some(100)),
            (&[], None),
        ] {
            let all: Vec<u8> = (0..frames.iter().sum::<usize>()).map(|at| at as u8).collect();
            let mut left = Bytes::from(all.clone());
            let mut body = stream::iter(frames.iter().map(|size| Ok::<_, Infallible>(left.split_to(*size))));
            let mut even = BlockAlignedBody::new(&mut body, end);
            let some = even.has_some().await.expect("whole");
            let given: Vec<Bytes> = even.by_ref().map(|frame| frame.expect("whole")).collect().await;
            let given = given.concat();
            assert_eq!(some, !given.is_empty(), "{frames:?}");
            let whole = end == Some(all.len() as u64);
            assert!(whole || given.len() % BLOCK_BYTES == 0, "{frames:?}");
            assert_eq!([&given[..], &even.left()].concat(), all, "{frames:?}");
            assert!(if whole { even.left().is_empty() } else { even.left().len() < BLOCK_BYTES }, "{frames:?}");
        }
    }
}
