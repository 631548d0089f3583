//! The Prometheus metrics of a file server.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::load::FileServerLoad;
use super::store::{BlobStore, BlobStoreError};
use ringmaster_listener::ListenerMetrics;
use ringmaster_protocol::registration::ScrubPass;

type U64Gauge = Gauge<u64, AtomicU64>;

/// The method and route of a call. The set of values is fixed, whatever a client sends.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BlobCallLabels {
    call: String,
}

#[derive(Debug)]
struct BlobCallDurations(Family<BlobCallLabels, Histogram>);

impl Default for BlobCallDurations {
    fn default() -> Self {
        Self(Family::new_with_constructor(|| Histogram::new(exponential_buckets(0.000_25, 4.0, 9))))
    }
}

#[derive(Debug)]
struct BatchSizeHistogram(Histogram);

impl Default for BatchSizeHistogram {
    fn default() -> Self {
        Self(Histogram::new(exponential_buckets(1.0, 2.0, 9)))
    }
}

#[derive(Debug, Default)]
pub(super) struct FileServerMetrics {
    pub(super) stored: Counter,
    pub(super) stored_bytes: Counter,
    pub(super) served_bytes: Counter,
    pub(super) load: Arc<FileServerLoad>,
    pub(super) deleted: Counter,
    pub(super) refused_deletions: Counter,
    pub(super) damaged_positions: Counter,
    seconds: BlobCallDurations,
    batches: BatchSizeHistogram,
    pub(super) registrations: Counter,
    pub(super) heartbeats_failed: Counter,
    pub(super) inventories: Counter,
    pub(super) inventory_listed: Counter,
    pub(super) damage_reported: Counter,
    pub(super) scrubbed_blobs: Counter,
    pub(super) scrubbed_bytes: Counter,
    pub(super) scrub_damaged: Counter,
    /// Unix time in seconds; 0 before the first complete scrub.
    pub(super) scrub_last_completed: U64Gauge,
    /// The progress of a scrub that was explicitly requested.
    pub(super) requested_scrub: Mutex<Option<ScrubPass>>,
    damaged: U64Gauge,
    damaged_segments: U64Gauge,
    writable: U64Gauge,
    blobs: U64Gauge,
    used: U64Gauge,
    free: U64Gauge,
    capacity: U64Gauge,
    epoch: U64Gauge,
    index_memory: U64Gauge,
    index_compactions: U64Gauge,
    index_stopped: U64Gauge,
}

impl FileServerMetrics {
    /// `call` is a method and a route pattern. `elapsed` is the time until the response headers.
    pub(super) fn count(&self, call: String, elapsed: Duration) {
        self.seconds.0.get_or_create(&BlobCallLabels { call }).observe(elapsed.as_secs_f64());
    }

    pub(super) fn count_batch(&self, copies: usize) {
        self.batches.0.observe(copies as f64);
    }

