//! Measures the ages of objects so that a jump of the wall clock cannot make them look older.
//!
//! A version records only the wall time at which it was written. To measure its age in cluster time as well, the
//! cluster remembers where the wall clock has stepped relative to cluster time: when it was set, and when the cluster
//! was stopped. A step adds nothing to the age of what was written before it.

use crate::record::declare::record;
use crate::{ClusterTime, WallTime};

/// A smaller difference between the two clocks is not a step. Elections and NTP stay well below it.
const TOLERANCE_MS: u64 = 60_000;
/// The number of steps that are kept. For times before the oldest one, the wall clock is trusted.
const MAX_STEPS: usize = 64;

record! {
    /// Oldest first.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    pub(crate) struct ClockSteps as "steps of the wall clock" {
        steps: Vec<ClockStep> = 1,
    }
}

record! {
    /// The wall clock read `wall` at cluster time `at`, and kept pace with cluster time until the next step.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    struct ClockStep as "step of the wall clock" {
        at: ClusterTime = 1,
        wall: WallTime = 2,
    }
}

impl ClockStep {
    /// The wall clock's reading at `now` if it makes no further step.
    const fn reading(self, now: ClusterTime) -> u64 {
        self.wall.0.saturating_add(now.0.saturating_sub(self.at.0))
    }

    /// The highest reading that is within the tolerance.
    const fn highest(self, now: ClusterTime) -> WallTime {
        WallTime(self.reading(now).saturating_add(TOLERANCE_MS))
    }
}

impl ClockSteps {
    /// Records a reading of both clocks if it is a step, and returns whether it is.
    pub(crate) fn note(&mut self, now: ClusterTime, wall: WallTime) -> bool {
        if self.steps.last().is_some_and(|last| last.reading(now).abs_diff(wall.0) <= TOLERANCE_MS) {
            return false;
        }
        if self.steps.len() >= MAX_STEPS {
            self.steps.remove(0);
        }
        self.steps.push(ClockStep { at: now, wall });
        true
    }

    /// The time at `now`, had the wall clock made no step since it read `stamp`. If it read that more than once, the
    /// latest occasion counts. `None` if nothing has been noted.
    pub(crate) fn steady_since_stamp(&self, stamp: WallTime, now: ClusterTime) -> Option<WallTime> {
        let showing = self.steps.iter().enumerate().filter(|(index, step)| {
            step.wall.0 <= stamp.0.saturating_add(TOLERANCE_MS)
                && self.steps.get(index + 1).is_none_or(|next| stamp <= step.highest(next.at))
        });
        let earliest = showing.map(|(_, step)| step.highest(now)).min();
        earliest.or_else(|| self.steps.iter().find(|step| step.wall > stamp).map(|step| step.highest(now)))
    }

    /// The time at `now`, had the wall clock made no step since cluster time `since`.
    pub(crate) fn steady_since(&self, since: ClusterTime, now: ClusterTime) -> Option<WallTime> {
        let step = self.steps.iter().rfind(|step| step.at <= since).or(self.steps.first());
        step.map(|step| step.highest(now))
    }
}
