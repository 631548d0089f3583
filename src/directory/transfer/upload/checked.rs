//! Checks an arriving body against its declared length and digest, and splits it into pieces.

use std::fmt::Display;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};

use super::UploadError;
use crate::hooks::tuned_count;
use crate::transfer::digest::{BodyDigests, BodyHasher, PIECE_BYTES};
use ringmaster_domain::Sha256;

pub(super) struct CheckedUploadBody<S> {
    pub(super) body: S,
    pub(super) hasher: BodyHasher,
    /// The unread part of the last frame.
    pub(super) frame: Bytes,
    pub(super) size: u64,
    pub(super) length: Option<u64>,
    pub(super) max_bytes: u64,
    pub(super) expected_sha256: Option<Sha256>,
}

impl<S, E> CheckedUploadBody<S>
where
    S: Stream<Item = Result<Bytes, E>> + Unpin,
    E: Display,
{
    /// The next piece, of at most [`PIECE_BYTES`]; `None` at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, UploadError> {
        while self.frame.is_empty() {
            let Some(frame) = self.body.next().await else { return Ok(None) };
            self.frame = frame.map_err(|error| UploadError::ClientBroke(error.to_string()))?;
            self.size = self.size.saturating_add(self.frame.len() as u64);
            if self.size > self.max_bytes {
                return Err(UploadError::TooLarge);
            }
            if self.length.is_some_and(|length| self.size > length) {
                return Err(UploadError::ClientBroke("it is longer than its Content-Length".to_owned()));
            }
        }
        let piece =
            self.frame.split_to(self.frame.len().min(tuned_count("upload piece", PIECE_BYTES, 2048..=32 * 1024)));
        self.hasher.update(piece.clone()).await?;
        Ok(Some(piece))
    }

    /// Checks the final length and digest, and returns them.
    pub(super) async fn end(self) -> Result<(u64, BodyDigests), UploadError> {
        if self.length.is_some_and(|length| self.size < length) {
            return Err(UploadError::ClientBroke("it is shorter than its Content-Length".to_owned()));
        }
        let hashed = self.hasher.finish().await?;
        if self.expected_sha256.is_some_and(|expected| expected != hashed.sha256) {
            return Err(UploadError::ChecksumMismatch);
        }
        Ok((self.size, hashed))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;

    #[tokio::test]
    async fn pieces_are_bounded_and_whole() {
        let sizes = [0, 1, PIECE_BYTES - 1, PIECE_BYTES, PIECE_BYTES + 1, 5 * PIECE_BYTES + 3];
        let bytes = vec![9_u8; sizes.iter().sum()];
        let mut rest = Bytes::from(bytes.clone());
        let frames = sizes.map(|size| Ok::<_, String>(rest.split_to(size)));
        let mut body = CheckedUploadBody {
            body: stream::iter(frames),
            hasher: BodyHasher::new(),
            frame: Bytes::new(),
            size: 0,
            length: Some(bytes.len() as u64),
            max_bytes: u64::MAX,
            expected_sha256: None,
        };
        let mut pieces = Vec::new();
        while let Some(piece) = body.next().await.expect("a whole body") {
            pieces.push(piece);
        }
        assert!(pieces.iter().all(|piece| !piece.is_empty() && piece.len() <= PIECE_BYTES));
        assert_eq!(pieces.concat(), bytes);
        assert_eq!(body.end().await.expect("a whole body").1.sha256, ringmaster_platform::hashing::sha256(&bytes));
    }
}
