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
//! If `replication.server_bandwidth` fixes the rate, last copies get several times as much. Otherwise the rate depends on the
//! clients' load:
//!
//! - Idle servers share the cluster's bandwidth, so their disks set the pace.
//! - Last copies are repaired as if all servers were idle, because the next failure would lose them. The file servers also reserve
//!   time for these calls.
//! - Other work *yields* in proportion to the load. Its bandwidth shrinks, and small copies run in the steps of a [`DutyCycle`],
//!   since their cost is disk operations and not bytes.
//!
//! A change in load affects only new permits.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::duty_cycle::DutyCycle;
use crate::node::ReplicationSettings;
use ringmaster_domain::ServerId;
use ringmaster_protocol::batch::{MAX_COPIES, MAX_COPY_BYTES};
use ringmaster_protocol::registration::IDLE_LOAD;

/// Larger extents use a lane. This is the smallest extent size that a policy allows.
pub(super) const SMALL_BYTES: u64 = 4 * 1024 * 1024;
/// The slots per server that small copies and verifications share; equal to the copies in one full batch.
pub(super) const SLOTS: u64 = MAX_COPIES as u64;
/// The slots of an unbatched call, which occupies a connection and a thread.
const SLOTS_OF_A_CALL: u64 = 4;
/// The slots of an unbatched call that bandwidth does not throttle. Dozens of such calls would slow a lane on the same
/// disk until it times out.
const SLOTS_OF_A_FAST_CALL: u64 = 32;
/// The size of a step, which costs its target one round of syncs: one copy with a file of its own, or up to 1 MiB of packed ones.
const SLOTS_OF_A_STEP: u64 = SLOTS_OF_A_FAST_CALL;
/// A batched copy takes one slot per this many bytes, which this node buffers in memory.
const SLOT_BYTES: u64 = MAX_COPY_BYTES / SLOTS_OF_A_CALL;
/// The factor on a server's bandwidth for extents with at most one copy left.
const ENDANGERED: u64 = 4;
/// The load, in percent, at which repair yields fully. Queues at a disk grow quickly once it is busy half of the time.
const HEAVY_LOAD: u8 = 50;
/// How far a token bucket may be overdrawn. Without it, each copy would wait for the previous one.
const AHEAD: Duration = Duration::from_millis(100);

/// The order of waiting work: repairs before moves, then the fewest valid copies, then the smallest size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Urgency {
    pub(super) is_move: bool,
    pub(super) counted: usize,
    pub(super) size: u64,
}

impl Urgency {
    /// The sort key. All batchable copies count as equally large, which preserves their order on the disk.
    pub(super) fn rank(self) -> Self {
        Self { size: self.size.max(MAX_COPY_BYTES), ..self }
    }

    /// The slots that a small copy takes, assuming that it is batched if it fits.
    pub(super) fn slots(self) -> u64 {
        self.size.div_ceil(SLOT_BYTES).clamp(1, SLOTS_OF_A_CALL)
    }

    /// The part of the order that does not depend on size.
    const fn class(self) -> (bool, usize) {
        (self.is_move, self.counted)
    }

    /// Whether this repairs an extent that one more failure would lose.
    pub(super) const fn is_last_copy(self) -> bool {
        self.counted <= 1 && !self.is_move
    }

    /// The factor by which this work may exceed a server's normal bandwidth.
    const fn weight(self) -> u64 {
        if self.is_last_copy() { ENDANGERED } else { 1 }
    }
}

/// Grants permits for repair transfers. Clones share the same limits.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    settings: ReplicationSettings,
    state: Mutex<State>,
    changed: Notify,
}

#[derive(Debug)]
struct State {
    cluster: Use,
    servers: BTreeMap<ServerId, Use>,
    /// The clients' load on each server, in percent.
    loads: BTreeMap<ServerId, u8>,
    duty: BTreeMap<ServerId, DutyCycle>,
    waiting: BTreeMap<(Urgency, u64), Waiting>,
    /// The sequence number of the latest request.
    last: u64,
}

#[derive(Debug)]
struct Waiting {
    urgency: Urgency,
    servers: BTreeSet<ServerId>,
    slots: u64,
    tell: oneshot::Sender<Place>,
}

/// The bandwidth in use on one server, or in the whole cluster.
#[derive(Clone, Copy, Debug)]
struct Use {
    /// When the token bucket will be out of debt.
    paid: Instant,
    slots: u64,
    lanes: u32,
    /// Bytes per second reserved by lanes.
    reserved: u64,
}

