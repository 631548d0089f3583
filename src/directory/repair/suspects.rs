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
const LOOKS: usize = 4;
/// A copy is checked at most once in this time, which usually suffices for a repair.
const QUIET: Duration = Duration::from_secs(60);
/// The maximum number of recent checks that are remembered.
const REMEMBERED: usize = 1024;

/// The running and recent checks that failed reads have triggered.
pub(crate) struct Suspects {
    slots: Arc<Semaphore>,
    lately: Mutex<BTreeMap<CopyAt, Instant>>,
}

impl Suspects {
    pub(crate) fn new() -> Self {
        Self { slots: Arc::new(Semaphore::new(LOOKS)), lately: Mutex::default() }
    }

    /// A permit to check the copy; `None` if it was checked recently or too many checks are running.
    pub(crate) fn turn(&self, copy: CopyAt) -> Option<OwnedSemaphorePermit> {
        let mut lately = self.lately.lock();
        lately.retain(|_, at| at.elapsed() < tuned_delay("pause between checks of a copy", QUIET, 2_000..=20_000));
        if lately.contains_key(&copy) || lately.len() >= REMEMBERED {
            return None;
        }
        let turn = self.slots.clone().try_acquire_owned().ok()?;
        lately.insert(copy, Instant::now());
        Some(turn)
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
    fn a_copy_is_looked_at_once_and_few_at_once() {
        let doubts = Suspects::new();
        let turns: Vec<_> = (0..8).filter_map(|id| doubts.turn(copy(id))).collect();
        assert_eq!(turns.len(), LOOKS);
        drop(turns);
        assert!(doubts.turn(copy(0)).is_none(), "it was looked at just now");
        assert!(doubts.turn(copy(7)).is_some(), "it was let go for want of a slot");
    }
}
