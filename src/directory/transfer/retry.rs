//! Hashes the body of a retried write, to compare it with the original without storing it.

use std::fmt::Display;
use std::pin::pin;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};

use super::digest::BodyHasher;
use super::upload::UploadError;
use ringmaster_domain::Sha256;

/// The size and digest of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodySummary {
    pub size: u64,
    pub sha256: Sha256,
}

/// Reads a body of at most `max_bytes`, and returns only its size and digest.
///
/// # Errors
/// When the body is interrupted or too large.
pub async fn hash_only<E: Display>(
    body: impl Stream<Item = Result<Bytes, E>>,
    max_bytes: u64,
) -> Result<BodySummary, UploadError> {
    let mut body = pin!(body);
    let mut digest = BodyHasher::new();
    let mut size = 0_u64;
    while let Some(frame) = body.next().await {
        let frame = frame.map_err(|error| UploadError::ClientBroke(error.to_string()))?;
        size = size.saturating_add(frame.len() as u64);
        if size > max_bytes {
            return Err(UploadError::TooLarge);
        }
        digest.update(frame).await?;
    }
    Ok(BodySummary { size, sha256: digest.finish().await?.sha256 })
}

#[cfg(test)]
mod tests {
    use futures_util::stream;

    use super::*;
    use crate::transfer::digest::{MAX_INLINE_BYTES, MAX_QUEUED_BYTES};

    fn body(frames: &[usize]) -> (Vec<u8>, Vec<Result<Bytes, String>>) {
        let mut all = Vec::new();
        let mut parts = Vec::new();
        for (at, &length) in frames.iter().enumerate() {
            let frame: Vec<u8> = (0..length).map(|i| (i * 31 + at * 7) as u8).collect();
            all.extend_from_slice(&frame);
            parts.push(Ok(Bytes::from(frame)));
        }
        (all, parts)
    }

    #[tokio::test]
    async fn the_digest_is_that_of_the_bytes_in_order() {
        let tiny = vec![1; 5_000];
        let huge = [3 * 1024 * 1024, 0, 1, MAX_INLINE_BYTES, MAX_INLINE_BYTES - 1, MAX_QUEUED_BYTES + 1, 7];
        for frames in [&[][..], &[0], &[1], &tiny, &huge] {
            let (all, parts) = body(frames);
            let summary = hash_only(stream::iter(parts), u64::MAX).await.expect("a whole body");
            assert_eq!(summary.size, all.len() as u64);
            assert_eq!(summary.sha256, ringmaster_platform::hashing::sha256(&all));
        }
    }

    #[tokio::test]
    async fn a_body_that_is_too_large_or_breaks_off_has_no_digest() {
        let (_, parts) = body(&[5, 6]);
        assert!(hash_only(stream::iter(parts.clone()), 11).await.is_ok());
        assert!(matches!(hash_only(stream::iter(parts.clone()), 10).await, Err(UploadError::TooLarge)));
        let broken = parts.into_iter().chain([Err("gone".to_owned())]);
        assert!(
            matches!(hash_only(stream::iter(broken), 11).await, Err(UploadError::ClientBroke(why)) if why == "gone")
        );
    }
}
