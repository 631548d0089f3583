//! The placement leases and their totals per server. This module reads no clock; time is an argument.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ringmaster_domain::placement::InFlight;
use ringmaster_domain::{BlobId, ServerId};

/// How long a lease lasts without renewal.
pub const LEASE: Duration = Duration::from_secs(60);
/// Above any realistic number of concurrent uploads, since each holds a connection to a node.
const MAX_LEASES: usize = 65_536;

/// The most released leases that are remembered, so that a stalled reader cannot make the list grow without bound.
const MAX_GONE: usize = 4_096;

#[derive(Debug)]
struct Leased {
    targets: Vec<ServerId>,
    bytes: u64,
    /// By the monotonic clock.
    until: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Account {
    leases: BTreeMap<BlobId, Leased>,
    /// The leases, ordered by expiry.
    deadlines: BTreeSet<(Duration, BlobId)>,
    /// Running totals of `leases`. A server without leases has no entry.
    sums: BTreeMap<ServerId, InFlight>,
    /// Leases released while a reader was active, oldest first, with their sequence numbers.
    gone: VecDeque<(u64, Gone)>,
    releases: u64,
    /// The number of active readers, keyed by the value of `releases` when they began.
    readings: BTreeMap<u64, usize>,
    /// The primary of the small file that was placed last.
    near: Option<ServerId>,
}

#[derive(Debug)]
struct Gone {
    targets: Vec<ServerId>,
    bytes: u64,
}

impl Account {
    pub(super) fn in_flight(&self) -> &BTreeMap<ServerId, InFlight> {
        &self.sums
    }

    pub(super) const fn near(&self) -> Option<ServerId> {
        self.near
    }

    pub(super) const fn went_to(&mut self, primary: ServerId) {
        self.near = Some(primary);
    }

    pub(super) fn is_full(&self) -> bool {
        self.leases.len() >= MAX_LEASES
    }

    /// Adds a lease for a blob that has none.
    pub(super) fn insert(&mut self, blob_id: BlobId, targets: Vec<ServerId>, bytes: u64, until: Duration) {
        add(&mut self.sums, &targets, bytes);
        self.deadlines.insert((until, blob_id));
        self.leases.insert(blob_id, Leased { targets, bytes, until });
    }

    /// Ends a lease. Returns whether it existed.
    pub(super) fn release(&mut self, blob_id: BlobId) -> bool {
        let Some(Leased { targets, bytes, until }) = self.leases.remove(&blob_id) else { return false };
        self.deadlines.remove(&(until, blob_id));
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
        if !self.readings.is_empty() {
            if self.gone.len() >= MAX_GONE {
                self.gone.pop_front();
            }
            self.gone.push_back((self.releases, Gone { targets, bytes }));
        }
        true
    }

    /// The current totals, plus the leases released after `begin_read` returned `since`.
    pub(super) fn in_flight_since(&self, since: u64) -> BTreeMap<ServerId, InFlight> {
        let mut sums = self.sums.clone();
        for (_, gone) in self.gone.iter().rev().take_while(|(at, _)| *at > since) {
            add(&mut sums, &gone.targets, gone.bytes);
        }
        sums
    }

    pub(super) fn begin_reading(&mut self) -> u64 {
        *self.readings.entry(self.releases).or_default() += 1;
        self.releases
    }

    pub(super) fn end_reading(&mut self, since: u64) {
        if let Some(readings) = self.readings.get_mut(&since) {
            *readings -= 1;
            if *readings == 0 {
                self.readings.remove(&since);
            }
        }
        let oldest = self.readings.keys().next().copied().unwrap_or(u64::MAX);
        while self.gone.front().is_some_and(|(at, _)| *at <= oldest) {
            self.gone.pop_front();
        }
    }

    /// Forgets all leases.
    pub(super) fn clear(&mut self) {
        self.leases.clear();
        self.deadlines.clear();
        self.sums.clear();
        self.gone.clear();
    }

    /// Sets a lease's expiry. Returns whether the lease exists.
    pub(super) fn renew(&mut self, blob_id: BlobId, until: Duration) -> bool {
        let Some(lease) = self.leases.get_mut(&blob_id) else { return false };
        self.deadlines.remove(&(lease.until, blob_id));
        self.deadlines.insert((until, blob_id));
        lease.until = until;
        true
    }

    /// Ends the leases that have run out.
    pub(super) fn expire(&mut self, now: Duration) {
        while let Some((until, blob_id)) = self.deadlines.first().copied()
            && until <= now
        {
            self.release(blob_id);
        }
    }
}

fn add(sums: &mut BTreeMap<ServerId, InFlight>, targets: &[ServerId], bytes: u64) {
    for (at, server_id) in targets.iter().enumerate() {
        let sum = sums.entry(*server_id).or_default();
        sum.primaries += u64::from(at == 0);
        sum.copies += 1;
        sum.bytes = sum.bytes.saturating_add(bytes);
    }
}
