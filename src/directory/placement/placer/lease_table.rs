//! The placement leases, one per upload in flight, and their totals per server. A *reader* is a caller that places
//! uploads using a snapshot of the server records. Its snapshot may lack uploads that were committed later, so leases
//! released after `begin_read` still count for it. This module reads no clock; time is an argument.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ringmaster_domain::placement::InFlightPlacements;
use ringmaster_domain::{BlobId, ServerId};

/// How long a lease lasts without renewal.
pub const LEASE: Duration = Duration::from_secs(60);
/// Above any realistic number of concurrent uploads, since each holds a connection to a node.
const MAX_LEASES: usize = 65_536;

/// The most released leases that are remembered, so that a stalled reader cannot make the list grow without bound.
const MAX_RELEASED: usize = 4_096;

#[derive(Debug)]
struct LeaseEntry {
    targets: Vec<ServerId>,
    bytes: u64,
    /// By the monotonic clock.
    expires_at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct LeaseTable {
    leases: BTreeMap<BlobId, LeaseEntry>,
    /// The leases, ordered by expiry.
    deadlines: BTreeSet<(Duration, BlobId)>,
    /// Running totals of `leases`. A server without leases has no entry.
    sums: BTreeMap<ServerId, InFlightPlacements>,
    /// Leases that were released after the oldest active reader called `begin_read`, oldest first, with their sequence
    /// numbers.
    released: VecDeque<(u64, ReleasedLease)>,
    releases: u64,
    /// The number of active readers, keyed by the value of `releases` when they began.
    readers: BTreeMap<u64, usize>,
    /// The primary of the small file that was placed last.
    last_small_primary: Option<ServerId>,
}

#[derive(Debug)]
struct ReleasedLease {
    targets: Vec<ServerId>,
    bytes: u64,
}

impl LeaseTable {
    pub(super) fn in_flight(&self) -> &BTreeMap<ServerId, InFlightPlacements> {
        &self.sums
    }

    pub(super) const fn last_small_primary(&self) -> Option<ServerId> {
        self.last_small_primary
    }

    pub(super) const fn set_last_small_primary(&mut self, primary: ServerId) {
        self.last_small_primary = Some(primary);
    }

    pub(super) fn is_full(&self) -> bool {
        self.leases.len() >= MAX_LEASES
    }

    /// Adds a lease for a blob that has none.
    pub(super) fn insert(&mut self, blob_id: BlobId, targets: Vec<ServerId>, bytes: u64, expires_at: Duration) {
        add(&mut self.sums, &targets, bytes);
        self.deadlines.insert((expires_at, blob_id));
        self.leases.insert(blob_id, LeaseEntry { targets, bytes, expires_at });
    }

    /// Ends a lease. Returns whether it existed.
    pub(super) fn release(&mut self, blob_id: BlobId) -> bool {
        let Some(LeaseEntry { targets, bytes, expires_at }) = self.leases.remove(&blob_id) else { return false };
        self.deadlines.remove(&(expires_at, blob_id));
        for (at, server_id) in targets.iter().enumerate() {
            if let Some(sum) = self.sums.get_mut(server_id) {
                sum.primaries -= u64::from(at == 0);
                sum.copies -= 1;
                sum.bytes = sum.bytes.saturating_sub(bytes);
                if sum.copies == 0 {
                    self.sums.remove(server_id);
                }
            }
        }
        self.releases += 1;
        if !self.readers.is_empty() {
            if self.released.len() >= MAX_RELEASED {
                self.released.pop_front();
            }
            self.released.push_back((self.releases, ReleasedLease { targets, bytes }));
        }
        true
    }

    /// The current totals, plus the leases released after `begin_read` returned `since`.
    pub(super) fn in_flight_since(&self, since: u64) -> BTreeMap<ServerId, InFlightPlacements> {
        let mut sums = self.sums.clone();
        for (_, released) in self.released.iter().rev().take_while(|(at, _)| *at > since) {
            add(&mut sums, &released.targets, released.bytes);
        }
        sums
    }

    pub(super) fn begin_read(&mut self) -> u64 {
        *self.readers.entry(self.releases).or_default() += 1;
        self.releases
    }

    pub(super) fn end_read(&mut self, since: u64) {
        if let Some(readers) = self.readers.get_mut(&since) {
            *readers -= 1;
            if *readers == 0 {
                self.readers.remove(&since);
            }
        }
        let oldest = self.readers.keys().next().copied().unwrap_or(u64::MAX);
        while self.released.front().is_some_and(|(at, _)| *at <= oldest) {
            self.released.pop_front();
        }
    }

    /// Forgets all leases.
    pub(super) fn clear(&mut self) {
        self.leases.clear();
        self.deadlines.clear();
        self.sums.clear();
        self.released.clear();
    }

    /// Sets a lease's expiry. Returns whether the lease exists.
    pub(super) fn renew(&mut self, blob_id: BlobId, expires_at: Duration) -> bool {
        let Some(lease) = self.leases.get_mut(&blob_id) else { return false };
        self.deadlines.remove(&(lease.expires_at, blob_id));
        self.deadlines.insert((expires_at, blob_id));
        lease.expires_at = expires_at;
        true
    }

    /// Ends the leases that have run out.
    pub(super) fn expire(&mut self, now: Duration) {
        while let Some((expires_at, blob_id)) = self.deadlines.first().copied()
            && expires_at <= now
        {
            self.release(blob_id);
        }
    }
}

fn add(sums: &mut BTreeMap<ServerId, InFlightPlacements>, targets: &[ServerId], bytes: u64) {
    for (at, server_id) in targets.iter().enumerate() {
        let sum = sums.entry(*server_id).or_default();
        sum.primaries += u64::from(at == 0);
        sum.copies += 1;
        sum.bytes = sum.bytes.saturating_add(bytes);
    }
}
