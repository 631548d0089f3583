//! The scrubber reads all copies repeatedly, to find damage in data that no client reads.
//!
//! One task reads the blob files in id order and then the pack segments, at a rate that makes one *pass* last the
//! configured interval. Every minute it saves its position, including the offset within a blob, in a small file that is
//! safe to lose. A requested pass starts at the first blob, runs at the maximum rate, and counts as the regular one.
//!
//! Unlike a nightly scan at full speed, a steady low rate needs no quiet period, and finds damage just as soon on
//! average.

mod progress;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use self::progress::{ActiveScrubPass, ScrubProgress, ScrubProgressFile};
use super::check::{check_block, open};
use super::metrics::FileServerMetrics;
use super::store::{BlobStore, BlobStoreError, SegmentScrubStats};
use super::throttle::ByteThrottle;
use super::transfer::{IntakeError, blocking, query_store};
use crate::hooks::{FileServerRarePath, tuned_count, tuned_delay};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::registration::ScrubPass;
use ringmaster_types::BlobId;

/// Minimum bytes per second, so that the last blob of a small store does not wait for a week.
const MIN_RATE: u64 = 1024 * 1024;
/// The fixed cost of a blob: opening its file takes about as long as reading this many bytes.
const BLOB_COST: u64 = 16 * 1024;
/// How often the wall clock is checked while no pass is due.
const MAX_WAIT: Duration = Duration::from_secs(600);
/// Names this task in log messages about disk errors.
const TASK_NAME: &str = "the scrub";

fn disk_retry_delay() -> Duration {
    tuned_delay("scrub pause after an error", 60_000, 1_000..=5_000)
}

fn page_size() -> usize {
    tuned_count("scrub page", 256, 1..=16)
}

/// The settings of a file server's scrubber.
#[derive(Clone, Copy, Debug)]
pub struct ScrubOptions {
    /// The duration of one full pass; zero disables automatic scrubs.
    pub interval: Duration,
    /// Maximum read rate, in bytes per second.
    pub max_rate: u64,
}

impl Default for ScrubOptions {
    fn default() -> Self {
        Self { interval: Duration::from_secs(7 * 24 * 3600), max_rate: 32 * 1024 * 1024 }
    }
}

/// Records that a pass was requested. Further requests have no effect until it completes.
#[derive(Clone, Debug)]
pub(super) struct ScrubTrigger(Arc<watch::Sender<bool>>);

impl ScrubTrigger {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(false)))
    }

    pub(super) fn request(&self) {
        self.0.send_replace(true);
    }

    fn is_requested(&self) -> bool {
        *self.0.borrow()
    }

    async fn requested(&self) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|requested| *requested).await;
    }
}

pub(super) struct Scrubber {
    store: Arc<BlobStore>,
    metrics: Arc<FileServerMetrics>,
    clock: SharedClock,
    settings: ScrubOptions,
    trigger: ScrubTrigger,
    file: ScrubProgressFile,
    progress: ScrubProgress,
}

impl Scrubber {
    /// Loads the saved position. Blocks.
    pub(super) fn open(
        data_dir: &Path,
        store: Arc<BlobStore>,
        metrics: Arc<FileServerMetrics>,
        clock: SharedClock,
        settings: ScrubOptions,
    ) -> Self {
        let (file, progress) = ScrubProgressFile::open(data_dir);
        let trigger = ScrubTrigger::new();
        if progress.pass.as_ref().is_some_and(|pass| pass.demanded) {
            trigger.request();
        }
        metrics.scrub_last_completed.set(progress.completed_wall_ms.unwrap_or(0) / 1000);
        Self { store, metrics, clock, settings, trigger, file, progress }
    }

    pub(super) fn trigger(&self) -> ScrubTrigger {
        self.trigger.clone()
    }

    /// Runs until `stop`.
    pub(super) async fn run(mut self, stop: CancellationToken) {
        tokio::select! {
            () = stop.cancelled() => {}
            () = self.passes() => {}
        }
        self.save().await;
    }

    async fn passes(&mut self) {
        loop {
            let resumes = match &self.progress.pass {
                Some(pass) => pass.demanded || !self.settings.interval.is_zero(),
                None => false,
            };
            if !resumes {
                self.wait_until_due().await;
                self.begin().await;
            }
            self.pass().await;
        }
    }

