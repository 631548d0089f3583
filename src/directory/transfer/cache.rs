//! An in-memory cache of small, frequently read blobs.
//!
//! Every read still checks permission and looks up the file's blob. Blobs are immutable, so cached bytes need no file
//! server. Blobs that are read once do not evict frequently read ones.

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::hooks::{DirectoryRarePath, tuned_count};
use ringmaster_domain::BlobId;
use ringmaster_telemetry::{Counter, Metrics};

const MAX_BLOB_BYTES: u64 = 64 * 1024;
const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// Caches complete blobs, up to a total size in bytes.
#[derive(Debug)]
pub(crate) struct BlobCache {
    blobs: Cache<BlobId, Bytes, BlobWeighter>,
    hits: Counter,
}

#[derive(Clone, Debug)]
struct BlobWeighter;

impl Weighter<BlobId, Bytes> for BlobWeighter {
    fn weight(&self, _: &BlobId, bytes: &Bytes) -> u64 {
        bytes.len() as u64 + ENTRY_OVERHEAD_BYTES
    }
}

impl BlobCache {
    pub(crate) fn new(max_bytes: u64, metrics: &Metrics) -> Self {
        let expected = usize::try_from(max_bytes / 4096).unwrap_or(usize::MAX);
        // The simulator expects only 16 items, which gives the cache a single shard. Its evictions then depend neither
        // on the hasher nor on the number of cores.
        let expected = tuned_count("expected cached blobs", expected, 16..=16);
        let hits =
            metrics.counter("ringmaster_reads_from_memory_total", "Reads of small files served from the node's cache");
        Self { blobs: Cache::with_weighter(expected, max_bytes, BlobWeighter), hits }
    }

    pub(crate) fn get(&self, blob_id: BlobId) -> Option<Bytes> {
        let bytes = self.blobs.get(&blob_id)?;
        DirectoryRarePath::ReadFromCache.reached();
        self.hits.inc();
        Some(bytes)
    }

    pub(crate) const fn is_cacheable(size: u64) -> bool {
        size <= MAX_BLOB_BYTES
    }

    pub(crate) fn insert(&self, blob_id: BlobId, bytes: &Bytes) {
        // Copy the bytes, because they may be a slice that keeps a larger buffer alive.
        self.blobs.insert(blob_id, Bytes::copy_from_slice(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stays_within_capacity_and_keeps_hot_blobs() {
        let cache = BlobCache::new(1 << 20, &Metrics::new());
        let bytes = Bytes::from(vec![7; 4096]);
        cache.insert(BlobId(0), &bytes);
        for id in 1..10_000 {
            assert_eq!(cache.get(BlobId(0)).as_ref(), Some(&bytes), "{id}");
            cache.insert(BlobId(id), &bytes);
        }
        assert!(cache.blobs.weight() <= 1 << 20);
        let off = BlobCache::new(0, &Metrics::new());
        off.insert(BlobId(0), &bytes);
        assert_eq!(off.get(BlobId(0)), None);
    }
}
