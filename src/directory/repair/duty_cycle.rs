//! The duty cycle by which repair shares a disk with users: one small step at a time, and then a rest.
//!
//! The length of the rest depends on how long recent steps took, so a slow, throttled or busy disk gets less repair
//! without any setting. The *slowest* recent step is used, because a disk with an IOPS quota is fast until the quota is
//! spent and then stalls all requests. A rest based on the average would be so short that repair would exhaust the
//! quota again. Under a light load, the rest is shortened.

use std::time::Duration;

use tokio::time::Instant;

/// The length of a cycle (a step and its rest), as a multiple of the slowest recent step.
const CYCLE_FACTOR: u32 = 3;
/// The next step begins after this time even if the last one has not ended. It is the guaranteed minimum speed of
/// repair, and keeps a hung server from blocking its partners.
pub(super) const LONGEST_CYCLE: Duration = Duration::from_secs(1);
/// The time constant with which a slow step is forgotten.
const DECAY_TIME: Duration = Duration::from_secs(3);
/// An SSD with spare capacity finishes a step well within this time.
const SLOW_STEP: Duration = Duration::from_millis(20);
/// How long a disk counts as slow after a step that exceeded `SLOW_STEP`. Repair then speeds up again. If the disk is
/// still slow, that can stall users for 100 ms, which is under 1 % of this period.
const SLOW_FOR: Duration = Duration::from_secs(30);
/// The shortest cycle of a slow disk. A step takes about five operations, so this is a sixth of a disk with 150 a
/// second.
const SLOW_CYCLE: Duration = Duration::from_millis(200);
/// The shortest cycle of a slow disk after a batch of packed copies. At [`SLOW_CYCLE`], batches delay more than 1 % of
/// users' writes on such a disk.
const SLOW_BATCH_CYCLE: Duration = LONGEST_CYCLE;

/// The steps on one disk. A step consists of parts that begin at the same instant.
#[derive(Clone, Copy, Debug)]
pub(super) struct DutyCycle {
    /// The start of the latest step.
    began: Instant,
    /// The total size of the latest step's unfinished parts, in the caller's unit.
    running: u64,
    /// Whether the latest step has more than one part.
    is_batch: bool,
    slowest: Duration,
    /// When `slowest` was last updated.
    measured_at: Instant,
    /// See [`SLOW_FOR`].
    slow_until: Instant,
}

impl DutyCycle {
    pub(super) const fn new(now: Instant) -> Self {
        Self { began: now, running: 0, is_batch: false, slowest: Duration::ZERO, measured_at: now, slow_until: now }
    }

    /// When the next step may begin if only `share` of the rest is taken, from 0 to 1. The end of the running step can
    /// bring this forward.
    pub(super) fn next_step_after(&self, share: f64) -> Instant {
        let next = self.next_step();
        if self.running > 0 {
            next
        } else {
            next - next.saturating_duration_since(self.measured_at).mul_f64(1.0 - share)
        }
    }

    /// When the next step may begin after a full rest.
    fn next_step(&self) -> Instant {
        let cycle = if self.running > 0 { LONGEST_CYCLE } else { LONGEST_CYCLE.min(self.slowest * CYCLE_FACTOR) };
        let slow_cycle = if self.is_batch { SLOW_BATCH_CYCLE } else { SLOW_CYCLE };
        (self.began + cycle).max(self.slow_until.min(self.began + slow_cycle))
    }

    /// The size of the step that begins at this instant, if one does. More parts can join it.
    pub(super) fn open_step_size(&self, now: Instant) -> Option<u64> {
        (self.running > 0 && self.began == now).then_some(self.running)
    }

    /// Begins a step, or adds a part to the one that begins `now`. `size` is at least 1.
    pub(super) fn begin(&mut self, size: u64, now: Instant) {
        if self.running > 0 && self.began != now {
            self.measure(now);
            self.running = 0;
        }
        (self.began, self.is_batch) = (now, self.running > 0);
        self.running += size;
    }

