//! Comparing with the directory what is held, part by part.
//!
//! All of it after each admission in a new epoch and at each start, when the directory wants to know what it may count
//! on; and again every so often, since that is how what nobody names any more, and what vanished, is found. Of a part that
//! agrees only a sum is sent; of any other, each copy. A part is read afresh at each try. A new epoch begins the whole round
//! anew. No more than a thousand copies are in memory.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::crash_verification::CrashVerification;
use super::metrics::Metrics;
use super::report::Reporter;
use super::store::{Listed, Store};
use super::transfer::ask;
use crate::hooks::{InventoryRound, RarePath, tuned_count};
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::blob::{InventoryCopy, InventoryItem, MAX_INVENTORY_ITEMS};
use ringmaster_protocol::inventory::{InventoryReport, InventorySum};
use ringmaster_types::simulation::observe;
use ringmaster_types::{BlobId, CopySum, Epoch, ServerId};

/// What the log calls it where the disk does not give something.
const WHAT: &str = "the inventory";
/// After a part that the disk did not give.
const DISK_PAUSE: Duration = Duration::from_secs(5);
/// A regular round leaves the disk alone after each part for as long as the part took, but no longer than this.
const MAX_REST: Duration = Duration::from_secs(5);

pub(super) struct Inventory {
    store: Arc<Store>,
    metrics: Arc<Metrics>,
    clock: SharedClock,
    reporter: Reporter,
    vouching: CrashVerification,
}

impl Inventory {
    pub(super) const fn new(
        store: Arc<Store>,
        metrics: Arc<Metrics>,
        clock: SharedClock,
        reporter: Reporter,
        vouching: CrashVerification,
    ) -> Self {
        Self { store, metrics, clock, reporter, vouching }
    }

    /// Reports for as long as it is polled.
    pub(super) async fn run(mut self) {
        // After a recovery the server may rejoin under a new id, whose epochs start again.
        let mut told = None;
        let mut begun = Instant::now();
        loop {
            let (server_id, epoch) = self.reporter.admitted().await;
            if told == Some((server_id, epoch)) {
                let due = begun + self.reporter.interval();
                if Instant::now() < due {
                    tokio::select! {
                        () = tokio::time::sleep_until(due) => {}
                        () = self.reporter.learned() => {}
                    }
                    continue;
                }
            }
            begun = Instant::now();
            let misses = self.store.misses();
            if self.round(server_id, epoch, told == Some((server_id, epoch))).await {
                told = Some((server_id, epoch));
                self.vouching.vouch(misses).await;
            }
        }
    }

    /// Goes through everything once; answers whether the epoch was the same until the end.
    async fn round(&mut self, server_id: ServerId, epoch: Epoch, is_regular: bool) -> bool {
        observe(|| InventoryRound::Began);
        let begun = Instant::now();
        let (mut after, mut first, mut found) = (None, Some(0), Found::default());
        while let Some(from) = first {
            if !self.reporter.is_admitted_as(server_id, epoch) {
                return false;
            }
            let summing = Instant::now();
            let Some(stretch) = ask(&self.store, WHAT, DISK_PAUSE, move |store| store.sum(from)).await else {
                continue;
            };
            let agrees = match stretch.sum {
                Some(CopySum { copies, sum }) => {
                    let told = InventorySum { server_id, epoch, after, through: stretch.through, copies, sum };
                    let Some(agrees) = self.reporter.compare(&told).await else { continue };
                    found.copies += copies;
                    agrees
                }
                None => false,
            };
            if is_regular {
                tokio::time::sleep(summing.elapsed().min(MAX_REST)).await;
            }
            if !agrees && !self.list((server_id, epoch), (after, stretch.through), &mut found).await {
                return false;
            }
            (after, first) = (stretch.through, stretch.next);
        }
        observe(|| InventoryRound::Finished);
        self.metrics.inventories.inc();
        let ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        let Found { copies, listed, orphans, owed } = found;
        tracing::info!(%epoch, copies, listed, orphans, owed, ms, "inventory reported to the directory");
        true
    }

    /// Lists a range, page by page; answers whether the epoch was the same until the end.
    async fn list(
        &mut self,
        (server_id, epoch): (ServerId, Epoch),
        (mut after, end): (Option<BlobId>, Option<BlobId>),
        found: &mut Found,
    ) -> bool {
        RarePath::InventoryListed.reached();
        let page = tuned_count("inventory page", MAX_INVENTORY_ITEMS, 1..=32);
        while self.reporter.is_admitted_as(server_id, epoch) {
            // Before the items are read, so that none seems older than it is.
            let now_wall_ms = self.clock.agreed_ms();
            let Some((mut listed, mut more)) =
                ask(&self.store, WHAT, DISK_PAUSE, move |store| store.list(after, page)).await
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
            let Some(answer) = self.reporter.send(&report).await else { continue };
            found.listed += count;
            self.metrics.inventory_listed.inc_by(count);
            found.orphans += u64::from(answer.orphans);
            found.owed += u64::from(answer.owed);
            after = answer.next.or(through);
            if after == end {
                return true;
            }
        }
        false
    }
}

/// What a round has come to.
#[derive(Default)]
struct Found {
    copies: u64,
    /// Of those in ranges that did not agree.
    listed: u64,
    orphans: u64,
    owed: u64,
}

/// One blob as it is told to the directory.
pub(super) fn item(Listed { blob_id, size, record }: Listed) -> InventoryItem {
    let copy = record.map(|record| InventoryCopy {
        copy_id: record.copy_id,
        size: record.size,
        sha256: record.sha256,
        stored_at_wall_ms: record.stored_at_wall_ms,
    });
    InventoryItem { blob_id, size, copy }
}
