//! What the job may take of the machines: of each file server so much of its bandwidth, and so much of all together.
//!
//! Whoever wants to copy or verify says on which servers, and waits for a *place*. One task gives them out: whenever one is
//! given back, asked for, or paid for, it goes through those who wait, the most urgent first, and lets in all for whom
//! their servers have room. So no server is idle because another one is busy.
//!
//! Small copies pay from a token bucket of each of their servers, and of the cluster. A large one would pay for minutes:
//! instead it takes a lane at each server, which has a fixed part of the bandwidth, and small ones have the rest. So
//! nothing large ever holds up what is small. Another way, with one bucket for all, had a file with one copy wait for an hour.
//!
//! Where one copy is left, or none, each server gives several times as much: it costs its readers something, and the next
//! failure would cost the file.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use crate::directory::node::ReplicationSettings;
use crate::domain::ServerId;
use crate::protocol::batch::{MAX_COPIES, MAX_COPY_BYTES};

/// What is larger takes a lane. It is the size of the smallest extent that a policy may ask for.
pub(super) const SMALL_BYTES: u64 = 4 * 1024 * 1024;
/// Small copyings and verifications share so many slots of each server: one call is full with as many copies.
pub(super) const SLOTS: u64 = MAX_COPIES as u64;
/// What has a call of its own takes so many of them, because it takes a connection and a thread.
const SLOTS_OF_A_CALL: u64 = 4;
/// What goes in a batch takes one for each of so many bytes, which are in this node's memory meanwhile.
const SLOT_BYTES: u64 = MAX_COPY_BYTES / SLOTS_OF_A_CALL;
/// So many times the bandwidth of a server is for files of which no more than one copy is left.
const ENDANGERED: u64 = 4;
/// For so long ahead a bucket may be in debt. Without it each copy would wait for the one before.
const AHEAD: Duration = Duration::from_millis(100);

/// Which of those who wait comes first: repairs before moves, then the fewest copies, then the smallest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Urgency {
    pub(super) is_move: bool,
    pub(super) counted: usize,
    pub(super) size: u64,
}

impl Urgency {
    /// What it is sorted by. Copies that share calls count as equally large: they keep the order in which they lie on the disk.
    pub(super) fn rank(self) -> Self {
        Self { size: self.size.max(MAX_COPY_BYTES), ..self }
    }

    /// The slots that a small copy takes, in a batch where it fits into one.
    pub(super) fn slots(self) -> u64 {
        self.size.div_ceil(SLOT_BYTES).clamp(1, SLOTS_OF_A_CALL)
    }

    /// How much more of a server it may take than others.
    const fn weight(self) -> u64 {
        if self.counted <= 1 && !self.is_move { ENDANGERED } else { 1 }
    }
}

/// A clone shares the limits.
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
    waiting: BTreeMap<(Urgency, u64), Waiting>,
    /// The number of the last one who asked.
    last: u64,
}

#[derive(Debug)]
struct Waiting {
    urgency: Urgency,
    servers: BTreeSet<ServerId>,
    slots: u64,
    tell: oneshot::Sender<Place>,
}

/// How much of one bandwidth is used.
#[derive(Clone, Copy, Debug)]
struct Use {
    /// When all that was taken from the bucket is paid for.
    paid: Instant,
    slots: u64,
    lanes: u32,
    /// Bytes per second that the lanes have.
    reserved: u64,
}

/// A place at some servers. Dropping it gives it back.
#[derive(Debug)]
pub(super) struct Place {
    shared: Arc<Shared>,
    servers: BTreeSet<ServerId>,
    is_lane: bool,
    slots: u64,
    weight: u64,
    /// How fast.
    pub(super) bytes_per_second: u64,
}

impl Limits {
    /// The limits, and the task that gives out places. It has no end of its own.
    pub(super) fn start(settings: ReplicationSettings) -> (Self, impl Future<Output = ()> + Send) {
        let state =
            State { cluster: Use::new(Instant::now()), servers: BTreeMap::new(), waiting: BTreeMap::new(), last: 0 };
        let shared = Arc::new(Shared { settings, state: Mutex::new(state), changed: Notify::new() });
        (Self { shared: Arc::clone(&shared) }, give_out(shared))
    }

    /// Waits for a place at each of the servers: at all of them at once, so that two of these never wait for one another.
    pub(super) async fn place(&self, urgency: Urgency, servers: &[ServerId]) -> Place {
        self.wait(urgency, servers, SLOTS_OF_A_CALL).await
    }

