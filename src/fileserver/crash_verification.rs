//! Verifies a file server's copies after a machine crash, so that they count as valid again.
//!
//! Every acknowledged write was synced, but some disks lose synced data. So `inventory` reports missing copies to the
//! directory, and this module reads everything written in the last minutes before the crash. Older copies are assumed
//! intact and left to the scrubber. If this takes too long, the directory verifies the copies one by one.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::check::check;
use super::identity::FileServerIdentity;
use super::membership::lock_identity;
use super::store::{BlobStore, BlobStoreError, SegmentScrubStats};
use super::transfer::{IntakeError, blocking, query_store};
use crate::hooks::FileServerRarePath;
use ringmaster_types::BlobId;

/// Names this task in log messages about disk errors.
const TASK_NAME: &str = "crash verification";
const DISK_RETRY_DELAY: Duration = Duration::from_secs(5);
/// How often to check whether all damage has been reported to the directory.
const DAMAGE_POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct CrashVerification {
    store: Arc<BlobStore>,
    identity: Arc<Mutex<FileServerIdentity>>,
}

impl CrashVerification {
    pub(super) const fn new(store: Arc<BlobStore>, identity: Arc<Mutex<FileServerIdentity>>) -> Self {
        Self { store, identity }
    }

    /// Runs a pending crash verification. Call it right after an inventory, so that the directory knows which copies
    /// are missing. `misses` is the value of `BlobStore::misses` before that inventory. If that counter has grown
    /// since, a lost copy may have gone unreported, so the verification stays pending until the next inventory.
    pub(super) async fn verify(&self, misses: u64) {
        let unverified = lock_identity(&self.identity).unverified_writes();
        let Some(unverified) = unverified else { return };
        let (mut copies, mut damaged) = self.read_packs(unverified.pack).await;
        let first_ms = unverified.first_ms;
        let recent = loop {
            if let Some(recent) =
                query_store(&self.store, TASK_NAME, DISK_RETRY_DELAY, move |store| store.recent_files(first_ms)).await
            {
                break recent;
            }
        };
        for blob_id in recent {
            copies += 1;
            damaged += u64::from(self.is_damaged(blob_id).await);
        }
        while self.store.has_damage_to_report() {
            tokio::time::sleep(DAMAGE_POLL_INTERVAL).await;
        }
        if self.store.misses() != misses {
            tracing::warn!(
                "crash verification could not report every copy that may be missing; it runs again with the next \
                 inventory"
            );
            return;
        }
        while let Err(error) = self.mark_verified().await {
            self.log_and_pause(&error).await;
        }
        FileServerRarePath::CrashVerified.reached();
        tracing::info!(copies, damaged, "crash verification finished: the remaining copies count as valid again");
    }

    /// Verifies packed copies from segment `first` on. Returns the numbers of copies read and damaged.
    async fn read_packs(&self, first: u32) -> (u64, u64) {
        let (mut after, mut copies, mut damaged) = (first.checked_sub(1), 0, 0);
        loop {
            let sweep = move |store: &BlobStore| store.scrub_segment(after, u32::MAX);
            let Some(swept) = query_store(&self.store, TASK_NAME, DISK_RETRY_DELAY, sweep).await else { continue };
            let Some(SegmentScrubStats { segment, copies: read, damaged: bad, .. }) = swept else {
                return (copies, damaged);
            };
            (after, copies, damaged) = (Some(segment), copies + read, damaged + bad);
        }
    }

    async fn is_damaged(&self, blob_id: BlobId) -> bool {
        loop {
            match check(&self.store, blob_id, None, None).await {
                Ok(_) | Err(IntakeError::Store(BlobStoreError::Missing | BlobStoreError::Newer(_))) => return false,
                Err(IntakeError::Store(BlobStoreError::Damaged { .. })) => return true,
                Err(error) => self.log_and_pause(&error.to_string()).await,
            }
        }
    }

    async fn mark_verified(&self) -> Result<(), String> {
        let (store, identity) = (Arc::clone(&self.store), Arc::clone(&self.identity));
        let result = blocking(move || store.retry_with_reserve(|| lock_identity(&identity).mark_verified())).await;
        result.map_err(|error| error.to_string())?.map_err(|error| format!("{error:#}"))
    }

    async fn log_and_pause(&self, error: &str) {
        tracing::error!(error, "{TASK_NAME} failed; retrying");
        tokio::time::sleep(DISK_RETRY_DELAY).await;
    }
}
