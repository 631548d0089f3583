//! Caches recent thumbnails by content. Errors are cached too, so that a bad image is not decoded again on each
//! request.

use std::collections::{BTreeMap, VecDeque};

use super::render::ThumbnailResult;
use ringmaster_domain::UserId;
use ringmaster_domain::response::ContentStat;

/// The memory of an entry apart from its image, rounded up.
const OVERHEAD_BYTES: usize = 256;

/// Identifies the content of the image from which a thumbnail is made.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ThumbnailKey {
    /// Includes the owner, so that the response time does not reveal whether another user has the same image.
    Digest(UserId, [u8; 32]),
    /// The content id and first blob id of a multipart upload, which has no digest.
    Stored(u128, u128),
}

impl ThumbnailKey {
    pub(super) fn of(owner: UserId, content: &ContentStat) -> Self {
        match content.sha256 {
            Some(digest) => Self::Digest(owner, digest.0),
            None => Self::Stored(content.content_id.0, content.blob_id.0),
        }
    }
}

/// Evicts the oldest entries first.
pub(super) struct ThumbnailCache {
    entries: BTreeMap<ThumbnailKey, ThumbnailResult>,
    order: VecDeque<ThumbnailKey>,
    bytes: usize,
    max_bytes: usize,
}

impl ThumbnailCache {
    pub(super) const fn new(max_bytes: usize) -> Self {
        Self { entries: BTreeMap::new(), order: VecDeque::new(), bytes: 0, max_bytes }
    }

    pub(super) fn get(&self, key: &ThumbnailKey) -> Option<ThumbnailResult> {
        self.entries.get(key).cloned()
    }

    pub(super) fn insert(&mut self, key: ThumbnailKey, rendered: ThumbnailResult) {
        if self.entries.contains_key(&key) {
            return;
        }
        self.bytes += cost(&rendered);
        self.entries.insert(key, rendered);
        self.order.push_back(key);
        while self.bytes > self.max_bytes
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.entries.remove(&oldest).as_ref().map_or(0, cost);
        }
    }
}

fn cost(rendered: &ThumbnailResult) -> usize {
    OVERHEAD_BYTES + rendered.as_ref().map_or(0, |thumbnail| thumbnail.bytes.len())
}

#[cfg(test)]
mod tests {
    use super::super::render::{Thumbnail, ThumbnailError};
    use super::*;

    #[test]
    fn evicts_the_oldest_entries_and_counts_refusals() {
        let mut cache = ThumbnailCache::new(3 * (1000 + OVERHEAD_BYTES));
        let key = |id| ThumbnailKey::Stored(id, id);
        for id in [1, 2, 2, 3, 4] {
            cache.insert(key(id), Ok(Thumbnail { media_type: "image/png", bytes: vec![0; 1000].into() }));
        }
        assert_eq!([1, 2, 3, 4].map(|id| cache.get(&key(id)).is_some()), [false, true, true, true]);
        for id in 5..1000 {
            cache.insert(key(id), Err(ThumbnailError::Corrupt));
        }
        assert_eq!(cache.entries.len(), cache.max_bytes / OVERHEAD_BYTES);
    }
}
