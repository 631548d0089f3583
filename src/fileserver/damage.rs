//! Reports each damaged copy to the directory as soon as any reader finds it.

use std::fmt::Display;
use std::sync::Arc;

use super::metrics::Metrics;
use super::report::Reporter;
use super::store::{Damage, Store};
use super::transfer::blocking;
use crate::hooks::RarePath;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::blob::InventoryItem;
use ringmaster_protocol::inventory::InventoryReport;

/// Runs until dropped. The store holds a bounded queue of unreported damage.
pub(super) async fn report_damage(
    store: Arc<Store>,
    metrics: Arc<Metrics>,
    clock: SharedClock,
    mut reporter: Reporter,
) {
    loop {
        let damage = store.damage_to_report().await;
        let (server_id, epoch) = reporter.admitted().await;
        let now_wall_ms = clock.agreed_ms();
        let still = {
            let store = Arc::clone(&store);
            blocking(move || store.still_damaged(damage)).await
        };
        let size = match still {
            Ok(Ok(Some(size))) => size,
            Ok(Ok(None)) => {
                store.damage_gone(damage);
                continue;
            }
            Ok(Err(error)) => {
                unclear(&store, damage, &error);
                continue;
            }
            Err(error) => {
                unclear(&store, damage, &error);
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
            RarePath::DamageReported.reached();
            metrics.damage_reported.inc();
            tracing::warn!(%blob_id, copy_id = ?damage.copy_id, "reported a damaged copy to the directory");
        }
    }
}

/// Drops a report that could not be confirmed. The next reader to find the damage queues it again.
fn unclear(store: &Store, damage: Damage, error: &dyn Display) {
    tracing::warn!(blob_id = %damage.blob_id, %error, "cannot determine whether a copy is damaged");
    store.damage_unclear(damage);
}
