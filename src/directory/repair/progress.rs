//! Progress and metrics of the repair job, which are counted on the leader.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use ringmaster_telemetry::{Counter, Gauge, Histogram, Metrics};

/// The period over which the copy rate is averaged.
const RATE_WINDOW: Duration = Duration::from_secs(10);
/// Copies within this time share one entry, which bounds the window at about a hundred entries.
const RATE_STEP: Duration = Duration::from_millis(100);

/// The part of the repair status that only the leader knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepairJobStatus {
    /// Files that are being repaired or moved.
    pub(crate) in_flight: u64,
    /// Bytes copied per second, over the last ten seconds.
    pub(crate) bytes_per_second: u64,
    /// When the last round began, in milliseconds since the Unix epoch.
    pub(crate) last_run_at_wall_ms: Option<u64>,
}

/// One node's repair counters, which persist across leadership changes.
pub(crate) struct RepairProgress {
    pub(crate) copied_bytes: Counter,
    pub(crate) copied: Counter,
    pub(crate) verified: Counter,
    pub(crate) repaired: Counter,
    pub(crate) failed: Counter,
    pub(crate) erased: Counter,
    pub(crate) round_seconds: Histogram,
    pub(crate) repair_seconds: Histogram,
    pub(crate) idle_servers: Gauge,
    pub(crate) compacted_bytes: Counter,
    pub(crate) patched_files: Gauge,
    in_flight: Gauge,
    queued: Gauge,
    files: AtomicU64,
    last_run: AtomicU64,
    recent: Mutex<VecDeque<(Instant, u64)>>,
}

impl RepairProgress {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let buckets = [0.1, 1.0, 10.0, 30.0, 60.0, 300.0, 1800.0, 7200.0, 36000.0];
        Self {
            copied_bytes: metrics.counter(
                "ringmaster_repair_bytes_total",
                "Bytes copied between file servers by repairs that this node ran as leader",
            ),
            copied: metrics
                .counter("ringmaster_repair_copies_total", "Copies created by repairs that this node ran as leader"),
            verified: metrics
                .counter("ringmaster_repair_verified_total", "Copies that were verified in place rather than copied"),
            repaired: metrics
                .counter("ringmaster_repair_files_total", "Records whose copies were changed by a repair or a move"),
            failed: metrics.counter("ringmaster_repair_failures_total", "Failed repair attempts"),
            erased: metrics.counter("ringmaster_garbage_deleted_total", "Copies deleted from file servers"),
            round_seconds: metrics.histogram("ringmaster_repair_round_seconds", "Duration of a repair round", buckets),
            repair_seconds: metrics.histogram(
                "ringmaster_repair_seconds",
                "Time from the failure of a file server until all its files are fully replicated again",
                buckets,
            ),
            idle_servers: metrics.gauge(
                "ringmaster_repair_idle_servers",
                "File servers with little or no user traffic, which repair at full speed",
            ),
            compacted_bytes: metrics.counter(
                "ringmaster_compacted_bytes_total",
                "Bytes of patched files that this node rewrote as leader, one copy each",
            ),
            patched_files: metrics.gauge(
                "ringmaster_compaction_pending_files",
                "Patched files that await compaction or a digest; 0 on followers",
            ),
            in_flight: metrics.gauge("ringmaster_repair_in_flight", "Files being repaired or moved"),
            queued: metrics.gauge("ringmaster_repair_queued", "Files queued in the current repair round"),
            files: AtomicU64::new(0),
            last_run: AtomicU64::new(0),
            recent: Mutex::default(),
        }
    }

    pub(crate) fn record_copy(&self, bytes: u64) {
        self.copied.inc();
        self.copied_bytes.inc_by(bytes);
        let mut recent = self.recent.lock();
        match recent.back_mut().filter(|(at, _)| at.elapsed() < RATE_STEP) {
            Some((_, sum)) => *sum += bytes,
            None => recent.push_back((Instant::now(), bytes)),
        }
        while recent.front().is_some_and(|(at, _)| at.elapsed() > RATE_WINDOW) {
            recent.pop_front();
        }
    }

    pub(crate) fn set_backlog(&self, in_flight: usize, queued: usize) {
        self.files.store(in_flight as u64, Ordering::Relaxed);
        self.in_flight.set(i64::try_from(in_flight).unwrap_or(i64::MAX));
        self.queued.set(i64::try_from(queued).unwrap_or(i64::MAX));
    }

    pub(crate) fn round_began(&self, wall_ms: u64) {
        self.last_run.store(wall_ms, Ordering::Relaxed);
    }

    /// The status according to this node's counters.
    pub(crate) fn status(&self) -> RepairJobStatus {
        let recent = self.recent.lock();
        let within = recent.iter().filter(|(at, _)| at.elapsed() <= RATE_WINDOW);
        let bytes: u64 = within.map(|(_, bytes)| bytes).sum();
        RepairJobStatus {
            in_flight: self.files.load(Ordering::Relaxed),
            bytes_per_second: bytes / RATE_WINDOW.as_secs(),
            last_run_at_wall_ms: Some(self.last_run.load(Ordering::Relaxed)).filter(|at| *at > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_rate_includes_every_small_copy() {
        let progress = RepairProgress::new(&Metrics::new());
        (0..10_000).for_each(|_| progress.record_copy(10));
        assert_eq!(progress.status().bytes_per_second, 10_000);
    }
}
