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

use ringmaster_domain::placement::{Candidate, InFlight, LevelBy, choose};
use ringmaster_domain::query::Ring;
use ringmaster_domain::{BlobId, ServerId};
use ringmaster_platform::clock::SharedClock;

mod account;
pub mod message;
pub(crate) mod space;

use account::Account;
pub use account::LEASE;
use parking_lot::{Mutex, MutexGuard};

/// The most bytes that a lease reserves. Servers report received data in their heartbeats, so a client cannot occupy
/// space by announcing a large file and sending nothing.
const AHEAD: u64 = 1024 * 1024;

/// Blobs up to this size are sent to their servers in batches.
const SMALL: u64 = 128 * 1024;

/// The blob to place, and the constraints on its servers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    /// Any existing lease of this blob is replaced.
    pub blob_id: BlobId,
    /// The size in bytes as far as it is known, 0 otherwise.
    pub size_hint: u64,
    /// Servers that must not be chosen, for instance because they are suspect.
    pub excluded: BTreeSet<ServerId>,
}

/// Why a blob could not be placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPlace {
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
    account: Arc<Mutex<Account>>,
    clock: SharedClock,
}

/// Marks the start of a read of the server rows. Leases released afterwards are remembered until it is dropped.
#[derive(Debug)]
pub struct Reading {
    placer: Placer,
    since: u64,
}

/// The ring's servers as of one read; leases released since then still count. Many placements can share it, because
/// reading a thousand server rows per file would cost more than the commit.
#[derive(Debug)]
pub struct Survey {
    reading: Reading,
    copies: u32,
    members: Vec<Candidate>,
}

impl Reading {
    /// Builds a snapshot from `ring`, which must have been read after this guard was created.
    #[must_use]
    pub fn saw(self, ring: &Ring, by: LevelBy) -> Survey {
        self.saw_with_space(ring, by, &BTreeMap::new())
    }

    /// As [`Self::saw`], with the `usable` bytes of [`LevelBy::weight`].
    pub(crate) fn saw_with_space(self, ring: &Ring, by: LevelBy, usable: &BTreeMap<ServerId, u64>) -> Survey {
        let candidate = |server| Candidate { weight: by.weight(server, usable), ..Candidate::of(server, by) };
        let members = ring.members().into_iter().map(candidate).collect();
        Survey { reading: self, copies: ring.copies, members }
    }
}

impl Survey {
    /// Chooses servers for an upload, the primary first. The lease lasts until [`Placer::release`], or until [`LEASE`]
    /// has passed without a [`Placer::renew`].
    ///
    /// # Errors
    /// When no server is up or has space, or there are too many leases.
    pub fn lease(&self, wish: &Wish) -> Result<Vec<ServerId>, NoPlace> {
        let placer = &self.reading.placer;
        let now = placer.clock.monotonic();
        let mut account = placer.lock();
        account.expire(now);
        account.release(wish.blob_id);
        if account.is_full() {
            return Err(NoPlace::Busy);
        }
        let in_flight = account.in_flight_since(self.reading.since);
        let is_small = (1..=SMALL).contains(&wish.size_hint);
        let near = account.near().filter(|_| is_small);
        let Some(targets) = choose(&self.members, self.copies, &in_flight, &wish.excluded, wish.size_hint, near) else {
            let any_up = self.members.iter().any(|server| server.up && !wish.excluded.contains(&server.server_id));
            return Err(if any_up { NoPlace::Full } else { NoPlace::NoFileServer });
        };
        if is_small {
            account.went_to(targets[0]);
        }
        account.insert(wish.blob_id, targets.clone(), wish.size_hint.min(AHEAD), now.saturating_add(LEASE));
        Ok(targets)
    }
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.placer.lock().end_reading(self.since);
    }
}

impl Placer {
    pub fn new(clock: SharedClock) -> Self {
        Self { account: Arc::default(), clock }
    }

    /// Call this before reading the server rows, and pass the rows to the returned guard.
    #[must_use]
    pub fn reading(&self) -> Reading {
        let since = self.lock().begin_reading();
        Reading { placer: self.clone(), since }
    }

    /// Extends a lease. Returns false if there is none; the upload may then continue uncounted.
    pub fn renew(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut account = self.lock();
        account.expire(now);
        account.renew(blob_id, now.saturating_add(LEASE))
    }

    /// Ends a lease after its upload was committed, rejected or abandoned. Returns false if there was none.
    pub fn release(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut account = self.lock();
        account.expire(now);
        account.release(blob_id)
    }

    /// The uncommitted uploads of each server.
    pub fn in_flight(&self) -> BTreeMap<ServerId, InFlight> {
        let now = self.clock.monotonic();
        let mut account = self.lock();
        account.expire(now);
        account.in_flight().clone()
    }

    /// Forgets everything, when this node stops being the leader.
    pub fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> MutexGuard<'_, Account> {
        self.account.lock()
    }
}

#[cfg(test)]
mod tests;
