//! Verifies a file server's copies after a machine crash, so that they count as valid again.
//!
//! Every acknowledged write was synced, but some disks lose synced data. So `inventory` reports missing copies to the
//! directory, and this module reads everything written in the last minutes before the crash. Older copies are assumed
//! intact and left to the scrubber. If this takes too long, the directory verifies the copies one by one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::check::check;
use super::identity::Identity;
use super::membership::held;
use super::store::{Store, StoreError, Swept};
use super::transfer::{IntakeError, ask, blocking};
use crate::hooks::RarePath;
use ringmaster_types::BlobId;

/// Names this task in log messages about disk errors.
const WHAT: &str = "crash verification";
const DISK_PAUSE: Duration = Duration::from_secs(5);
/// How often to check whether all damage has been reported to the directory.
const TOLD: Duration = Duration::from_millis(50);

pub(super) struct CrashVerification {
    store: Arc<Store>,
    identity: Arc<Mutex<Identity>>,
}

impl CrashVerification {
    pub(super) const fn new(store: Arc<Store>, identity: Arc<Mutex<Identity>>) -> Self {
        Self { store, identity }
    }

    /// Runs a pending crash verification. Call it right after an inventory, so that the directory knows which copies
    /// are missing. `misses` is the store's count from before that inventory. If it has grown, a loss may have gone
    /// unreported, and the next inventory decides.
    pub(super) async fn vouch(&self, misses: u64) {
        let doubt = held(&self.identity).doubt();
        let Some(doubt) = doubt else { return };
        let (mut copies, mut damaged) = self.read_packs(doubt.pack).await;
        let first_ms = doubt.first_ms;
        let lately = loop {
            if let Some(lately) = ask(&self.store, WHAT, DISK_PAUSE, move |store| store.stored_lately(first_ms)).await {
                break lately;
            }
        };
        for blob_id in lately {
            copies += 1;
            damaged += u64::from(self.is_damaged(blob_id).await);
        }
        while self.store.has_damage_to_report() {
            tokio::time::sleep(TOLD).await;
        }
        if self.store.misses() != misses {
            tracing::warn!(
                "crash verification could not report every copy that may be missing; it runs again with the next \
                 inventory"
            );
            return;
        }
        while let Err(error) = self.settle().await {
            self.put_off(&error).await;
        }
        RarePath::CrashVerified.reached();
        tracing::info!(copies, damaged, "crash verification finished: the remaining copies count as valid again");
    }

    /// Verifies packed copies from segment `first` on. Returns the numbers of copies read and damaged.
    async fn read_packs(&self, first: u32) -> (u64, u64) {
        let (mut after, mut copies, mut damaged) = (first.checked_sub(1), 0, 0);
        loop {
            let sweep = move |store: &Store| store.sweep(after, u32::MAX);
            let Some(swept) = ask(&self.store, WHAT, DISK_PAUSE, sweep).await else { continue };
            let Some(Swept { segment, copies: read, damaged: bad, .. }) = swept else { return (copies, damaged) };
            (after, copies, damaged) = (Some(segment), copies + read, damaged + bad);
        }
    }

    async fn is_damaged(&self, blob_id: BlobId) -> bool {
        loop {
            match check(&self.store, blob_id, None, None).await {
                Ok(_) | Err(IntakeError::Store(StoreError::Missing | StoreError::Newer(_))) => return false,
                Err(IntakeError::Store(StoreError::Damaged { .. })) => return true,
                Err(error) => self.put_off(&error.to_string()).await,
            }
        }
    }

    async fn settle(&self) -> Result<(), String> {
        let (store, identity) = (Arc::clone(&self.store), Arc::clone(&self.identity));
        let settled = blocking(move || store.insisting(|| held(&identity).vouch())).await;
        settled.map_err(|error| error.to_string())?.map_err(|error| format!("{error:#}"))
    }

    async fn put_off(&self, error: &str) {
        tracing::error!(error, "{WHAT} failed; retrying");
        tokio::time::sleep(DISK_PAUSE).await;
    }
}
