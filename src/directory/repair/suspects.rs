//! Limits and deduplicates the checks of copies on which a read has failed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use crate::hooks::tuned_delay;
use ringmaster_domain::CopyAt;

/// Each check may read a whole copy from disk. Excess checks are skipped, since the next read or scrub finds the damage
/// again.
const MAX_CONCURRENT_CHECKS: usize = 4;
/// A copy is checked at most once in this time, which usually suffices for a repair.
const RECHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of recent checks that are remembered.
const MAX_RECENT: usize = 1024;

/// The running and recent checks that failed reads have triggered.
pub(crate) struct SuspectCopies {
    slots: Arc<Semaphore>,
    recent: Mutex<BTreeMap<CopyAt, Instant>>,
}

impl SuspectCopies {
    pub(crate) fn new() -> Self {
        Self { slots: Arc::new(Semaphore::new(MAX_CONCURRENT_CHECKS)), recent: Mutex::default() }
    }

    /// A permit to check the copy; `None` if it was checked recently or too many checks are running.
    pub(crate) fn try_begin_check(&self, copy: CopyAt) -> Option<OwnedSemaphorePermit> {
        let mut recent = self.recent.lock();
        recent.retain(|_, at| {
            at.elapsed() < tuned_delay("pause between checks of a copy", RECHECK_INTERVAL, 2_000..=20_000)
        });
        if recent.contains_key(&copy) || recent.len() >= MAX_RECENT {
            return None;
        }
        let permit = self.slots.clone().try_acquire_owned().ok()?;
        recent.insert(copy, Instant::now());
        Some(permit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{BlobId, CopyId, ServerId};

    fn copy(id: u128) -> CopyAt {
        CopyAt { server_id: ServerId(1), blob_id: BlobId(id), copy_id: CopyId(id) }
    }

    #[test]
    fn checks_are_deduplicated_and_bounded() {
        let suspects = SuspectCopies::new();
        let permits: Vec<_> = (0..8).filter_map(|id| suspects.try_begin_check(copy(id))).collect();
        assert_eq!(permits.len(), MAX_CONCURRENT_CHECKS);
        drop(permits);
        assert!(suspects.try_begin_check(copy(0)).is_none(), "it was looked at just now");
        assert!(suspects.try_begin_check(copy(7)).is_some(), "it was let go for want of a slot");
    }
}
