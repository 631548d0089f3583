//! Bandwidth limits for repair, per file server and in total.
//!
//! A worker acquires a *permit* for the servers on which it copies or verifies. One task grants permits: after each
//! request, release or refill it scans the waiters in priority order and admits all whose servers have capacity. A busy
//! server therefore never leaves another idle.
//!
//! Small copies draw from a token bucket for each of their servers and one for the cluster. A large copy would drain a
//! bucket for minutes and block urgent repairs. It instead takes a *lane* at each server, which is a fixed share of the
//! bandwidth, and small copies use the remainder.
//!
//! An extent with at most one valid copy is called a *last copy*. If `replication.server_bandwidth` fixes the rate,
//! last copies get several times that rate. Otherwise the rate depends on the clients' load:
//!
//! - Idle servers share the cluster's bandwidth, so their disks set the pace.
//! - Last copies are repaired as if all servers were idle, because the next failure would lose them. File servers also
//!   keep user traffic from starving these repairs.
//! - Other work *yields* in proportion to the load. Its bandwidth shrinks, and small copies run in the steps of a
//!   [`DutyCycle`], since their cost is disk operations and not bytes.
//!
//! A change in load affects only new permits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::duty_cycle::DutyCycle;
use crate::node::RepairPacing;
use ringmaster_domain::ServerId;
use ringmaster_protocol::batch::{MAX_COPIES, MAX_COPY_BYTES};
use ringmaster_protocol::registration::IDLE_LOAD;

/// Larger extents use a lane. This is the smallest extent size that a policy allows.
pub(super) const SMALL_BYTES: u64 = 4 * 1024 * 1024;
/// The slots per server that small copies and verifications share; equal to the copies in one full batch.
pub(super) const SLOTS: u64 = MAX_COPIES as u64;
/// The slots of an unbatched call, which occupies a connection and a thread.
const SLOTS_PER_CALL: u64 = 4;
/// The slots of an unbatched call that bandwidth does not throttle. Dozens of such calls would slow a lane on the same
/// disk until it times out.
const SLOTS_PER_FAST_CALL: u64 = 32;
/// The slots in one duty cycle step, which costs the target server one round of syncs. A step holds either one copy
/// that is stored in its own file, or up to 1 MiB of copies that are stored in a pack.
const SLOTS_PER_STEP: u64 = SLOTS_PER_FAST_CALL;
/// A batched copy takes one slot per this many bytes, which this node buffers in memory.
const SLOT_BYTES: u64 = MAX_COPY_BYTES / SLOTS_PER_CALL;
/// The factor on a server's bandwidth for extents with at most one copy left.
const LAST_COPY_WEIGHT: u64 = 4;
/// The load, in percent, at which repair yields fully. Queues at a disk grow quickly once it is busy half of the time.
const HEAVY_LOAD: u8 = 50;
/// How far a token bucket may be overdrawn. Without it, each copy would wait for the previous one.
const MAX_DEBT: Duration = Duration::from_millis(100);

/// The order of waiting work: repairs before moves, then the fewest valid copies, then the smallest size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RepairPriority {
    pub(super) is_move: bool,
    pub(super) valid_copies: usize,
    pub(super) size: u64,
}

impl RepairPriority {
    /// The sort key. All batchable copies count as equally large, which preserves their order on the disk.
    pub(super) fn rank(self) -> Self {
        Self { size: self.size.max(MAX_COPY_BYTES), ..self }
    }

    /// The slots that a small copy takes, assuming that it is batched if it fits.
    pub(super) fn slots(self) -> u64 {
        self.size.div_ceil(SLOT_BYTES).clamp(1, SLOTS_PER_CALL)
    }

    /// The part of the order that does not depend on size.
    const fn class(self) -> (bool, usize) {
        (self.is_move, self.valid_copies)
    }

    /// Whether this repairs an extent that one more failure would lose.
    pub(super) const fn is_last_copy(self) -> bool {
        self.valid_copies <= 1 && !self.is_move
    }

    /// The factor by which this work may exceed a server's normal bandwidth.
    const fn weight(self) -> u64 {
        if self.is_last_copy() { LAST_COPY_WEIGHT } else { 1 }
    }
}

/// Grants permits for repair transfers. Clones share the same limits.
#[derive(Clone, Debug)]
pub(super) struct RepairLimiter {
    shared: Arc<RepairLimiterInner>,
}

