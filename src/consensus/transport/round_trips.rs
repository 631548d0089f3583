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
const FAR_THRESHOLD: Duration = Duration::from_millis(4);
/// The minimum over the current and the previous period is used, because load can only lengthen a round trip.
const PERIOD: Duration = Duration::from_secs(5);

/// The minimum recent round-trip time to each follower.
#[derive(Debug, Default)]
pub(crate) struct RoundTripTimes(Mutex<BTreeMap<NodeId, MinRoundTrip>>);

#[derive(Debug)]
struct MinRoundTrip {
    current: Duration,
    previous: Duration,
    since: Instant,
}

impl MinRoundTrip {
    /// `None` if the follower has stopped responding.
    fn get(&self) -> Option<Duration> {
        (self.since.elapsed() < 2 * PERIOD).then(|| self.current.min(self.previous))
    }
}

impl RoundTripTimes {
    pub(crate) fn record(&self, follower: NodeId, round_trip: Duration) {
        let begin = |previous| MinRoundTrip { current: round_trip, previous, since: Instant::now() };
        let mut all = self.lock();
        let shortest = all.entry(follower).or_insert_with(|| begin(round_trip));
        if shortest.since.elapsed() >= PERIOD {
            *shortest = begin(shortest.current);
        }
        shortest.current = shortest.current.min(round_trip);
    }

    pub(super) fn is_far(&self, follower: NodeId) -> bool {
        self.lock().get(&follower).and_then(MinRoundTrip::get).is_some_and(|round_trip| round_trip >= FAR_THRESHOLD)
    }

    /// The round trip to the nearer half of the responding followers, which a commit waits for. `None` if it is below
    /// the threshold.
    pub(crate) fn to_quorum(&self) -> Option<Duration> {
        let mut all: Vec<_> = self.lock().values().filter_map(MinRoundTrip::get).collect();
        all.sort_unstable();
        Some(all[all.len().checked_sub(1)? / 2]).filter(|round_trip| *round_trip >= FAR_THRESHOLD)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, MinRoundTrip>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ignores_load_spikes_and_silent_followers() {
        let (round_trips, near, far) = (RoundTripTimes::default(), NodeId(2), NodeId(3));
        assert_eq!(round_trips.to_quorum(), None);
        for beat in 0..100 {
            round_trips.record(near, if beat % 10 == 0 { FAR_THRESHOLD / 10 } else { FAR_THRESHOLD * 10 });
            round_trips.record(far, FAR_THRESHOLD * 5);
            assert_eq!(
                (round_trips.is_far(near), round_trips.is_far(far), round_trips.to_quorum()),
                (false, true, None)
            );
            tokio::time::sleep(PERIOD / 20).await;
        }
        tokio::time::sleep(PERIOD * 2).await;
        round_trips.record(far, FAR_THRESHOLD * 5);
        assert_eq!(round_trips.to_quorum(), Some(FAR_THRESHOLD * 5));
    }
}
