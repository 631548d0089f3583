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

use self::progress::{Pass, Progress, ProgressFile};
use super::check::{check_block, open};
use super::metrics::Metrics;
use super::pace::Pace;
use super::store::{Store, StoreError, Swept};
use super::transfer::{IntakeError, ask, blocking};
use crate::hooks::{RarePath, tuned_count, tuned_delay};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::registration::ScrubPass;
use ringmaster_types::BlobId;

/// Minimum bytes per second, so that the last blob of a small store does not wait for a week.
const LEAST_RATE: u64 = 1024 * 1024;
/// The fixed cost of a blob: opening its file takes about as long as reading this many bytes.
const BLOB_COST: u64 = 16 * 1024;
/// How often the wall clock is checked while no pass is due.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// Names this task in log messages about disk errors.
const WHAT: &str = "the scrub";

fn disk_pause() -> Duration {
    tuned_delay("scrub pause after an error", 60_000, 1_000..=5_000)
}

fn page() -> usize {
    tuned_count("scrub page", 256, 1..=16)
}

/// The settings of a file server's scrubber.
#[derive(Clone, Copy, Debug)]
pub struct Scrubbing {
    /// The duration of one full pass; zero disables automatic scrubs.
    pub interval: Duration,
    /// Maximum read rate, in bytes per second.
    pub max_rate: u64,
}

impl Default for Scrubbing {
    fn default() -> Self {
        Self { interval: Duration::from_secs(7 * 24 * 3600), max_rate: 32 * 1024 * 1024 }
    }
}

/// Records that a pass was requested. Further requests have no effect until it completes.
#[derive(Clone, Debug)]
pub(super) struct Demand(Arc<watch::Sender<bool>>);

impl Demand {
    pub(super) fn new() -> Self {
        Self(Arc::new(watch::Sender::new(false)))
    }

    pub(super) fn make(&self) {
        self.0.send_replace(true);
    }

    fn is_made(&self) -> bool {
        *self.0.borrow()
    }

    async fn made(&self) {
        // Cannot fail, because `self` holds the sender.
        let _ = self.0.subscribe().wait_for(|made| *made).await;
    }
}

pub(super) struct Scrubber {
    store: Arc<Store>,
    metrics: Arc<Metrics>,
    clock: SharedClock,
    settings: Scrubbing,
    demand: Demand,
    file: ProgressFile,
    progress: Progress,
}

impl Scrubber {
    /// Loads the saved position. Blocks.
    pub(super) fn open(
        data_dir: &Path,
        store: Arc<Store>,
        metrics: Arc<Metrics>,
        clock: SharedClock,
        settings: Scrubbing,
    ) -> Self {
        let (file, progress) = ProgressFile::open(data_dir);
        let demand = Demand::new();
        if progress.pass.as_ref().is_some_and(|pass| pass.demanded) {
            demand.make();
        }
        metrics.scrub_last_completed.set(progress.completed_wall_ms.unwrap_or(0) / 1000);
        Self { store, metrics, clock, settings, demand, file, progress }
    }