    /// The same for a copy that shares its calls with others.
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
            // The task that gives out places is gone, and with it whoever would want this one.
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
        // Workers come and go by the hundred: one look for all of them.
        tokio::task::yield_now().await;
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets in all for whom there is room; when there may be for another one, though no place is given back until then.
    fn admit(self: &Arc<Self>, now: Instant) -> Option<Instant> {
        let mut next: Option<Instant> = None;
        let mut state = self.lock();
        let mut let_in = Vec::new();
        for (key, waiting) in std::mem::take(&mut state.waiting) {
            if waiting.tell.is_closed() {
                continue;
            }
            match state.room(&self.settings, waiting.urgency, &waiting.servers, now) {
                Room::Now => {
                    let bytes_per_second = state.take(&self.settings, &waiting, now);
                    let (is_lane, weight) = (waiting.urgency.size > SMALL_BYTES, waiting.urgency.weight());
                    let (shared, Waiting { servers, slots, tell, .. }) = (Arc::clone(self), waiting);
                    let_in.push((tell, Place { shared, servers, is_lane, slots, weight, bytes_per_second }));
                    continue;
                }
                Room::At(at) => next = Some(next.map_or(at, |next| next.min(at))),
                Room::Later => {}
            }
            state.waiting.insert(key, waiting);
        }
        drop(state);
        for (tell, place) in let_in {
            // Who hung up in this moment gives it back by dropping it.
            _ = tell.send(place);
        }
        next
    }
}

/// When there is room.
enum Room {
    Now,
    /// Once what was taken is paid for.
    At(Instant),
    /// Once a place is given back.
    Later,
}