    pub(super) fn registry(&self, store: &BlobStore, connections: &ListenerMetrics) -> Registry {
        let mut all = connection_registry(connections);
        let registry = all.sub_registry_with_prefix("ringmaster_fileserver");
        registry.register("stored", "Copies stored", self.stored.clone());
        registry.register("stored_bytes", "Bytes of copies stored", self.stored_bytes.clone());
        registry.register("served_bytes", "Bytes of copies read", self.served_bytes.clone());
        registry.register(
            "user_calls",
            "Read and write requests for users, excluding repairs",
            self.load.user_calls.clone(),
        );
        registry.register(
            "user_bytes",
            "Bytes read and written for users, excluding repairs",
            self.load.user_bytes.clone(),
        );
        registry.register(
            "user_waits",
            "Times that a transfer for users waited for the repair of last copies",
            self.load.user_waits.clone(),
        );
        registry.register("deleted", "Copies deleted", self.deleted.clone());
        registry.register(
            "refused_deletions",
            "Deletion requests refused because the directory was behind the stored log position",
            self.refused_deletions.clone(),
        );
        registry.register(
            "damaged_log_positions",
            "Times that log-position.json was damaged and was moved aside",
            self.damaged_positions.clone(),
        );
        registry.register(
            "request_seconds",
            "Time from the request headers to the response headers, by call",
            self.seconds.0.clone(),
        );
        registry.register("batch_copies", "Small copies received per batch request", self.batches.0.clone());
        registry.register("registrations", "Successful registrations with the directory", self.registrations.clone());
        registry.register("heartbeats_failed", "Heartbeats that got no response", self.heartbeats_failed.clone());
        registry.register("inventories", "Complete inventories reported to the directory", self.inventories.clone());
        registry.register(
            "inventory_listed",
            "Copies listed individually because the checksum of their range (about 1,000 copies) did not match the \
             index",
            self.inventory_listed.clone(),
        );
        registry.register("damage_reported", "Damaged copies reported to the directory", self.damage_reported.clone());
        registry.register("scrubbed_blobs", "Copies checked by the scrubber", self.scrubbed_blobs.clone());
        registry.register("scrubbed_bytes", "Bytes that the scrubber verified as intact", self.scrubbed_bytes.clone());
        registry.register("scrub_damaged", "Damaged copies that the scrubber found", self.scrub_damaged.clone());
        registry.register(
            "scrub_last_completed",
            "Unix time in seconds of the last complete scrub, 0 if there was none",
            self.scrub_last_completed.clone(),
        );
        registry.register(
            "damaged",
            "Times that a damaged copy was detected since the process started",
            self.damaged.clone(),
        );
        registry.register(
            "damaged_segments",
            "Pack segments that are missing, too short, or retained because parts of them cannot be read",
            self.damaged_segments.clone(),
        );
        registry.register("writable", "1 while the disk accepts writes, otherwise 0", self.writable.clone());
        registry.register("blobs", "Blobs currently stored", self.blobs.clone());
        registry.register("used_bytes", "Size of the stored blobs in bytes", self.used.clone());
        registry.register("free_bytes", "Free space available for blobs in bytes", self.free.clone());
        registry.register("capacity_bytes", "Total capacity in bytes", self.capacity.clone());
        registry.register("epoch", "Current epoch, 0 before registration", self.epoch.clone());
        registry.register(
            "pack_sync_seconds",
            "Duration of pack segment syncs, each shared by a group of small copies",
            store.sync_seconds(),
        );
        for (name, help, gauge) in [
            (
                "index_memory_bytes",
                "Bytes of copy index changes in memory that are not flushed yet",
                &self.index_memory,
            ),
            ("index_compaction_bytes", "Bytes pending compaction in the copy index", &self.index_compactions),
            (
                "index_stopped",
                "1 while writes to the copy index are stalled or the index is being rebuilt",
                &self.index_stopped,
            ),
        ] {
            registry.register(name, help, gauge.clone());
        }
        all
    }

    pub(super) fn requested_scrub(&self) -> Option<ScrubPass> {
        *self.requested_scrub.lock()
    }

    /// Updates the gauges. Blocks, and fails if the file system cannot be measured.
    pub(super) fn measure(&self, store: &BlobStore, epoch: u64) -> Result<(), BlobStoreError> {
        let (usage, index) = (store.usage()?, store.backlog());
        self.index_memory.set(index.map_or(0, |index| index.memory));
        self.index_compactions.set(index.map_or(0, |index| index.compactions));
        self.index_stopped.set(u64::from(index.is_none_or(|index| index.is_stopped)));
        self.damaged.set(store.damaged());
        self.damaged_segments.set(store.damaged_segments());
        self.writable.set(u64::from(store.refusal().is_none()));
        self.blobs.set(usage.blobs);
        self.used.set(usage.used);
        self.free.set(usage.free);
        self.capacity.set(usage.capacity);
        self.epoch.set(epoch);
        Ok(())
    }
}

/// A registry with only the metrics of the listeners.
pub(super) fn connection_registry(connections: &ListenerMetrics) -> Registry {
    let mut all = Registry::default();
    let (open, cut, refused) = (ListenerMetrics::OPEN, ListenerMetrics::CUT, ListenerMetrics::REFUSED);
    // The encoder itself appends `_total` to a counter's name and a full stop to its help text.
    let plain = |name: &'static str| name.trim_end_matches("_total");
    all.register(open.0, open.1, connections.open());
    all.register(plain(cut.0), cut.1, connections.cut());
    all.register(plain(refused.0), refused.1, connections.refused());
    all
}

/// Encodes the registry in the text format.
///
/// # Errors
/// Never, because writing to a `String` cannot fail.
pub(super) fn render(registry: &Registry) -> Result<String, fmt::Error> {
    let mut text = String::new();
    encode(&mut text, registry)?;
    Ok(text)
}
