//! The leader's accounting of uploads in flight, which lets placement consider files that are not yet committed.
//!
//! Without it, concurrent writers would see the same counters and choose the same server. Here a choice and its lease
//! are recorded atomically under one lock.
//!
//! A file counts in the lease table until its commit is applied, and in the server's row afterwards. The two cannot
//! change atomically, so the lease ends after the commit. A [`RingReadGuard`] is taken *before* the rows are read:
//! leases released later still count for choices based on those rows. A file may thus briefly count twice, which only
//! makes others skip its server, but it is never uncounted, which would draw many writers to one server. Reading the
//! rows under the table's lock would hold that lock across an await.
//!
//! The table is only in memory. A new leader starts with an empty one, and counts earlier uploads when they commit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ringmaster_domain::placement::{BalanceMetric, InFlightPlacements, PlacementCandidate, choose};
use ringmaster_domain::query::RingSnapshot;
use ringmaster_domain::{BlobId, ServerId};
use ringmaster_platform::clock::SharedClock;

mod lease_table;
pub mod message;
pub(crate) mod space;

pub use lease_table::LEASE;
use lease_table::LeaseTable;
use parking_lot::{Mutex, MutexGuard};

/// The most bytes that a lease reserves. Servers report received data in their heartbeats, so a client cannot occupy
/// space by announcing a large file and sending nothing.
const MAX_RESERVED_BYTES: u64 = 1024 * 1024;

/// Blobs up to this size are sent to their servers in batches.
const SMALL_BLOB_BYTES: u64 = 128 * 1024;

/// The blob to place, and the constraints on its servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementSpec {
    /// Any existing lease of this blob is replaced.
    pub blob_id: BlobId,
    /// The size in bytes as far as it is known, 0 otherwise.
    pub size_hint: u64,
    /// Servers that must not be chosen, for instance because they are suspect.
    pub excluded: BTreeSet<ServerId>,
}

/// Why a blob could not be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlacementError {
    #[error("no file server is up")]
    NoFileServer,
    #[error("no file server has enough free space")]
    Full,
    #[error("too many files are being written: try again in a moment")]
    Busy,
}

/// Tracks the leases of uploads in flight. Clones share the same table.
#[derive(Clone, Debug)]
pub struct Placer {
    leases: Arc<Mutex<LeaseTable>>,
    clock: SharedClock,
}

/// Marks the start of a read of the server rows. Leases released afterwards are remembered until it is dropped.
#[derive(Debug)]
pub struct RingReadGuard {
    placer: Placer,
    since: u64,
}

/// The ring's servers as of one read; leases released since then still count. Many placements can share it, because
/// reading a thousand server rows per file would cost more than the commit.
#[derive(Debug)]
pub struct PlacementSnapshot {
    read_guard: RingReadGuard,
    copies: u32,
    members: Vec<PlacementCandidate>,
}

impl RingReadGuard {
    /// Builds a snapshot from `ring`, which must have been read after this guard was created.
    #[must_use]
    pub fn saw(self, ring: &RingSnapshot, by: BalanceMetric) -> PlacementSnapshot {
        self.snapshot_with_space(ring, by, &BTreeMap::new())
    }

    /// As [`Self::saw`], with the `usable` bytes of [`BalanceMetric::weight`].
    pub(crate) fn snapshot_with_space(
        self,
        ring: &RingSnapshot,
        by: BalanceMetric,
        usable: &BTreeMap<ServerId, u64>,
    ) -> PlacementSnapshot {
        let candidate =
            |server| PlacementCandidate { weight: by.weight(server, usable), ..PlacementCandidate::of(server, by) };
        let members = ring.members().into_iter().map(candidate).collect();
        PlacementSnapshot { read_guard: self, copies: ring.copies, members }
    }
}

impl PlacementSnapshot {
    /// Chooses servers for an upload, the primary first. The lease lasts until [`Placer::release`], or until [`LEASE`]
    /// has passed without a [`Placer::renew`].
    ///
    /// # Errors
    /// When no server is up or has space, or there are too many leases.
    pub fn lease(&self, spec: &PlacementSpec) -> Result<Vec<ServerId>, PlacementError> {
        let placer = &self.read_guard.placer;
        let now = placer.clock.monotonic();
        let mut leases = placer.lock();
        leases.expire(now);
        leases.release(spec.blob_id);
        if leases.is_full() {
            return Err(PlacementError::Busy);
        }
        let in_flight = leases.in_flight_since(self.read_guard.since);
        let is_small = (1..=SMALL_BLOB_BYTES).contains(&spec.size_hint);
        let preferred = leases.last_small_primary().filter(|_| is_small);
        let Some(targets) = choose(&self.members, self.copies, &in_flight, &spec.excluded, spec.size_hint, preferred)
        else {
            let any_up = self.members.iter().any(|server| server.up && !spec.excluded.contains(&server.server_id));
            return Err(if any_up { PlacementError::Full } else { PlacementError::NoFileServer });
        };
        if is_small {
            leases.set_last_small_primary(targets[0]);
        }
        leases.insert(spec.blob_id, targets.clone(), spec.size_hint.min(MAX_RESERVED_BYTES), now.saturating_add(LEASE));
        Ok(targets)
    }
}

impl Drop for RingReadGuard {
    fn drop(&mut self) {
        self.placer.lock().end_read(self.since);
    }
}

impl Placer {
    pub fn new(clock: SharedClock) -> Self {
        Self { leases: Arc::default(), clock }
    }

    /// Call this before reading the server rows, and pass the rows to the returned guard.
    #[must_use]
    pub fn reading(&self) -> RingReadGuard {
        let since = self.lock().begin_read();
        RingReadGuard { placer: self.clone(), since }
    }

    /// Extends a lease. Returns false if there is none; the upload may then continue uncounted.
    pub fn renew(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut leases = self.lock();
        leases.expire(now);
        leases.renew(blob_id, now.saturating_add(LEASE))
    }

    /// Ends a lease after its upload was committed, rejected or abandoned. Returns false if there was none.
    pub fn release(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut leases = self.lock();
        leases.expire(now);
        leases.release(blob_id)
    }

    /// The uncommitted uploads of each server.
    pub fn in_flight(&self) -> BTreeMap<ServerId, InFlightPlacements> {
        let now = self.clock.monotonic();
        let mut leases = self.lock();
        leases.expire(now);
        leases.in_flight().clone()
    }

    /// Forgets everything, when this node stops being the leader.
    pub fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, LeaseTable> {
        self.leases.lock()
    }
}

#[cfg(test)]
mod tests;