    pub(super) fn demand(&self) -> Demand {
        self.demand.clone()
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
            let goes_on = match &self.progress.pass {
                Some(pass) => pass.demanded || !self.settings.interval.is_zero(),
                None => false,
            };
            if !goes_on {
                self.wait_until_due().await;
                self.begin().await;
            }
            self.pass().await;
        }
    }

    async fn wait_until_due(&mut self) {
        loop {
            let wait = match self.settings.interval.as_millis() {
                0 => LONGEST_WAIT,
                interval => {
                    let now = self.clock.wall_ms();
                    // A clock that was set back must not keep the scrubber waiting for longer than an interval.
                    let begun = self.progress.begun_wall_ms.map(|begun| begun.min(now));
                    let left = begun.map_or(0, |begun| interval.saturating_sub(u128::from(now - begun)));
                    Duration::from_millis(u64::try_from(left).unwrap_or(u64::MAX)).min(LONGEST_WAIT)
                }
            };
            let is_due = !self.settings.interval.is_zero() && wait.is_zero();
            if is_due || self.demand.is_made() {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(wait) => {}
                () = self.demand.made() => {}
            }
        }
    }

    async fn begin(&mut self) {
        let demanded = self.demand.is_made();
        self.progress.begin(self.clock.wall_ms(), demanded);
        tracing::info!(demanded, "full scrub started");
        self.save().await;
    }

    /// Runs the current pass to its end.
    async fn pass(&mut self) {
        let mut pace = Pace::new(LEAST_RATE);
        while let Some(pass) = self.progress.pass.clone() {
            self.tell();
            if self.demand.is_made() && !pass.demanded {
                self.begin().await;
                continue;
            }
            if pass.past_files {
                if !self.sweep(&pass, &mut pace).await {
                    return self.finish().await;
                }
                continue;
            }
            let Some(ids) =
                ask(&self.store, WHAT, disk_pause(), move |store| store.ids_in_files(pass.after, page())).await
            else {
                continue;
            };
            if ids.is_empty() {
                let last_segment = ask(&self.store, WHAT, disk_pause(), |store| store.newest_pack()).await;
                if last_segment.is_some() {
                    self.progress.pass = Some(Pass { past_files: true, last_segment, ..pass });
                }
                continue;
            }
            for blob_id in ids {
                pace.change(self.rate(pass.demanded));
                let demand = self.demand.clone();
                tokio::select! {
                    () = self.look(blob_id, &mut pace) => {}
                    // A request restarts the pass at once, even in the middle of a large blob.
                    () = demand.made(), if !pass.demanded => break,
                }
                if self.file.is_due() {
                    self.save().await;
                }
            }
        }
    }

    /// Scrubs the next pack segment. Returns false if none is left.
    async fn sweep(&mut self, pass: &Pass, pace: &mut Pace) -> bool {
        let (after, last) = (pass.segment, pass.last_segment.unwrap_or(u32::MAX));
        let Some(swept) = ask(&self.store, WHAT, disk_pause(), move |store| store.sweep(after, last)).await else {
            return true;
        };
        let Some(swept) = swept else { return false };
        let Swept { segment, copies, bytes, damaged } = swept;
        if damaged > 0 {
            tracing::error!(segment, damaged, "the scrub found damaged copies in a pack segment");
        }
        self.note(copies, bytes, damaged);
        self.progress.swept(&swept);
        self.tell();
        pace.change(self.rate(pass.demanded));
        let demand = self.demand.clone();
        tokio::select! {
            () = pace.spend(bytes) => {}
            () = demand.made(), if !pass.demanded => {}
        }
        if self.file.is_due() {
            self.save().await;
        }
        true
    }

    fn note(&self, copies: u64, bytes: u64, damaged: u64) {
        if damaged > 0 {
            RarePath::ScrubFindsDamage.reached();
        }
        self.metrics.scrubbed_blobs.inc_by(copies);
        self.metrics.scrubbed_bytes.inc_by(bytes);
        self.metrics.scrub_damaged.inc_by(damaged);
    }

    /// The target read rate, in bytes per second.
    fn rate(&self, demanded: bool) -> u64 {
        let most = self.settings.max_rate.max(LEAST_RATE);
        let seconds = self.settings.interval.as_secs();
        if demanded || seconds == 0 {
            return most;
        }
        let (bytes, blobs) = self.store.totals();
        (bytes.saturating_add(blobs.saturating_mul(BLOB_COST)) / seconds).clamp(LEAST_RATE, most)
    }

    async fn look(&mut self, blob_id: BlobId, pace: &mut Pace) {
        pace.spend(BLOB_COST).await;
        let mut damaged = 0;
        match self.read(blob_id, pace).await {
            Ok(()) => {}
            Err(IntakeError::Store(StoreError::Missing)) => {}
            Err(IntakeError::Store(StoreError::Damaged { what, .. })) => {
                damaged = 1;
                tracing::error!(%blob_id, what, "the scrub found a damaged copy");
            }
            Err(error) => tracing::warn!(%blob_id, %error, "the scrub could not read a copy"),
        }
        self.note(1, 0, damaged);
        self.progress.seen(blob_id, damaged);
        self.tell();
    }

    /// Reads a copy to its end, from where an earlier process has left off.
    async fn read(&mut self, blob_id: BlobId, pace: &mut Pace) -> Result<(), IntakeError> {
        let reader = open(&self.store, blob_id).await?;
        let copy = reader.record();
        let mut reader = reader.select(&(self.progress.offset_in(&copy)..copy.size));
        while !reader.is_done() {
            let (bytes, rest) = check_block(reader).await?;
            reader = rest;
            self.note(0, bytes, 0);
            self.progress.advance(&copy, bytes);
            if self.file.is_due() {
                self.save().await;
            }
            pace.spend(bytes).await;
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
                self.demand.0.send_replace(false);
            }
        }
        self.metrics.scrub_last_completed.set(now / 1000);
        self.tell();
        self.save().await;
    }

    /// Publishes the progress of a requested pass for the next heartbeat.
    fn tell(&self) {
        let pass = self.progress.pass.as_ref().filter(|pass| pass.demanded);
        let told = pass.map(|pass| ScrubPass { copies: pass.blobs, damaged: pass.damaged });
        *self.metrics.asked_scrub.lock() = told;
    }

    async fn save(&mut self) {
        let (file, progress) = (self.file.clone(), self.progress.clone());
        let store = Arc::clone(&self.store);
        self.file.was_saved();
        match blocking(move || -> anyhow::Result<()> {
            // An empty mount point, or another disk, must not get the file.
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
