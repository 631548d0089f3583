//! An in-memory cache of small, frequently read blobs.
//!
//! Every read still checks permission and looks up the file's blob. Blobs are immutable, so cached bytes need no file
//! server. Blobs that are read once do not evict frequently read ones.

use bytes::Bytes;
use quick_cache::Weighter;
use quick_cache::sync::Cache;

use crate::hooks::{RarePath, tuned_count};
use ringmaster_domain::BlobId;
use ringmaster_telemetry::{Counter, Metrics};

const LARGEST: u64 = 64 * 1024;
const AROUND: u64 = 128;

/// Caches complete blobs, up to a total size in bytes.
#[derive(Debug)]
pub(crate) struct BlobCache {
    blobs: Cache<BlobId, Bytes, Size>,
    reads: Counter,
}

#[derive(Clone, Debug)]
struct Size;

impl Weighter<BlobId, Bytes> for Size {
    fn weight(&self, _: &BlobId, bytes: &Bytes) -> u64 {
        bytes.len() as u64 + AROUND
    }
}

impl BlobCache {
    pub(crate) fn new(most_bytes: u64, metrics: &Metrics) -> Self {
        let expected = usize::try_from(most_bytes / 4096).unwrap_or(usize::MAX);
        // So few items get a single shard, whose evictions depend neither on the hasher nor on the number of cores.
        let expected = tuned_count("expected cached blobs", expected, 16..=16);
        let reads =
            metrics.counter("ringmaster_reads_from_memory_total", "Reads of small files served from the node's cache");
        Self { blobs: Cache::with_weighter(expected, most_bytes, Size), reads }
    }

    pub(crate) fn get(&self, blob_id: BlobId) -> Option<Bytes> {
        let bytes = self.blobs.get(&blob_id)?;
        RarePath::ReadFromCache.reached();
        self.reads.inc();
        Some(bytes)
    }

    pub(crate) const fn takes(size: u64) -> bool {
        size <= LARGEST
    }

    pub(crate) fn keep(&self, blob_id: BlobId, bytes: &Bytes) {
        // Copy the bytes, because they may be a slice that keeps a larger buffer alive.
        self.blobs.insert(blob_id, Bytes::copy_from_slice(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_more_is_kept_than_may_be_and_what_is_read_often_stays() {
        let kept = BlobCache::new(1 << 20, &Metrics::new());
        let bytes = Bytes::from(vec![7; 4096]);
        kept.keep(BlobId(0), &bytes);
        for id in 1..10_000 {
            assert_eq!(kept.get(BlobId(0)).as_ref(), Some(&bytes), "{id}");
            kept.keep(BlobId(id), &bytes);
        }
        assert!(kept.blobs.weight() <= 1 << 20);
        let off = BlobCache::new(0, &Metrics::new());
        off.keep(BlobId(0), &bytes);
        assert_eq!(off.get(BlobId(0)), None);
    }
}