    /// Ends a part. A step that was overtaken by the next one has been measured already.
    pub(super) fn end(&mut self, size: u64, began: Instant, now: Instant) {
        if began == self.began && self.running > 0 {
            self.running = self.running.saturating_sub(size);
            if self.running == 0 {
                self.measure(now);
            }
        }
    }

    fn measure(&mut self, now: Instant) {
        let decay = DECAY_TIME.saturating_sub(now - self.measured_at).div_duration_f64(DECAY_TIME);
        self.slowest = self.slowest.mul_f64(decay).max(now - self.began);
        self.measured_at = now;
        if now - self.began > SLOW_STEP {
            self.slow_until = now + SLOW_FOR;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Runs one step as early as allowed, and returns the length of its cycle.
    fn cycle(duty: &mut DutyCycle, takes: Duration) -> Duration {
        let began = duty.next_step();
        duty.begin(1, began);
        duty.end(1, began, began + takes);
        duty.next_step() - began
    }

    #[test]
    fn the_rest_grows_with_the_step_up_to_the_longest_cycle() {
        for (takes, expected) in [(0, 0), (2, 6), (100, 300), (900, 1000)] {
            assert_eq!(cycle(&mut DutyCycle::new(Instant::now()), takes * MS), expected * MS);
        }
    }

    #[test]
    fn a_stall_slows_the_following_steps_and_is_then_forgotten() {
        let mut duty = DutyCycle::new(Instant::now());
        cycle(&mut duty, 100 * MS);
        let mut elapsed = cycle(&mut duty, 2 * MS);
        assert!(elapsed > 250 * MS, "{elapsed:?}");
        for (after, expected) in [(DECAY_TIME, SLOW_CYCLE), (SLOW_FOR, 6 * MS)] {
            while elapsed < after {
                elapsed += cycle(&mut duty, 2 * MS);
            }
            assert_eq!(cycle(&mut duty, 2 * MS), expected);
        }
    }

    #[test]
    fn one_slow_step_limits_the_rate_of_steps_for_a_while() {
        let start = Instant::now();
        let mut duty = DutyCycle::new(start);
        for (at, takes, expected) in [(0, 2, 6), (1, 30, 200), (29, 2, 200), (33, 2, 6)] {
            let began = start + Duration::from_secs(at);
            duty.begin(1, began);
            duty.end(1, began, began + takes * MS);
            assert_eq!(duty.next_step() - began, expected * MS, "at {at} s");
        }
    }

    #[test]
    fn a_batch_rests_longer_only_on_a_slow_disk() {
        for (takes, expected) in [(2, 6), (30, 1000)] {
            let start = Instant::now();
            let mut duty = DutyCycle::new(start);
            (0..2).for_each(|_| duty.begin(1, start));
            (0..2).for_each(|_| duty.end(1, start, start + takes * MS));
            assert_eq!(duty.next_step() - start, expected * MS);
            assert_eq!(cycle(&mut duty, 2 * MS) == SLOW_CYCLE, takes == 30, "a single copy follows");
        }
    }

    #[test]
    fn a_step_ends_with_its_last_part() {
        let start = Instant::now();
        let mut duty = DutyCycle::new(start);
        duty.begin(1, start);
        duty.begin(4, start);
        assert_eq!((duty.open_step_size(start), duty.open_step_size(start + MS)), (Some(5), None));
        duty.end(4, start, start + MS);
        assert_eq!(duty.next_step(), start + LONGEST_CYCLE);
        duty.end(1, start, start + 10 * MS);
        assert_eq!(duty.next_step(), start + 30 * MS);
    }

    #[test]
    fn the_end_of_an_overtaken_step_does_not_end_the_next_one() {
        let start = Instant::now();
        let mut duty = DutyCycle::new(start);
        duty.begin(1, start);
        let second = duty.next_step();
        duty.begin(1, second);
        duty.end(1, start, second + MS);
        assert_eq!(duty.open_step_size(second), Some(1));
    }
}
