//! Extents that wait for a worker, the most urgent first.
//!
//! Small and large extents have separate queues and workers, so large extents cannot starve small ones. Likewise, *last
//! copies* (extents with at most one valid copy) never wait for the workers of other extents, which user traffic may
//! slow for minutes. A small extent in flight occupies one to four *slots*, depending on its size.

use std::collections::{BTreeMap, BTreeSet};

use super::limits::{RepairPriority, SLOTS, SMALL_BYTES};
use ringmaster_domain::ExtentAt;
use ringmaster_domain::plan::PendingExtent;

/// The queue capacity of each size class.
pub(super) const CAPACITY: usize = 512;
/// The lower bound of the limit on work in flight: slots for small extents, and a count of large extents.
const MIN_LOAD_LIMIT: [u64; 2] = [512, 8];
/// The upper bound of the limit on work in flight. An estimate that keeps small extents within 64 MiB of this node's
/// memory, or twice that while last copies overtake other work.
const MAX_LOAD_LIMIT: [u64; 2] = [2048, 128];
/// Small extents start when this many slots are free, so that they share queries, calls and syncs. An estimate.
const WAVE_SLOTS: u64 = 192;

#[derive(Debug, Default)]
pub(super) struct RepairQueue {
    /// Index 0 holds small extents and index 1 large ones, here and in the arrays below.
    waiting: [BTreeMap<(RepairPriority, ExtentAt), PendingExtent>; 2],
    /// The extents in flight, each with its load and whether it is a last copy.
    working: [BTreeMap<ExtentAt, (u64, bool)>; 2],
    load: [u64; 2],
    /// The part of `load` that is for last copies.
    last_copy_load: [u64; 2],
    known: BTreeSet<ExtentAt>,
    /// Whether an extent was dropped because the queue was full. The next round finds it again.
    overflowed: bool,
}

pub(super) fn priority(extent: &PendingExtent) -> RepairPriority {
    RepairPriority { is_move: extent.goal.is_some(), valid_copies: extent.counted, size: extent.size }
}

fn lane(extent: &PendingExtent) -> usize {
    usize::from(extent.size > SMALL_BYTES)
}

impl RepairQueue {
    /// Adds an extent unless it is already present. `force` ignores the capacity.
    pub(super) fn add(&mut self, extent: PendingExtent, force: bool) {
        let waiting = &mut self.waiting[lane(&extent)];
        let overtakes = priority(&extent).is_last_copy()
            && waiting.last_key_value().is_some_and(|((last, _), _)| !last.is_last_copy());
        let length = if overtakes { 2 * CAPACITY } else { CAPACITY };
        if !force && waiting.len() >= length {
            self.overflowed = true;
        } else if self.known.insert(extent.at) {
            waiting.insert((priority(&extent).rank(), extent.at), extent);
        }
    }

    /// Whether the extent is queued or in flight.
    pub(super) fn contains(&self, at: ExtentAt) -> bool {
        self.known.contains(&at)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.known.is_empty()
    }

    /// Takes the extents that can start now, given `servers` file servers with `streams` large transfers each. Small
    /// extents wait for a full wave of slots unless they are `overdue`.
    pub(super) fn take(&mut self, servers: usize, streams: u32, overdue: bool) -> Vec<PendingExtent> {
        let mut taken = Vec::new();
        for (lane, per_server) in [SLOTS, u64::from(streams)].into_iter().enumerate() {
            // Each transfer involves two servers.
            let limit = (servers as u64 * per_server / 2).clamp(MIN_LOAD_LIMIT[lane], MAX_LOAD_LIMIT[lane]);
            if lane == 0
                && !overdue
                && self.competing_load(lane) + WAVE_SLOTS.min(self.waiting[lane].len() as u64) > limit
            {
                continue;
            }
            while self.competing_load(lane) < limit
                && let Some(((_, at), extent)) = self.waiting[lane].pop_first()
            {
                let load = if lane == 0 { priority(&extent).slots() } else { 1 };
                self.load[lane] += load;
                let is_last_copy = priority(&extent).is_last_copy();
                self.last_copy_load[lane] += if is_last_copy { load } else { 0 };
                self.working[lane].insert(at, (load, is_last_copy));
                taken.push(extent);
            }
        }
        taken
    }

    /// The load that counts against the first extent that waits in a lane.
    fn competing_load(&self, lane: usize) -> u64 {
        let is_last_copy = self.waiting[lane].first_key_value().is_some_and(|((first, _), _)| first.is_last_copy());
        if is_last_copy { self.last_copy_load[lane] } else { self.load[lane] }
    }

    /// Removes an extent whose worker has finished.
    pub(super) fn done(&mut self, at: ExtentAt) {
        self.known.remove(&at);
        for (lane, working) in self.working.iter_mut().enumerate() {
            let (load, is_last_copy) = working.remove(&at).unwrap_or_default();
            self.load[lane] -= load;
            self.last_copy_load[lane] -= if is_last_copy { load } else { 0 };
        }
    }

