//! Tells whether a node has run without interruption since a copy was stored.
//!
//! If the directory's disks are rolled back by only a few seconds, comparing log positions with the file servers does
//! not detect it. The blobs of the lost files then look like the harmless orphans that a crash leaves. But if this node
//! has been running since a blob was stored, no such rollback can have removed its file from the index.

use std::time::Duration;

use parking_lot::Mutex;

use ringmaster_platform::clock::SharedClock;

/// A larger step of the wall clock may mean that the machine was resumed from a snapshot of its memory.
const MAX_STEP_MS: u128 = 2_000;

/// The start of this node's uninterrupted run.
#[derive(Default)]
pub(crate) struct UptimeTracker(Mutex<Option<ClockSample>>);

#[derive(Clone, Copy)]
struct ClockSample {
    monotonic: Duration,
    wall_ms: u64,
    era: u64,
}

impl UptimeTracker {
    /// The age in milliseconds below which an orphan cannot stem from an unnoticed rollback. The first call starts the
    /// run.
    pub(crate) fn observe(&self, clock: &SharedClock, era: u64) -> u128 {
        self.advance(ClockSample { monotonic: clock.monotonic(), wall_ms: clock.wall_ms(), era })
    }

    fn advance(&self, now: ClockSample) -> u128 {
        let mut start = self.0.lock();
        let start = start.get_or_insert(now);
        let elapsed_ms = now.monotonic.saturating_sub(start.monotonic).as_millis();
        if (u128::from(start.wall_ms) + elapsed_ms).abs_diff(now.wall_ms.into()) > MAX_STEP_MS {
            *start = now;
            return 0;
        }
        // The era is a counter that rises when an admin accepts a rollback. That acceptance applies to orphans of any
        // age.
        if now.era > start.era { u128::MAX } else { elapsed_ms }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_step_ends_the_run_and_an_accepted_rollback_covers_everything() {
        let continuity = UptimeTracker::default();
        let at = |seconds, wall_ms, era| {
            continuity.advance(ClockSample { monotonic: Duration::from_secs(seconds), wall_ms, era })
        };
        assert_eq!([at(5, 100_000, 0), at(15, 110_500, 0)], [0, 10_000]);
        assert_eq!([at(16, 200_000, 0), at(17, 201_000, 0)], [0, 1_000]);
        assert_eq!([at(18, 202_000, 1), at(19, 300_000, 1)], [u128::MAX, 0]);
    }
}
