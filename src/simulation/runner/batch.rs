//! Runs a range of seeds in child processes.

use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::child;
use super::seed::{SeedOutcome, SeedVariation};

#[derive(Clone, Debug)]
pub(super) struct SeedBatch {
    pub from: u64,
    pub seeds: u64,
    /// No seed starts after this real time.
    pub duration: Duration,
    pub jobs: usize,
    pub twice: bool,
    pub stops_at_failure: bool,
    pub variation: SeedVariation,
}

impl SeedBatch {
    /// Passes each outcome to `take`, in the order of completion. The seeds that ran are consecutive.
    pub(super) fn run(&self, mut take: impl FnMut(SeedOutcome)) -> anyhow::Result<()> {
        let (begun, mut children, mut started, mut is_stopped) = (Instant::now(), Vec::new(), 0, false);
        loop {
            while children.len() < self.jobs && started < self.seeds && !is_stopped && begun.elapsed() < self.duration {
                children.push(child::start(self.from.wrapping_add(started), &self.variation)?);
                started += 1;
            }
            if children.is_empty() {
                return Ok(());
            }
            let mut outcome = child::next_outcome(&mut children)?;
            if self.twice && !self.replays(&outcome)? {
                outcome = SeedOutcome::failed(outcome.seed, "determinism", "the replay has another trace".to_owned());
            }
            is_stopped |= self.stops_at_failure && outcome.failure.is_some();
            take(outcome);
        }
    }

    /// Whether `--seed`, in a new process and with its timeline, gives the same trace.
    fn replays(&self, outcome: &SeedOutcome) -> anyhow::Result<bool> {
        let replay = Command::new(std::env::current_exe()?).args(self.variation.arguments(outcome.seed)).output();
        let timeline = replay.context("cannot start a replay")?.stdout;
        Ok(timeline.ends_with(format!("{}\n", outcome.trace()).as_bytes()))
    }
}
