//! How far away the followers are, by the round trips of heartbeats, and of the question for their status, which waits for no disk.
//!
//! Nearby, what a call costs is processor time, and one call at a time makes the largest batches. Far away it is the wait, and
//! several are under way at once.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;

use ringmaster_domain::NodeId;

/// A round trip from here on is a distance. Eyeballed: in one room the shortest of some is below it, however busy the machines are.
const FAR: Duration = Duration::from_millis(4);
/// The shortest round trip of this period and the one before counts, because load only ever adds to one.
const PERIOD: Duration = Duration::from_secs(5);

/// By follower.
#[derive(Debug, Default)]
pub(crate) struct Distances(Mutex<BTreeMap<NodeId, Shortest>>);

#[derive(Debug)]
struct Shortest {
    now: Duration,
    before: Duration,
    since: Instant,
}

impl Shortest {
    /// Nothing where it has stopped answering.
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

    /// The round trip to the nearer half of the followers that answer, which a commit waits for. Nothing where those are near.
    pub(crate) fn to_majority(&self) -> Option<Duration> {
        let mut all: Vec<_> = self.lock().values().filter_map(Shortest::get).collect();
        all.sort_unstable();
        Some(all[all.len().checked_sub(1)? / 2]).filter(|round_trip| *round_trip >= FAR)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Shortest>> {
        // Each change is one step.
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
