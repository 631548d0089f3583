//! Measures the latency of the log's syncs.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use ringmaster_telemetry::{Histogram, exponential_buckets};

/// The median covers the syncs within this time.
const WINDOW: Duration = Duration::from_secs(10);
/// Samples kept for the median. A disk that completes more syncs within the window is not slow.
const MAX_SAMPLES: usize = 64;

/// Measures the syncs of one log.
pub(super) struct SyncLatencyTracker {
    recent: Mutex<RecentSyncs>,
    histogram: Histogram,
}

#[derive(Default)]
struct RecentSyncs {
    /// The end time and duration of each sync, newest last.
    done: VecDeque<(Instant, Duration)>,
    /// The start of the sync in progress.
    started: Option<Instant>,
}

/// The median duration and the number of recent syncs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SyncLatency {
    pub median: Duration,
    pub syncs: usize,
}

impl SyncLatencyTracker {
    pub(super) fn new() -> Self {
        // From half a millisecond to a second.
        Self { recent: Mutex::default(), histogram: Histogram::new(exponential_buckets(0.0005, 2.0, 12)) }
    }

    pub(super) fn begin(&self, now: Instant) {
        self.recent.lock().started = Some(now);
    }

    pub(super) fn end(&self, now: Instant) {
        let mut recent = self.recent.lock();
        let Some(started) = recent.started.take() else { return };
        let took = now.saturating_duration_since(started);
        recent.done.push_back((now, took));
        if recent.done.len() > MAX_SAMPLES {
            recent.done.pop_front();
        }
        drop(recent);
        self.histogram.observe(took.as_secs_f64());
    }

    /// All syncs since the start, in seconds.
    pub(super) fn histogram(&self) -> Histogram {
        self.histogram.clone()
    }

    /// Returns the latency of recent syncs, or `None` if there were none. A sync in progress counts once it exceeds the
    /// median of the others, because a hung disk never completes one.
    pub(super) fn recent(&self, now: Instant) -> Option<SyncLatency> {
        let recent = self.recent.lock();
        let fresh = recent.done.iter().filter(|(at, _)| now.saturating_duration_since(*at) < WINDOW);
        let mut took: Vec<Duration> = fresh.map(|(_, took)| *took).collect();
        let in_progress = recent.started.map(|started| now.saturating_duration_since(started));
        drop(recent);
        took.sort_unstable();
        let hangs = |in_progress: &Duration| *in_progress > median(&took).unwrap_or(WINDOW / 10);
        if let Some(in_progress) = in_progress.filter(hangs) {
            took.push(in_progress);
            took.sort_unstable();
        }
        median(&took).map(|median| SyncLatency { median, syncs: took.len() })
    }
}

/// Returns the lower median, so that one slow sync out of two does not count as typical.
fn median(sorted: &[Duration]) -> Option<Duration> {
    sorted.get(sorted.len().checked_sub(1)? / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    #[test]
    fn median_covers_recent_and_hung_syncs() {
        let (tracker, start) = (SyncLatencyTracker::new(), Instant::now());
        assert_eq!(tracker.recent(start), None);
        let mut now = start;
        for took in [5, 700, 3, 4, 6] {
            tracker.begin(now);
            now += ms(took);
            tracker.end(now);
        }
        assert_eq!(tracker.recent(now), Some(SyncLatency { median: ms(5), syncs: 5 }));
        assert_eq!(tracker.recent(now + WINDOW), None, "nothing is known of late");
        // Eventually the hung sync is the only sample.
        tracker.begin(now);
        assert_eq!(
            tracker.recent(now + ms(2)),
            Some(SyncLatency { median: ms(5), syncs: 5 }),
            "it may still be a quick one"
        );
        assert_eq!(tracker.recent(now + WINDOW), Some(SyncLatency { median: WINDOW, syncs: 1 }));
    }
}