#[derive(Debug)]
struct RepairLimiterInner {
    settings: RepairPacing,
    state: Mutex<RepairLimiterState>,
    changed: Notify,
}

#[derive(Debug)]
struct RepairLimiterState {
    cluster: BandwidthUsage,
    servers: BTreeMap<ServerId, BandwidthUsage>,
    /// The clients' load on each server, in percent.
    loads: BTreeMap<ServerId, u8>,
    duty: BTreeMap<ServerId, DutyCycle>,
    waiting: BTreeMap<(RepairPriority, u64), PermitRequest>,
    /// The sequence number of the latest request.
    last_sequence: u64,
}

#[derive(Debug)]
struct PermitRequest {
    priority: RepairPriority,
    servers: BTreeSet<ServerId>,
    slots: u64,
    sender: oneshot::Sender<RepairPermit>,
}

/// The bandwidth in use on one server, or in the whole cluster.
#[derive(Clone, Copy, Debug)]
struct BandwidthUsage {
    /// When the token bucket will be out of debt.
    refilled_at: Instant,
    slots: u64,
    lanes: u32,
    /// Bytes per second reserved by lanes.
    reserved: u64,
}

/// Permission for one transfer on a set of servers. Dropping it releases the capacity.
#[derive(Debug)]
pub(super) struct RepairPermit {
    shared: Arc<RepairLimiterInner>,
    servers: BTreeSet<ServerId>,
    is_lane: bool,
    slots: u64,
    weight: u64,
    began: Instant,
    /// The servers at which the transfer is part of a duty cycle step.
    stepping: Vec<ServerId>,
    /// The rate limit of the transfer.
    pub(super) bytes_per_second: u64,
}

impl RepairLimiter {
    /// Returns the limiter and the task that grants permits, which runs until it is dropped.
    pub(super) fn start(settings: RepairPacing) -> (Self, impl Future<Output = ()> + Send) {
        let cluster = BandwidthUsage::new(Instant::now());
        let (servers, loads, duty, waiting) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let state = RepairLimiterState { cluster, servers, loads, duty, waiting, last_sequence: 0 };
        let shared = Arc::new(RepairLimiterInner { settings, state: Mutex::new(state), changed: Notify::new() });
        (Self { shared: Arc::clone(&shared) }, grant_permits(shared))
    }

    /// Sets the clients' load in percent. A server that is left out counts as heavily loaded.
    pub(super) fn set_loads(&self, loads: BTreeMap<ServerId, u8>) {
        self.shared.lock().loads = loads;
    }

    /// Whether repair yields to users on every server.
    pub(super) fn yields_everywhere(&self) -> bool {
        !self.shared.settings.limits_idle_servers && self.shared.lock().loads.values().all(|load| *load > IDLE_LOAD)
    }

    /// Waits for a permit on all `servers` atomically, so that two workers cannot deadlock.
    pub(super) async fn acquire(&self, priority: RepairPriority, servers: &[ServerId]) -> RepairPermit {
        self.wait(priority, servers, SLOTS_PER_CALL).await
    }

    /// Like `acquire`, for a copy that is sent in a batch.
    pub(super) async fn acquire_batched(&self, priority: RepairPriority, servers: &[ServerId]) -> RepairPermit {
        self.wait(priority, servers, priority.slots()).await
    }

    async fn wait(&self, priority: RepairPriority, servers: &[ServerId], slots: u64) -> RepairPermit {
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.shared.lock();
            state.last_sequence += 1;
            let key = (priority.rank(), state.last_sequence);
            state
                .waiting
                .insert(key, PermitRequest { priority, servers: servers.iter().copied().collect(), slots, sender });
        }
        self.shared.changed.notify_one();
        match receiver.await {
            Ok(permit) => permit,
            // The granting task has stopped, so this worker is being cancelled too.
            Err(_) => std::future::pending().await,
        }
    }
}

