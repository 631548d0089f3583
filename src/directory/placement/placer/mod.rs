//! The leader's accounting of uploads in flight, which lets placement consider files that are not yet committed.
//!
//! Without it, writers that start together all see the same counters, take the same server, and the counts of primaries
//! part by as many as there are writers. With it each choice and its entry in the account are one step under one lock.
//!
//! A file should count once: in the account until its commit is applied, in the server's row from then on. The two
//! cannot change in one step, so the order is fixed: the commit is applied, then its lease ends. And whoever
//! reads the rows takes a [`Reading`] *before*: what is released after that still counts for all choices by them, since
//! the rows may be older. So a file may count twice for as long as the answer takes from `apply` to the
//! writer, which makes others pass its server by for a moment; it never counts not at all, which would draw many writers
//! to one server. Reading the rows under the account's lock was the simpler way, but the lock would be held over an
//! await.
//!
//! The account is in memory alone. A new leader starts with an empty one; what was in flight then is counted when it
//! commits.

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

/// What is counted of a file's size before its bytes come, in bytes. From then on its servers tell of them with their
/// heartbeats: who announces much and sends nothing takes nobody's room.
const AHEAD: u64 = 1024 * 1024;

/// Copies of no more bytes go to their servers many in a call.
const SMALL: u64 = 128 * 1024;

/// What is to be placed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wish {
    /// A blob that has a lease loses it to the new one.
    pub blob_id: BlobId,
    /// The size in bytes as far as it is known, 0 otherwise.
    pub size_hint: u64,
    /// Servers that are not to be taken, for instance because they are suspect.
    pub excluded: BTreeSet<ServerId>,
}

/// Why nothing was reserved.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoPlace {
    #[error("no file server is up")]
    NoFileServer,
    #[error("no file server has enough free space")]
    Full,
    #[error("too many files are being written: try again in a moment")]
    Busy,
}

/// The account. A clone shares it.
#[derive(Clone, Debug)]
pub struct Placer {
    account: Arc<Mutex<Account>>,
    clock: SharedClock,
}

/// Somebody is about to read the servers' rows.
#[derive(Debug)]
pub struct Reading {
    placer: Placer,
    since: u64,
}

/// The servers of the ring as they were read, for one choice or for all of a moment: whatever was released since then counts
/// for each of them. A thousand servers are a thousand rows, and would cost each file more than its commit.
#[derive(Debug)]
pub struct Survey {
    reading: Reading,
    copies: u32,
    members: Vec<Candidate>,
}

impl Reading {
    /// `ring` was read after this was made.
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
    /// Chooses servers for an upload, the primary first. They count as taken until [`Placer::release`] is told of the blob, or
    /// until [`LEASE`] has passed without a [`Placer::renew`].
    ///
    /// # Errors
    /// When there is no place.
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

    /// To be taken before the servers' rows are read, and to be used with what was read.
    #[must_use]
    pub fn reading(&self) -> Reading {
        let since = self.lock().begin_reading();
        Reading { placer: self.clone(), since }
    }

    /// Extends a lease. False where there is none (any more): the upload may go on, it is only not counted.
    pub fn renew(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut account = self.lock();
        account.expire(now);
        account.renew(blob_id, now.saturating_add(LEASE))
    }

    /// Ends a lease: after its commit was applied or rejected, or when it was given up. False where there was none.
    pub fn release(&self, blob_id: BlobId) -> bool {
        let now = self.clock.monotonic();
        let mut account = self.lock();
        account.expire(now);
        account.release(blob_id)
    }

    /// What is placed on each server and not committed yet.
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