    /// How many more small extents fit.
    pub(super) fn free_capacity(&self) -> usize {
        CAPACITY - self.waiting[0].len().min(CAPACITY)
    }

    /// Returns true once if the queue has overflowed and has capacity again.
    pub(super) fn take_overflow(&mut self) -> bool {
        let needs_rescan = self.overflowed && self.waiting[1].len() < CAPACITY / 2;
        self.overflowed &= !needs_rescan;
        needs_rescan
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.iter().map(BTreeMap::len).sum()
    }

    pub(super) fn working(&self) -> usize {
        self.working.iter().map(BTreeMap::len).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::ContentId;

    fn extent(id: u128, counted: usize, size: u64) -> PendingExtent {
        PendingExtent { at: ContentId(id).start(), counted, size, goal: None }
    }

    #[test]
    fn the_fewest_copies_come_first_and_then_the_smallest() {
        let mut queue = RepairQueue::default();
        let moved = PendingExtent { goal: Some(Vec::new()), ..extent(1, 0, 1) };
        for extent in
            [moved, extent(2, 2, 1), extent(3, 1, SMALL_BYTES), extent(4, 1, 2), extent(5, 1, 1), extent(4, 0, 0)]
        {
            queue.add(extent, false);
        }
        let order: Vec<_> = queue.take(4, 2, false).into_iter().map(|extent| extent.at).collect();
        assert_eq!(order, [4, 5, 3, 2, 1].map(|id| ContentId(id).start()), "tiny ones by id, and none twice");
    }

    #[test]
    fn last_copies_get_all_their_workers_although_other_extents_fill_the_queue() {
        for size in [1, SMALL_BYTES + 1] {
            let mut queue = RepairQueue::default();
            let mut started = |ids: std::ops::Range<u128>, counted| {
                ids.for_each(|id| queue.add(extent(id, counted, size), false));
                queue.take(4, 2, false).len()
            };
            let workers = started(0..1_000, 2);
            assert_eq!([started(1_000..2_000, 2), started(2_000..3_000, 1), started(3_000..4_000, 1)], [0, workers, 0]);
        }
    }

    #[test]
    fn small_extents_start_in_waves_unless_overdue() {
        let mut queue = RepairQueue::default();
        (0..2_000).for_each(|id| queue.add(extent(id, 1, 1), true));
        let mut working = queue.take(4, 2, false).into_iter();
        let mut after = |done: u64, overdue| {
            working.by_ref().take(done as usize).for_each(|extent| queue.done(extent.at));
            queue.take(4, 2, overdue).len() as u64
        };
        assert_eq!(
            [after(WAVE_SLOTS - 1, false), after(1, false), after(3, false), after(0, true)],
            [0, WAVE_SLOTS, 0, 3]
        );
    }

    #[test]
    fn larger_extents_are_started_in_smaller_numbers_so_that_memory_is_bounded() {
        const KIB: u64 = 1024;
        let started = |servers: usize, size: u64| {
            let mut queue = RepairQueue::default();
            (0..10_000).for_each(|id| queue.add(extent(id, 1, size), true));
            queue.take(servers, 2, false).len() as u64
        };
        for servers in [1, 4, 10, 1_000] {
            let counts = [1, 64 * KIB, 128 * KIB].map(|size| started(servers, size));
            assert!(counts.is_sorted_by(|smaller, larger| smaller > larger), "{servers} servers: {counts:?}");
            // Extents of up to 128 KiB are copied in batches, which pass through this node's memory.
            for size in [KIB, 32 * KIB, 33 * KIB, 64 * KIB, 128 * KIB] {
                let bytes = started(servers, size) * size;
                assert!((1..=64 << 20).contains(&bytes), "{servers} servers: {bytes} bytes in extents of {size}");
            }
            assert_eq!(started(servers, SMALL_BYTES), counts[2], "larger ones are streamed between the servers");
        }
    }

    #[test]
    fn large_extents_do_not_starve_small_ones() {
        let mut queue = RepairQueue::default();
        (0..10_000).for_each(|id| queue.add(extent(id, 0, 1 << 30), false));
        assert_eq!((queue.waiting(), queue.free_capacity()), (CAPACITY, CAPACITY));
        assert!(!queue.take_overflow());
        queue.take(4, 2, false);
        assert_eq!(queue.working(), 8);
        queue.add(extent(20_000, 1, 1), false);
        let next = queue.take(4, 2, false).pop().expect("there is a worker for it");
        assert_eq!(next.size, 1);
        queue.done(next.at);
        for id in 0..300 {
            queue.done(ContentId(id).start());
            queue.take(4, 2, false);
        }
        assert!(queue.take_overflow() && !queue.take_overflow());
    }
}