async fn grant_permits(shared: Arc<RepairLimiterInner>) {
    loop {
        let next = shared.admit(Instant::now());
        let refilled_at = async {
            match next {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shared.changed.notified() => {}
            () = refilled_at => {}
        }
        // Yield so that one scan handles the changes of many workers.
        tokio::task::yield_now().await;
    }
}

impl RepairLimiterInner {
    fn lock(&self) -> MutexGuard<'_, RepairLimiterState> {
        self.state.lock()
    }

    /// Grants every request that fits. Returns the earliest time at which another may fit without a permit being
    /// released.
    fn admit(self: &Arc<Self>, now: Instant) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        let mut state = self.lock();
        let (mut granted, idle_weight) = (Vec::new(), state.idle_weight(&self.settings));
        // The most urgent priority class that waits for a duty cycle step at each server. A transfer needs two servers,
        // whose rest periods seldom end together. Without this claim, less urgent work would always take the server
        // that becomes free first.
        let mut claims = BTreeMap::new();
        for (key, mut waiting) in std::mem::take(&mut state.waiting) {
            if waiting.sender.is_closed() {
                continue;
            }
            let (priority, is_fixed) = (waiting.priority, self.settings.limits_idle_servers);
            let load = waiting.servers.iter().map(|id| state.load(*id)).max().unwrap_or(0);
            let is_lane = priority.size > SMALL_BYTES;
            let yields = !is_fixed && !priority.is_last_copy() && load > IDLE_LOAD;
            let weight = priority.weight().max(match (is_fixed, yields) {
                (true, _) => 1,
                (false, true) => idle_weight.min(u64::from(HEAVY_LOAD / load)),
                (false, false) => idle_weight,
            });
            let is_fast_call = (yields || weight > priority.weight()) && priority.size > MAX_COPY_BYTES;
            let slots = if is_fast_call { SLOTS_PER_FAST_CALL } else { waiting.slots };
            let stepping: Vec<_> = if yields && !is_lane {
                waiting.servers.iter().copied().filter(|id| state.load(*id) > IDLE_LOAD).collect()
            } else {
                Vec::new()
            };
            let mut availability = state.availability(&self.settings, &waiting, weight, now);
            if matches!(availability, PermitAvailability::Now) {
                if stepping.iter().any(|id| claims.get(id).is_some_and(|class| *class < priority.class())) {
                    availability = PermitAvailability::Later;
                } else if let Some(at) = state.next_step(&stepping, slots, now) {
                    stepping.iter().for_each(|id| _ = claims.entry(*id).or_insert(priority.class()));
                    availability = PermitAvailability::At(at);
                }
            }
            match availability {
                PermitAvailability::Now => {
                    waiting.slots = slots;
                    let bytes_per_second = state.take(&self.settings, &waiting, weight, now);
                    for id in &stepping {
                        state.duty.entry(*id).or_insert_with(|| DutyCycle::new(now)).begin(slots, now);
                    }
                    let (shared, PermitRequest { servers, sender, .. }) = (Arc::clone(self), waiting);
                    let permit = RepairPermit {
                        shared,
                        servers,
                        is_lane,
                        slots,
                        weight,
                        began: now,
                        stepping,
                        bytes_per_second,
                    };
                    granted.push((sender, permit));
                    continue;
                }
                PermitAvailability::At(at) => next = Some(next.map_or(at, |next| next.min(at))),
                PermitAvailability::Later => {}
            }
            state.waiting.insert(key, waiting);
        }
        drop(state);
        for (sender, permit) in granted {
            // If the waiter was just cancelled, the permit is dropped and thereby released.
            _ = sender.send(permit);
        }
        next
    }
}

/// When a permit can be granted.
enum PermitAvailability {
    Now,
    /// When the token buckets have refilled, or a duty cycle's rest ends.
    At(Instant),
    /// After another permit is granted or released.
    Later,
}

impl RepairLimiterState {
    /// At most [`HEAVY_LOAD`].
    fn load(&self, id: ServerId) -> u8 {
        self.loads.get(&id).map_or(HEAVY_LOAD, |load| HEAVY_LOAD.min(*load))
    }

    /// An equal share of the cluster's bandwidth among the active servers, as a multiple of the per-server bandwidth.
    fn idle_weight(&self, settings: &RepairPacing) -> u64 {
        let working = self.servers.iter().filter(|(_, usage)| usage.lanes > 0 || usage.slots > 0).map(|(id, _)| id);
        let busy: BTreeSet<_> = working.chain(self.waiting.values().flat_map(|waiting| &waiting.servers)).collect();
        // Each transfer involves two servers.
        settings.bytes_per_second / busy.len().div_ceil(2).max(1) as u64 / settings.server_bytes_per_second
    }