    async fn wait_until_due(&mut self) {
        loop {
            let wait = match self.settings.interval.as_millis() {
                0 => MAX_WAIT,
                interval => {
                    let elapsed = self.progress.ms_since_start(self.clock.wall_ms());
                    let left = elapsed.map_or(0, |elapsed| interval.saturating_sub(u128::from(elapsed)));
                    Duration::from_millis(u64::try_from(left).unwrap_or(u64::MAX)).min(MAX_WAIT)
                }
            };
            let is_due = !self.settings.interval.is_zero() && wait.is_zero();
            if is_due || self.trigger.is_requested() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.trigger.requested() => {}
            }
        }
    }

    async fn begin(&mut self) {
        let demanded = self.trigger.is_requested();
        self.progress.begin(self.clock.wall_ms(), demanded);
        tracing::info!(demanded, "full scrub started");
        self.save().await;
    }

    /// Runs the current pass to its end.
    async fn pass(&mut self) {
        let mut throttle = ByteThrottle::new(MIN_RATE);
        while let Some(pass) = self.progress.pass.clone() {
            self.publish_progress();
            if self.trigger.is_requested() && !pass.demanded {
                self.begin().await;
                continue;
            }
            if pass.past_files {
                if !self.scrub_next_segment(&pass, &mut throttle).await {
                    return self.finish().await;
                }
                continue;
            }
            let Some(ids) = query_store(&self.store, TASK_NAME, disk_retry_delay(), move |store| {
                store.ids_in_files(pass.after, page_size())
            })
            .await
            else {
                continue;
            };
            if ids.is_empty() {
                let last_segment =
                    query_store(&self.store, TASK_NAME, disk_retry_delay(), |store| store.newest_segment()).await;
                if last_segment.is_some() {
                    self.progress.pass = Some(ActiveScrubPass { past_files: true, last_segment, ..pass });
                }
                continue;
            }
            for blob_id in ids {
                throttle.set_rate(self.rate(pass.demanded));
                let trigger = self.trigger.clone();
                tokio::select! {
                    () = self.scrub_blob(blob_id, &mut throttle) => {}
                    // A request restarts the pass at once, even in the middle of a large blob.
                    () = trigger.requested(), if !pass.demanded => break,
                }
                if self.file.is_due() {
                    self.save().await;
                }
            }
        }
    }

    /// Scrubs the next pack segment. Returns false if none is left.
    async fn scrub_next_segment(&mut self, pass: &ActiveScrubPass, throttle: &mut ByteThrottle) -> bool {
        let (after, last) = (pass.segment, pass.last_segment.unwrap_or(u32::MAX));
        let Some(stats) =
            query_store(&self.store, TASK_NAME, disk_retry_delay(), move |store| store.scrub_segment(after, last))
                .await
        else {
            return true;
        };
        let Some(stats) = stats else { return false };
        let SegmentScrubStats { segment, copies, bytes, damaged } = stats;
        if damaged > 0 {
            tracing::error!(segment, damaged, "the scrub found damaged copies in a pack segment");
        }
        self.record_metrics(copies, bytes, damaged);
        self.progress.record_segment(&stats);
        self.publish_progress();
        throttle.set_rate(self.rate(pass.demanded));
        let trigger = self.trigger.clone();
        tokio::select! {
            () = throttle.spend(bytes) => {}
            () = trigger.requested(), if !pass.demanded => {}
        }
        if self.file.is_due() {
            self.save().await;
        }
        true
    }

    fn record_metrics(&self, copies: u64, bytes: u64, damaged: u64) {
        if damaged > 0 {
            FileServerRarePath::ScrubFindsDamage.reached();
        }
        self.metrics.scrubbed_blobs.inc_by(copies);
        self.metrics.scrubbed_bytes.inc_by(bytes);
        self.metrics.scrub_damaged.inc_by(damaged);
    }

    /// The target read rate, in bytes per second.
    fn rate(&self, demanded: bool) -> u64 {
        let max_rate = self.settings.max_rate.max(MIN_RATE);
        let seconds = self.settings.interval.as_secs();
        if demanded || seconds == 0 {
            return max_rate;
        }
        let (bytes, blobs) = self.store.totals();
        (bytes.saturating_add(blobs.saturating_mul(BLOB_COST)) / seconds).clamp(MIN_RATE, max_rate)
    }

    async fn scrub_blob(&mut self, blob_id: BlobId, throttle: &mut ByteThrottle) {
        throttle.spend(BLOB_COST).await;
        let mut damaged = 0;
        match self.read(blob_id, throttle).await {
            Ok(()) => {}
            Err(IntakeError::Store(BlobStoreError::Missing)) => {}
            Err(IntakeError::Store(BlobStoreError::Damaged { what, .. })) => {
                damaged = 1;
                tracing::error!(%blob_id, what, "the scrub found a damaged copy");
            }
            Err(error) => tracing::warn!(%blob_id, %error, "the scrub could not read a copy"),
        }
        self.record_metrics(1, 0, damaged);
        self.progress.record_blob(blob_id, damaged);
        self.publish_progress();
    }

    /// Reads a copy to its end, from where an earlier process has left off.
    async fn read(&mut self, blob_id: BlobId, throttle: &mut ByteThrottle) -> Result<(), IntakeError> {
        let reader = open(&self.store, blob_id).await?;
        let copy = reader.record();
        let mut reader = reader.select(&(self.progress.offset_in(&copy)..copy.size));
        while !reader.is_done() {
            let (bytes, rest) = check_block(reader).await?;
            reader = rest;
            self.record_metrics(0, bytes, 0);
            self.progress.advance(&copy, bytes);
            if self.file.is_due() {
                self.save().await;
            }
            throttle.spend(bytes).await;
        }
        Ok(())
    }

    async fn finish(&mut self) {
        let now = self.clock.wall_ms();
        if let Some(pass) = self.progress.finish(now) {
            let seconds = now.saturating_sub(pass.begun_wall_ms) / 1000;
            let (blobs, bytes, damaged) = (pass.blobs, pass.bytes, pass.damaged);
            tracing::info!(blobs, bytes, damaged, seconds, "full scrub finished");
            if pass.demanded {
                self.trigger.0.send_replace(false);
            }
        }
        self.metrics.scrub_last_completed.set(now / 1000);
        self.publish_progress();
        self.save().await;
    }

    /// Publishes the progress of a requested pass for the next heartbeat.
    fn publish_progress(&self) {
        let pass = self.progress.pass.as_ref().filter(|pass| pass.demanded);
        let report = pass.map(|pass| ScrubPass { copies: pass.blobs, damaged: pass.damaged });
        *self.metrics.requested_scrub.lock() = report;
    }

    async fn save(&mut self) {
        let (file, progress) = (self.file.clone(), self.progress.clone());
        let store = Arc::clone(&self.store);
        self.file.mark_saved();
        match blocking(move || -> anyhow::Result<()> {
            // Do not write the file if the disk was unmounted or exchanged, so that the path now leads somewhere else.
            store.check_in_place()?;
            Ok(file.write(&progress)?)
        })
        .await
        {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot save the scrub position"),
            Err(error) => tracing::debug!(%error, "the scrub position was not saved"),
        }
    }
}
