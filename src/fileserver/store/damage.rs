//! The damage that was met and has still to be reported. Whoever meets damage only leaves a note here; one task reports.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::{Store, StoreError};
use crate::hooks::{tuned_count, tuned_delay};
use ringmaster_types::{BlobId, CopyId};

/// A damaged copy that many people read is reported once in this time, which a repair usually takes.
fn quiet() -> Duration {
    tuned_delay("damage report pause", 60_000, 1_000..=10_000)
}

/// More notes than this are dropped: the scrubber finds the same damage again.
fn max_notes() -> usize {
    tuned_count("damage notes", 1024, 4..=64)
}

/// A damaged copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Damage {
    pub(crate) blob_id: BlobId,
    /// Nothing where its record is damaged as well, so that nobody can tell which copy it was.
    pub(crate) copy_id: Option<CopyId>,
}

#[derive(Debug, Default)]
pub(super) struct DamageQueue {
    notes: Mutex<Notes>,
    added: Notify,
    /// How often some was met and will not be reported.
    missed: AtomicU64,
}

#[derive(Debug, Default)]
struct Notes {
    /// In the order of their ids: which one goes first does not matter.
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

    /// No code that holds this can panic between two steps of one change.
    fn notes(&self) -> MutexGuard<'_, Notes> {
        self.notes.lock()
    }
}

impl Store {
    /// Waits for a damaged copy that has to be reported. It stays noted until [`Self::damage_reported`]. For one task.
    pub(crate) async fn damage_to_report(&self) -> Damage {
        loop {
            // Bound to a name, so that the lock is let go of before the wait.
            let first = self.damage.notes().waiting.first().copied();
            match first {
                Some(damage) => return damage,
                None => self.damage.added.notified().await,
            }
        }
    }

    /// Whether some of it has still to be reported.
    pub(crate) fn has_damage_to_report(&self) -> bool {
        !self.damage.notes().waiting.is_empty()
    }

    /// The damage has been reported.
    pub(crate) fn damage_reported(&self, damage: Damage) {
        let mut notes = self.damage.notes();
        notes.waiting.remove(&damage);
        if notes.reported.len() < max_notes() {
            notes.reported.insert(damage, Instant::now());
        }
    }

    /// The damaged copy is not there any more.
    pub(crate) fn damage_gone(&self, damage: Damage) {
        self.damage.notes().waiting.remove(&damage);
    }

    /// Whether the copy is damaged cannot be told now: who meets it again notes it again.
    pub(crate) fn damage_unclear(&self, damage: Damage) {
        self.damage.missed.fetch_add(1, Ordering::Relaxed);
        self.damage_gone(damage);
    }

    /// The size of a copy that was met damaged, as far as it is known; nothing where it is gone, or another copy is in its
    /// place. Its bytes are not read again.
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