    fn availability(
        &self,
        settings: &RepairPacing,
        waiting: &PermitRequest,
        weight: u64,
        now: Instant,
    ) -> PermitAvailability {
        let uses = || waiting.servers.iter().filter_map(|id| self.servers.get(id));
        if waiting.priority.size > SMALL_BYTES {
            let rate = lane_rate(settings, weight);
            let free = uses().all(|usage| usage.lanes < settings.streams);
            let fits_cluster_limit = self.cluster.reserved + rate <= lane_budget(settings.bytes_per_second);
            return if free && (fits_cluster_limit || self.cluster.lanes == 0) {
                PermitAvailability::Now
            } else {
                PermitAvailability::Later
            };
        }
        if uses().any(|usage| usage.slots >= SLOTS) {
            return PermitAvailability::Later;
        }
        let refilled_at = uses().map(|usage| usage.refilled_at).fold(self.cluster.refilled_at, Ord::max);
        if refilled_at <= now + MAX_DEBT {
            PermitAvailability::Now
        } else {
            PermitAvailability::At(refilled_at - MAX_DEBT)
        }
    }

    /// The time at which all these servers can begin their next duty cycle step. `None` if each can begin one now, or
    /// can fit `slots` into a step that is just beginning.
    fn next_step(&self, servers: &[ServerId], slots: u64, now: Instant) -> Option<Instant> {
        let cycles = servers.iter().filter_map(|id| Some((self.duty.get(id)?, self.load(*id))));
        let closed =
            cycles.filter(|(duty, _)| duty.open_step_size(now).is_none_or(|taken| taken + slots > SLOTS_PER_STEP));
        let steps = closed.map(|(duty, load)| duty.next_step_after(f64::from(load) / f64::from(HEAVY_LOAD)));
        steps.max().filter(|at| *at > now)
    }

    /// Reserves the capacity for a permit, and returns its rate in bytes per second.
    ///
    /// The charge to each server is divided by `weight`, so the share left for other work stays the same.
    fn take(&mut self, settings: &RepairPacing, waiting: &PermitRequest, weight: u64, now: Instant) -> u64 {
        let priority = waiting.priority;
        let is_lane = priority.size > SMALL_BYTES;
        let rate = lane_rate(settings, weight);
        let take = |usage: &mut BandwidthUsage, bytes_per_second: u64, weight: u64| {
            if is_lane {
                usage.lanes += 1;
                usage.reserved += rate / weight;
            } else {
                usage.slots += waiting.slots;
                let free = bytes_per_second
                    .saturating_sub(usage.reserved)
                    .max(bytes_per_second / 4)
                    .max(1)
                    .saturating_mul(weight);
                usage.refilled_at =
                    usage.refilled_at.max(now) + Duration::from_secs_f64(priority.size as f64 / free as f64);
            }
        };
        take(&mut self.cluster, settings.bytes_per_second, 1);
        for id in &waiting.servers {
            take(
                self.servers.entry(*id).or_insert_with(|| BandwidthUsage::new(now)),
                settings.server_bytes_per_second,
                weight,
            );
        }
        if is_lane {
            rate
        } else {
            settings.server_bytes_per_second.saturating_mul(weight).min(settings.bytes_per_second)
        }
    }
}

/// The most bandwidth that lanes may reserve: three quarters.
const fn lane_budget(bytes_per_second: u64) -> u64 {
    bytes_per_second / 4 * 3
}

/// The rate of one lane: an equal share of a server's lane budget times `weight`, capped at the cluster's lane budget.
fn lane_rate(settings: &RepairPacing, weight: u64) -> u64 {
    let server_rate = lane_budget(settings.server_bytes_per_second) / u64::from(settings.streams.max(1));
    let server_rate = server_rate.saturating_mul(weight);
    server_rate.min(lane_budget(settings.bytes_per_second)).max(1)
}

impl BandwidthUsage {
    const fn new(now: Instant) -> Self {
        Self { refilled_at: now, slots: 0, lanes: 0, reserved: 0 }
    }

    fn release(&mut self, permit: &RepairPermit, rate: u64) {
        if permit.is_lane {
            self.lanes = self.lanes.saturating_sub(1);
            self.reserved = self.reserved.saturating_sub(rate);
        } else {
            self.slots = self.slots.saturating_sub(permit.slots);
        }
    }
}

impl Drop for RepairPermit {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.cluster.release(self, self.bytes_per_second);
        for id in &self.servers {
            if let Some(usage) = state.servers.get_mut(id) {
                usage.release(self, self.bytes_per_second / self.weight);
            }
        }
        for id in &self.stepping {
            if let Some(duty) = state.duty.get_mut(id) {
                duty.end(self.slots, self.began, Instant::now());
            }
        }
        drop(state);
        self.shared.changed.notify_one();
    }
}

#[cfg(test)]
mod tests;