impl State {
    fn room(&self, settings: &ReplicationSettings, of: Urgency, servers: &BTreeSet<ServerId>, now: Instant) -> Room {
        let uses = || servers.iter().filter_map(|id| self.servers.get(id));
        if of.size > SMALL_BYTES {
            let pace = lane(settings, of.weight());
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

    /// Takes a place, and says how fast it may be used.
    ///
    /// What a server gives is counted by its weight: then the part that is left for others is the same.
    fn take(&mut self, settings: &ReplicationSettings, waiting: &Waiting, now: Instant) -> u64 {
        let of = waiting.urgency;
        let (is_lane, weight) = (of.size > SMALL_BYTES, of.weight());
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

/// What lanes take of a bandwidth at the most: three quarters.
const fn for_lanes(bytes_per_second: u64) -> u64 {
    bytes_per_second / 4 * 3
}

/// How fast a lane is: all of a server's together have no more than their part of its bandwidth, and one alone no more than
/// that of the cluster's.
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
        drop(state);
        self.shared.changed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;
    const SOON: Duration = Duration::from_millis(50);

    fn limits(server: u64, cluster: u64) -> Limits {
        let settings = ReplicationSettings {
            interval: Duration::from_secs(30),
            streams: 2,
            server_bytes_per_second: server,
            bytes_per_second: cluster,
        };
        let (limits, giving) = Limits::start(settings);
        tokio::spawn(giving);
        limits
    }

    const fn repair(counted: usize, size: u64) -> Urgency {
        Urgency { is_move: false, counted, size }
    }

    /// Copies so many files between two servers, each as soon as it may.
    async fn copied(limits: &Limits, servers: [u64; 2], files: u32, size: u64) -> Duration {
        let begun = Instant::now();
        for _ in 0..files {
            drop(limits.place(repair(2, size), &servers.map(ServerId)).await);
        }
        begun.elapsed()
    }

    #[tokio::test(start_paused = true)]
    async fn each_server_has_a_bandwidth_of_its_own() {
        let limits = limits(10 * MIB, 1000 * MIB);
        let (one, other, third) = tokio::join!(
            copied(&limits, [1, 2], 100, MIB),
            copied(&limits, [3, 4], 100, MIB),
            copied(&limits, [5, 6], 100, MIB)
        );
        for took in [one, other, third] {
            assert!((9..=10).contains(&took.as_secs()), "100 MiB at 10 MiB/s in {took:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_in_danger_gets_more_and_leaves_others_their_part() {
        let limits = limits(10 * MIB, 1000 * MIB);
        let pair = [1, 2].map(ServerId);
        let begun = Instant::now();
        for _ in 0..400 {
            drop(limits.place(repair(1, MIB), &pair).await);
        }
        assert!((9..=10).contains(&begun.elapsed().as_secs()), "400 MiB in {:?}", begun.elapsed());
        let lane = limits.place(repair(1, 100 * MIB), &pair).await;
        assert_eq!(lane.bytes_per_second, 15 * MIB, "one of two, which have three quarters");
        let took = copied(&limits, [1, 2], 60, MIB).await;
        assert!((8..=10).contains(&took.as_secs()), "the other lane's part and a quarter are free, and took {took:?}");
        drop(lane);
        let took = copied(&limits, [1, 2], 100, MIB).await;
        assert!((9..=10).contains(&took.as_secs()), "all of it is free again, and took {took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn all_together_keep_to_the_cap_of_the_cluster() {
        let limits = limits(10 * MIB, 10 * MIB);
        let (one, other) = tokio::join!(copied(&limits, [1, 2], 50, MIB), copied(&limits, [3, 4], 50, MIB));
        let took = one.max(other);
        assert!((9..=10).contains(&took.as_secs()), "100 MiB at 10 MiB/s in {took:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_small_passes_what_is_large() {
        let limits = limits(10 * MIB, 1000 * MIB);
        let pair = [1, 2].map(ServerId);
        let large =
            [limits.place(repair(2, 1000 * MIB), &pair).await, limits.place(repair(2, 1000 * MIB), &pair).await];
        assert!(large.iter().map(|place| place.bytes_per_second).sum::<u64>() <= 8 * MIB, "{large:?}");
        let third = tokio::time::timeout(SOON, limits.place(repair(0, 1000 * MIB), &pair)).await;
        assert!(third.is_err(), "both lanes are taken");
        let took = copied(&limits, [1, 2], 25, MIB).await;
        assert!((9..=11).contains(&took.as_secs()), "a quarter of the bandwidth is left, and took {took:?}");
        drop(large);
        let took = copied(&limits, [1, 2], 100, MIB).await;
        assert!((9..=10).contains(&took.as_secs()), "all of it is free again, and took {took:?}");
        limits.place(repair(1, 1000 * MIB), &pair).await;
    }

    #[tokio::test(start_paused = true)]
    async fn the_fewest_copies_come_first_and_then_the_smallest() {
        let limits = limits(MIB, MIB);
        let held = [limits.place(repair(1, MIB), &[ServerId(1)]).await];
        let order = Arc::new(Mutex::new(Vec::new()));
        let asked = [(true, 0, 1), (false, 2, 1), (false, 1, MIB), (false, 1, 7), (false, 0, MIB)];
        let waiting = asked.map(|(is_move, counted, size)| {
            let (limits, order) = (limits.clone(), Arc::clone(&order));
            tokio::spawn(async move {
                let place = limits.place(Urgency { is_move, counted, size }, &[ServerId(1)]).await;
                order.lock().expect("no panic").push((is_move, counted, size));
                drop(place);
            })
        });
        tokio::time::sleep(SOON).await;
        drop(held);
        for task in waiting {
            task.await.expect("it gets its turn");
        }
        let mut wanted = asked;
        wanted.sort_unstable();
        assert_eq!(*order.lock().expect("no panic"), wanted);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_has_a_full_call_of_tiny_copies_in_hand_and_fewer_of_others() {
        let limits = limits(1000 * MIB, 1000 * MIB);
        let at_once = async |size, is_batched| {
            let (urgency, at, mut held) = (repair(1, size), [ServerId(1)], Vec::new());
            let ask = async || {
                if is_batched { limits.place_in_batch(urgency, &at).await } else { limits.place(urgency, &at).await }
            };
            while let Ok(place) = tokio::time::timeout(SOON, ask()).await {
                held.push(place);
            }
            held.len()
        };
        assert_eq!(
            [at_once(MAX_COPY_BYTES, true).await, at_once(1, false).await, at_once(4096, true).await],
            [64, 64, 256]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn who_gives_up_takes_no_place() {
        let limits = limits(10 * MIB, 1000 * MIB);
        let pair = [1, 2].map(ServerId);
        let held = [limits.place(repair(1, 9 * MIB), &pair).await, limits.place(repair(1, 9 * MIB), &pair).await];
        for _ in 0..5 {
            assert!(tokio::time::timeout(SOON, limits.place(repair(1, 9 * MIB), &pair)).await.is_err());
        }
        drop(held);
        let again = tokio::time::timeout(SOON, limits.place(repair(1, 9 * MIB), &pair)).await;
        assert!(again.is_ok());
    }
}
