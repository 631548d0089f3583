//! The queue of unreported damage. Readers only enqueue; one task sends the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{BlobStore, BlobStoreError};
use crate::hooks::{tuned_count, tuned_delay};
use ringmaster_types::{BlobId, CopyId};

/// A damaged copy is reported at most once in this interval, the usual duration of a repair.
fn report_interval() -> Duration {
    tuned_delay("damage report pause", 60_000, 1_000..=10_000)
}

/// Entries beyond this limit are dropped; the scrubber finds the damage again.
fn max_entries() -> usize {
    tuned_count("damage notes", 1024, 4..=64)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct DamagedCopy {
    pub(crate) blob_id: BlobId,
    /// `None` if the copy's record is damaged too.
    pub(crate) copy_id: Option<CopyId>,
}

#[derive(Debug, Default)]
pub(super) struct DamageQueue {
    state: Mutex<DamageQueueState>,
    added: Notify,
    /// The number of dropped reports.
    missed: AtomicU64,
}

#[derive(Debug, Default)]
struct DamageQueueState {
    /// Sorted by id, because the order of reports does not matter.
    waiting: BTreeSet<DamagedCopy>,
    reported: BTreeMap<DamagedCopy, Instant>,
}

impl DamageQueue {
    pub(super) fn push(&self, damage: DamagedCopy) {
        let mut state = self.state();
        state.reported.retain(|_, at| at.elapsed() < report_interval());
        if state.reported.contains_key(&damage) {
            return;
        }
        if state.waiting.len() < max_entries() {
            state.waiting.insert(damage);
            self.added.notify_one();
        } else {
            self.missed.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// No holder of this lock can panic in the middle of an update.
    fn state(&self) -> MutexGuard<'_, DamageQueueState> {
        self.state.lock()
    }
}

impl BlobStore {
    /// Waits for unreported damage, which stays queued until [`Self::damage_reported`]. Only one task may call this.
    pub(crate) async fn damage_to_report(&self) -> DamagedCopy {
        loop {
            // A separate statement, so that the lock is released before the wait.
            let first = self.damage.state().waiting.first().copied();
            match first {
                Some(damage) => return damage,
                None => self.damage.added.notified().await,
            }
        }
    }

    pub(crate) fn has_damage_to_report(&self) -> bool {
        !self.damage.state().waiting.is_empty()
    }

    /// Dequeues the damage, and suppresses repeated reports for a while.
    pub(crate) fn damage_reported(&self, damage: DamagedCopy) {
        let mut state = self.damage.state();
        state.waiting.remove(&damage);
        if state.reported.len() < max_entries() {
            state.reported.insert(damage, Instant::now());
        }
    }

    /// Dequeues damage whose copy no longer exists.
    pub(crate) fn damage_gone(&self, damage: DamagedCopy) {
        self.damage.state().waiting.remove(&damage);
    }

    /// Drops damage that cannot be confirmed now. The next reader to find it queues it again.
    pub(crate) fn damage_unconfirmed(&self, damage: DamagedCopy) {
        self.damage.missed.fetch_add(1, Ordering::Relaxed);
        self.damage_gone(damage);
    }

    /// The best known size of a damaged copy; `None` if it was deleted or replaced. Does not reread the data.
    ///
    /// # Errors
    /// `Io`, or a copy by a newer release.
    pub(crate) fn still_damaged(&self, damage: DamagedCopy) -> Result<Option<u64>, BlobStoreError> {
        match self.head(damage.blob_id) {
            Ok(record) => Ok((Some(record.copy_id) == damage.copy_id).then_some(record.size)),
            Err(BlobStoreError::Missing) => Ok(None),
            Err(BlobStoreError::Damaged { .. }) => Ok(Some(self.data_bytes(damage.blob_id).unwrap_or(0))),
            Err(error) => Err(error),
        }
    }
}
