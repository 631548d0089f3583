//! Reports each damaged copy to the directory as soon as any reader finds it.

use std::fmt::Display;
use std::sync::Arc;

use super::metrics::FileServerMetrics;
use super::report::InventoryReportSender;
use super::store::{BlobStore, DamagedCopy};
use super::transfer::blocking;
use crate::hooks::FileServerRarePath;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::blob::InventoryItem;
use ringmaster_protocol::inventory::InventoryReport;

/// Runs until dropped. The store holds a bounded queue of unreported damage.
pub(super) async fn report_damage(
    store: Arc<BlobStore>,
    metrics: Arc<FileServerMetrics>,
    clock: SharedClock,
    mut reporter: InventoryReportSender,
) {
    loop {
        let damage = store.damage_to_report().await;
        let (server_id, epoch) = reporter.admitted().await;
        let now_wall_ms = clock.agreed_ms();
        let recheck = {
            let store = Arc::clone(&store);
            blocking(move || store.still_damaged(damage)).await
        };
        let size = match recheck {
            Ok(Ok(Some(size))) => size,
            Ok(Ok(None)) => {
                store.damage_gone(damage);
                continue;
            }
            Ok(Err(error)) => {
                discard_unconfirmed(&store, damage, &error);
                continue;
            }
            Err(error) => {
                discard_unconfirmed(&store, damage, &error);
                continue;
            }
        };
        let blob_id = damage.blob_id;
        let report = InventoryReport {
            server_id,
            epoch,
            after: InventoryReport::before(blob_id),
            through: Some(blob_id),
            now_wall_ms,
            items: vec![InventoryItem { blob_id, size, copy: None }],
        };
        if reporter.send(&report).await.is_some() {
            store.damage_reported(damage);
            FileServerRarePath::DamageReported.reached();
            metrics.damage_reported.inc();
            tracing::warn!(%blob_id, copy_id = ?damage.copy_id, "reported a damaged copy to the directory");
        }
    }
}

/// Drops a report that could not be confirmed. The next reader to find the damage queues it again.
fn discard_unconfirmed(store: &BlobStore, damage: DamagedCopy, error: &dyn Display) {
    tracing::warn!(blob_id = %damage.blob_id, %error, "cannot determine whether a copy is damaged");
    store.damage_unconfirmed(damage);
}
