//! The queue of unreported damage. Readers only enqueue; one task sends the reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Store, StoreError};
use crate::hooks::{tuned_count, tuned_delay};
use ringmaster_types::{BlobId, CopyId};

/// A damaged copy is reported at most once in this interval, the usual duration of a repair.
fn quiet() -> Duration {
    tuned_delay("damage report pause", 60_000, 1_000..=10_000)
}

/// Entries beyond this limit are dropped; the scrubber finds the damage again.
fn max_notes() -> usize {
    tuned_count("damage notes", 1024, 4..=64)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Damage {
    pub(crate) blob_id: BlobId,
    /// `None` if the copy's record is damaged too.
    pub(crate) copy_id: Option<CopyId>,
}

#[derive(Debug, Default)]
pub(super) struct DamageQueue {
    notes: Mutex<Notes>,
    added: Notify,
    /// The number of dropped reports.
    missed: AtomicU64,
}

#[derive(Debug, Default)]
struct Notes {
    /// Sorted by id, because the order of reports does not matter.
    waiting: BTreeSet<Damage>,
    reported: BTreeMap<Damage, Instant>,
}

impl DamageQueue {
    pub(super) fn push(&self, damage: Damage) {
        let mut notes = self.notes();
        notes.reported.retain(|_, at| at.elapsed() < quiet());
        if notes.reported.contains_key(&damage) {
            return;
        }
        if notes.waiting.len() < max_notes() {
            notes.waiting.insert(damage);
            self.added.notify_one();
        } else {
            self.missed.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn missed(&self) -> u64 {
        self.missed.load(Ordering::Relaxed)
    }

    /// No holder of this lock can panic in the middle of an update.
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock()
    }
}

impl Store {
    /// Waits for unreported damage, which stays queued until [`Self::damage_reported`]. Only one task may call this.
    pub(crate) async fn damage_to_report(&self) -> Damage {
        loop {
            // A separate statement, so that the lock is released before the wait.
            let first = self.damage.notes().waiting.first().copied();
            match first {
                Some(damage) => return damage,
                None => self.damage.added.notified().await,
            }
        }
    }

    pub(crate) fn has_damage_to_report(&self) -> bool {
        !self.damage.notes().waiting.is_empty()
    }

    /// Dequeues the damage, and suppresses repeated reports for a while.
    pub(crate) fn damage_reported(&self, damage: Damage) {
        let mut notes = self.damage.notes();
        notes.waiting.remove(&damage);
        if notes.reported.len() < max_notes() {
            notes.reported.insert(damage, Instant::now());
        }
    }

    /// Dequeues damage whose copy no longer exists.
    pub(crate) fn damage_gone(&self, damage: Damage) {
        self.damage.notes().waiting.remove(&damage);
    }

    /// Drops damage that cannot be confirmed now. The next reader to find it queues it again.
    pub(crate) fn damage_unclear(&self, damage: Damage) {
        self.damage.missed.fetch_add(1, Ordering::Relaxed);
        self.damage_gone(damage);
    }

    /// The best known size of a damaged copy; `None` if it was deleted or replaced. Does not reread the data.
    ///
    /// # Errors
    /// `Io`, or a copy by a newer release.
    pub(crate) fn still_damaged(&self, damage: Damage) -> Result<Option<u64>, StoreError> {
        match self.head(damage.blob_id) {
            Ok(record) => Ok((Some(record.copy_id) == damage.copy_id).then_some(record.size)),
            Err(StoreError::Missing) => Ok(None),
            Err(StoreError::Damaged { .. }) => Ok(Some(self.data_bytes(damage.blob_id).unwrap_or(0))),
            Err(error) => Err(error),
        }
    }
}
