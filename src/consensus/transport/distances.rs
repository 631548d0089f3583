//! The round-trip times to followers, measured by heartbeats and status calls, which wait for no disk.
//!
//! For a nearby follower, CPU time dominates, and one call at a time gives the largest batches. For a distant one,
//! latency dominates, so several calls are in flight.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use ringmaster_domain::NodeId;

/// A follower counts as distant from this round-trip time. It is an estimate: within one site, the minimum of several
/// samples stays below it even under load.
const FAR: Duration = Duration::from_millis(4);
/// The minimum over the current and the previous period is used, because load can only lengthen a round trip.
const PERIOD: Duration = Duration::from_secs(5);

/// The minimum recent round-trip time to each follower.
#[derive(Debug, Default)]
pub(crate) struct Distances(Mutex<BTreeMap<NodeId, Shortest>>);

#[derive(Debug)]
struct Shortest {
    now: Duration,
    before: Duration,
    since: Instant,
}

impl Shortest {
    /// `None` if the follower has stopped responding.
    fn get(&self) -> Option<Duration> {
        (self.since.elapsed() < 2 * PERIOD).then(|| self.now.min(self.before))
    }
}

impl Distances {
    pub(crate) fn note(&self, follower: NodeId, round_trip: Duration) {
        let begin = |before| Shortest { now: round_trip, before, since: Instant::now() };
        let mut all = self.lock();
        let shortest = all.entry(follower).or_insert_with(|| begin(round_trip));
        if shortest.since.elapsed() >= PERIOD {
            *shortest = begin(shortest.now);
        }
        shortest.now = shortest.now.min(round_trip);
    }

    pub(super) fn is_far(&self, follower: NodeId) -> bool {
        self.lock().get(&follower).and_then(Shortest::get).is_some_and(|round_trip| round_trip >= FAR)
    }

    /// The round trip to the nearer half of the responding followers, which a commit waits for. `None` if it is below
    /// the threshold.
    pub(crate) fn to_majority(&self) -> Option<Duration> {
        let mut all: Vec<_> = self.lock().values().filter_map(Shortest::get).collect();
        all.sort_unstable();
        Some(all[all.len().checked_sub(1)? / 2]).filter(|round_trip| *round_trip >= FAR)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Shortest>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn load_is_no_distance_and_a_near_follower_counts_while_it_answers() {
        let (distances, near, far) = (Distances::default(), NodeId(2), NodeId(3));
        assert_eq!(distances.to_majority(), None);
        for beat in 0..100 {
            distances.note(near, if beat % 10 == 0 { FAR / 10 } else { FAR * 10 });
            distances.note(far, FAR * 5);
            assert_eq!((distances.is_far(near), distances.is_far(far), distances.to_majority()), (false, true, None));
            tokio::time::sleep(PERIOD / 20).await;
        }
        tokio::time::sleep(PERIOD * 2).await;
        distances.note(far, FAR * 5);
        assert_eq!(distances.to_majority(), Some(FAR * 5));
    }
}
