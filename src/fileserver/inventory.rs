//! Compares the stored copies with the directory's index, range by range.
//!
//! A full round runs at each start and in each new epoch, so that the directory knows which copies count, and then
//! periodically, to find orphans and lost copies. Only a checksum is sent for a range that matches; other ranges are
//! listed copy by copy. Each retry rereads the range, and a new epoch restarts the round. At most a thousand copies are
//! in memory.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::crash_verification::CrashVerification;
use super::metrics::FileServerMetrics;
use super::report::InventoryReportSender;
use super::store::{BlobStore, ListedBlob};
use super::transfer::query_store;
use crate::hooks::{FileServerRarePath, InventoryRound, tuned_count};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::blob::{InventoryCopy, InventoryItem, MAX_INVENTORY_ITEMS};
use ringmaster_protocol::inventory::{InventoryReport, InventorySum};
use ringmaster_types::simulation::observe;
use ringmaster_types::{BlobId, CopySum, Epoch, ServerId};

/// Names this task in log messages about disk errors.
const TASK_NAME: &str = "the inventory";
const DISK_RETRY_DELAY: Duration = Duration::from_secs(5);
/// A periodic round pauses after each range for as long as the range took, up to this limit.
const MAX_RANGE_PAUSE: Duration = Duration::from_secs(5);

pub(super) struct InventoryTask {
    store: Arc<BlobStore>,
    metrics: Arc<FileServerMetrics>,
    clock: SharedClock,
    reporter: InventoryReportSender,
    crash_verification: CrashVerification,
}

impl InventoryTask {
    pub(super) const fn new(
        store: Arc<BlobStore>,
        metrics: Arc<FileServerMetrics>,
        clock: SharedClock,
        reporter: InventoryReportSender,
        crash_verification: CrashVerification,
    ) -> Self {
        Self { store, metrics, clock, reporter, crash_verification }
    }

    /// Runs until dropped.
    pub(super) async fn run(mut self) {
        // After a recovery the server may rejoin under a new id, whose epochs start again.
        let mut reported = None;
        let mut started = Instant::now();
        loop {
            let (server_id, epoch) = self.reporter.admitted().await;
            if reported == Some((server_id, epoch)) {
                let due = started + self.reporter.interval();
                if Instant::now() < due {
                    tokio::select! {
                        () = tokio::time::sleep_until(due) => {}
                        () = self.reporter.view_changed() => {}
                    }
                    continue;
                }
            }
            started = Instant::now();
            let misses = self.store.misses();
            if self.round(server_id, epoch, reported == Some((server_id, epoch))).await {
                reported = Some((server_id, epoch));
                self.crash_verification.verify(misses).await;
            }
        }
    }

    /// Runs one full round. Returns false if the epoch changed meanwhile.
    async fn round(&mut self, server_id: ServerId, epoch: Epoch, is_regular: bool) -> bool {
        observe(|| InventoryRound::Began);
        let started = Instant::now();
        let (mut after, mut first, mut stats) = (None, Some(0), InventoryRoundStats::default());
        while let Some(from) = first {
            if !self.reporter.is_admitted_as(server_id, epoch) {
                return false;
            }
            let summing = Instant::now();
            let Some(range) = query_store(&self.store, TASK_NAME, DISK_RETRY_DELAY, move |store| store.sum(from)).await
            else {
                continue;
            };
            let agrees = match range.sum {
                Some(CopySum { copies, sum }) => {
                    let request = InventorySum { server_id, epoch, after, through: range.through, copies, sum };
                    let Some(agrees) = self.reporter.compare(&request).await else { continue };
                    stats.copies += copies;
                    agrees
                }
                None => false,
            };
            if is_regular {
                tokio::time::sleep(summing.elapsed().min(MAX_RANGE_PAUSE)).await;
            }
            if !agrees && !self.list((server_id, epoch), (after, range.through), &mut stats).await {
                return false;
            }
            (after, first) = (range.through, range.next);
        }
        observe(|| InventoryRound::Finished);
        self.metrics.inventories.inc();
        let ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
        let InventoryRoundStats { copies, listed, orphans, pending_repairs } = stats;
        tracing::info!(%epoch, copies, listed, orphans, owed = pending_repairs, ms, "inventory reported to the directory");
        true
    }

    /// Lists a range, page by page. Returns false if the epoch changed meanwhile.
    async fn list(
        &mut self,
        (server_id, epoch): (ServerId, Epoch),
        (mut after, end): (Option<BlobId>, Option<BlobId>),
        stats: &mut InventoryRoundStats,
    ) -> bool {
        FileServerRarePath::InventoryListed.reached();
        let page = tuned_count("inventory page", MAX_INVENTORY_ITEMS, 1..=32);
        while self.reporter.is_admitted_as(server_id, epoch) {
            // Read the clock before the items, so that none seems older than it is.
            let now_wall_ms = self.clock.agreed_ms();
            let Some((mut listed, mut more)) =
                query_store(&self.store, TASK_NAME, DISK_RETRY_DELAY, move |store| store.list(after, page)).await
            else {
                continue;
            };
            if let Some(beyond) = listed.iter().position(|blob| end.is_some_and(|end| blob.blob_id > end)) {
                listed.truncate(beyond);
                more = false;
            }
            let through = listed.last().map(|last| last.blob_id).filter(|_| more).or(end);
            let items: Vec<_> = listed.into_iter().map(item).collect();
            let count = items.len() as u64;
            let report = InventoryReport { server_id, epoch, after, through, now_wall_ms, items };
            let Some(response) = self.reporter.send(&report).await else { continue };
            stats.listed += count;
            self.metrics.inventory_listed.inc_by(count);
            stats.orphans += u64::from(response.orphans);
            stats.pending_repairs += u64::from(response.owed);
            after = response.next.or(through);
            if after == end {
                return true;
            }
        }
        false
    }
}

#[derive(Default)]
struct InventoryRoundStats {
    copies: u64,
    /// Copies listed individually because their range did not match.
    listed: u64,
    orphans: u64,
    pending_repairs: u64,
}

/// Converts a listed blob into an inventory item.
pub(super) fn item(ListedBlob { blob_id, size, record }: ListedBlob) -> InventoryItem {
    let copy = record.map(|record| InventoryCopy {
        copy_id: record.copy_id,
        size: record.size,
        sha256: record.sha256,
        stored_at_wall_ms: record.stored_at_wall_ms,
    });
    InventoryItem { blob_id, size, copy }
}