/// Permission for one transfer on a set of servers. Dropping it releases the capacity.
#[derive(Debug)]
pub(super) struct Place {
    shared: Arc<Shared>,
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

impl Limits {
    /// Returns the limiter and the task that grants permits, which runs until it is dropped.
    pub(super) fn start(settings: ReplicationSettings) -> (Self, impl Future<Output = ()> + Send) {
        let cluster = Use::new(Instant::now());
        let (servers, loads, duty, waiting) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let state = State { cluster, servers, loads, duty, waiting, last: 0 };
        let shared = Arc::new(Shared { settings, state: Mutex::new(state), changed: Notify::new() });
        (Self { shared: Arc::clone(&shared) }, give_out(shared))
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
    pub(super) async fn place(&self, urgency: Urgency, servers: &[ServerId]) -> Place {
        self.wait(urgency, servers, SLOTS_OF_A_CALL).await
    }

    /// Like `acquire`, for a copy that is sent in a batch.
    pub(super) async fn place_in_batch(&self, urgency: Urgency, servers: &[ServerId]) -> Place {
        self.wait(urgency, servers, urgency.slots()).await
    }

    async fn wait(&self, urgency: Urgency, servers: &[ServerId], slots: u64) -> Place {
        let (tell, told) = oneshot::channel();
        {
            let mut state = self.shared.lock();
            state.last += 1;
            let key = (urgency.rank(), state.last);
            state.waiting.insert(key, Waiting { urgency, servers: servers.iter().copied().collect(), slots, tell });
        }
        self.shared.changed.notify_one();
        match told.await {
            Ok(place) => place,
            // The granting task has stopped, so this worker is being cancelled too.
            Err(_) => std::future::pending().await,
        }
    }
}

async fn give_out(shared: Arc<Shared>) {
    loop {
        let next = shared.admit(Instant::now());
        let paid = async {
            match next {
                Some(at) => tokio::time::sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = shared.changed.notified() => {}
            () = paid => {}
        }
        // Yield so that one scan handles the changes of many workers.
        tokio::task::yield_now().await;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Grants every request that fits. Returns the earliest time at which another may fit without a permit being
    /// released.
    fn admit(self: &Arc<Self>, now: Instant) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        let mut state = self.lock();
        let (mut let_in, idle_weight) = (Vec::new(), state.idle_weight(&self.settings));
        // The most urgent class that waits for a step at each server. The rests of two servers seldom end together, so less urgent
        // work would otherwise always get one of them first.
        let mut claims = BTreeMap::new();
        for (key, mut waiting) in std::mem::take(&mut state.waiting) {
            if waiting.tell.is_closed() {
                continue;
            }
            let (urgency, is_fixed) = (waiting.urgency, self.settings.limits_idle_servers);
            let load = waiting.servers.iter().map(|id| state.load(*id)).max().unwrap_or(0);
            let is_lane = urgency.size > SMALL_BYTES;
            let yields = !is_fixed && !urgency.is_last_copy() && load > IDLE_LOAD;
            let weight = urgency.weight().max(match (is_fixed, yields) {
                (true, _) => 1,
                (false, true) => idle_weight.min(u64::from(HEAVY_LOAD / load)),
                (false, false) => idle_weight,
            });
            let is_fast_call = (yields || weight > urgency.weight()) && urgency.size > MAX_COPY_BYTES;
            let slots = if is_fast_call { SLOTS_OF_A_FAST_CALL } else { waiting.slots };
            let stepping: Vec<_> = if yields && !is_lane {
                waiting.servers.iter().copied().filter(|id| state.load(*id) > IDLE_LOAD).collect()
            } else {
                Vec::new()
            };
            let mut room = state.room(&self.settings, &waiting, weight, now);
            if matches!(room, Room::Now) {
                if stepping.iter().any(|id| claims.get(id).is_some_and(|class| *class < urgency.class())) {
                    room = Room::Later;
                } else if let Some(at) = state.next_step(&stepping, slots, now) {
                    stepping.iter().for_each(|id| _ = claims.entry(*id).or_insert(urgency.class()));
                    room = Room::At(at);
                }
            }
            match room {
                Room::Now => {
                    waiting.slots = slots;
                    let bytes_per_second = state.take(&self.settings, &waiting, weight, now);
                    for id in &stepping {
                        state.duty.entry(*id).or_insert_with(|| DutyCycle::new(now)).begin(slots, now);
                    }
                    let (shared, Waiting { servers, tell, .. }) = (Arc::clone(self), waiting);
                    let place =
                        Place { shared, servers, is_lane, slots, weight, began: now, stepping, bytes_per_second };
                    let_in.push((tell, place));
                    continue;
                }
                Room::At(at) => next = Some(next.map_or(at, |next| next.min(at))),
                Room::Later => {}
            }
            state.waiting.insert(key, waiting);
        }
        drop(state);
        for (tell, place) in let_in {
            // If the waiter was just cancelled, the permit is dropped and thereby released.
            _ = tell.send(place);
        }
        next
    }
}

/// When a permit can be granted.
enum Room {
    Now,
    /// When the token buckets have refilled, or a duty cycle's rest ends.
    At(Instant),
    /// After another permit is granted or released.
    Later,
}

impl State {
    /// At most [`HEAVY_LOAD`].
    fn load(&self, id: ServerId) -> u8 {
        self.loads.get(&id).map_or(HEAVY_LOAD, |load| HEAVY_LOAD.min(*load))
    }

    /// An equal share of the cluster's bandwidth among the active servers, as a multiple of the per-server bandwidth.
    fn idle_weight(&self, settings: &ReplicationSettings) -> u64 {
        let working = self.servers.iter().filter(|(_, at)| at.lanes > 0 || at.slots > 0).map(|(id, _)| id);
        let busy: BTreeSet<_> = working.chain(self.waiting.values().flat_map(|waiting| &waiting.servers)).collect();
        // Each transfer involves two servers.
        settings.bytes_per_second / busy.len().div_ceil(2).max(1) as u64 / settings.server_bytes_per_second
    }

    fn room(&self, settings: &ReplicationSettings, waiting: &Waiting, weight: u64, now: Instant) -> Room {
        let uses = || waiting.servers.iter().filter_map(|id| self.servers.get(id));
        if waiting.urgency.size > SMALL_BYTES {
            let pace = lane(settings, weight);
            let free = uses().all(|at| at.lanes < settings.streams);
            let in_all = self.cluster.reserved + pace <= for_lanes(settings.bytes_per_second);
            return if free && (in_all || self.cluster.lanes == 0) { Room::Now } else { Room::Later };
        }
        if uses().any(|at| at.slots >= SLOTS) {
            return Room::Later;
        }
        let paid = uses().map(|at| at.paid).fold(self.cluster.paid, Ord::max);
        if paid <= now + AHEAD { Room::Now } else { Room::At(paid - AHEAD) }
    }

    /// When all these servers can begin a step, unless `slots` fit into one now.
    fn next_step(&self, servers: &[ServerId], slots: u64, now: Instant) -> Option<Instant> {
        let cycles = servers.iter().filter_map(|id| Some((self.duty.get(id)?, self.load(*id))));
        let closed = cycles.filter(|(duty, _)| duty.beginning(now).is_none_or(|taken| taken + slots > SLOTS_OF_A_STEP));
        let steps = closed.map(|(duty, load)| duty.next_step_after(f64::from(load) / f64::from(HEAVY_LOAD)));
        steps.max().filter(|at| *at > now)
    }

    /// Reserves the capacity for a permit, and returns its rate in bytes per second.
    ///
    /// The charge to each server is divided by `weight`, so the share left for other work stays the same.
    fn take(&mut self, settings: &ReplicationSettings, waiting: &Waiting, weight: u64, now: Instant) -> u64 {
        let of = waiting.urgency;
        let is_lane = of.size > SMALL_BYTES;
        let pace = lane(settings, weight);
        let take = |at: &mut Use, bytes_per_second: u64, weight: u64| {
            if is_lane {
                at.lanes += 1;
                at.reserved += pace / weight;
            } else {
                at.slots += waiting.slots;
                let free = bytes_per_second
                    .saturating_sub(at.reserved)
                    .max(bytes_per_second / 4)
                    .max(1)
                    .saturating_mul(weight);
                at.paid = at.paid.max(now) + Duration::from_secs_f64(of.size as f64 / free as f64);
            }
        };
        take(&mut self.cluster, settings.bytes_per_second, 1);
        for id in &waiting.servers {
            take(self.servers.entry(*id).or_insert_with(|| Use::new(now)), settings.server_bytes_per_second, weight);
        }
        if is_lane {
            pace
        } else {
            settings.server_bytes_per_second.saturating_mul(weight).min(settings.bytes_per_second)
        }
    }
}

/// The most bandwidth that lanes may reserve: three quarters.
const fn for_lanes(bytes_per_second: u64) -> u64 {
    bytes_per_second / 4 * 3
}

/// The rate of one lane: an equal share of a server's lane budget times `weight`, capped at the cluster's lane budget.
fn lane(settings: &ReplicationSettings, weight: u64) -> u64 {
    let of_server = for_lanes(settings.server_bytes_per_second) / u64::from(settings.streams.max(1));
    let of_server = of_server.saturating_mul(weight);
    of_server.min(for_lanes(settings.bytes_per_second)).max(1)
}

impl Use {
    const fn new(now: Instant) -> Self {
        Self { paid: now, slots: 0, lanes: 0, reserved: 0 }
    }

    fn give_back(&mut self, place: &Place, pace: u64) {
        if place.is_lane {
            self.lanes = self.lanes.saturating_sub(1);
            self.reserved = self.reserved.saturating_sub(pace);
        } else {
            self.slots = self.slots.saturating_sub(place.slots);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut state = self.shared.lock();
        state.cluster.give_back(self, self.bytes_per_second);
        for id in &self.servers {
            if let Some(at) = state.servers.get_mut(id) {
                at.give_back(self, self.bytes_per_second / self.weight);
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
