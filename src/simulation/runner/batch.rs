//! Runs a range of seeds in child processes.

use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::Context as _;

use super::seed::{Outcome, Variation};

#[derive(Clone, Debug)]
pub(super) struct Batch {
    pub from: u64,
    pub seeds: u64,
    /// No seed starts after this real time.
    pub duration: Duration,
    pub jobs: usize,
    pub twice: bool,
    pub stops_at_failure: bool,
    pub variation: Variation,
}

impl Batch {
    /// Passes each outcome to `take`, in the order of completion. The seeds that ran are consecutive.
    pub(super) fn run(&self, mut take: impl FnMut(Outcome)) -> anyhow::Result<()> {
        let (begun, started, stop) = (Instant::now(), AtomicU64::new(0), AtomicBool::new(false));
        let (sender, outcomes) = mpsc::channel();
        let work = |sender: mpsc::Sender<anyhow::Result<Outcome>>| {
            while !stop.load(Relaxed) && begun.elapsed() < self.duration {
                let number = started.fetch_add(1, Relaxed);
                if number >= self.seeds {
                    return;
                }
                let outcome = self.run_seed(self.from.wrapping_add(number));
                let stops = outcome.as_ref().map_or(true, |it| it.failure.is_some() && self.stops_at_failure);
                stop.fetch_or(sender.send(outcome).is_err() || stops, Relaxed);
            }
        };
        std::thread::scope(|scope| {
            for sender in vec![sender; self.jobs] {
                scope.spawn(|| work(sender));
            }
            outcomes.into_iter().try_for_each(|outcome| outcome.map(&mut take))
        })
    }

    pub(super) fn run_seed(&self, seed: u64) -> anyhow::Result<Outcome> {
        let outcome = self.run_child(seed)?;
        if self.twice && self.run_child(seed)?.digest != outcome.digest {
            return Ok(Outcome::failed(seed, "determinism", "two runs have different traces".to_owned()));
        }
        Ok(outcome)
    }

    fn run_child(&self, seed: u64) -> anyhow::Result<Outcome> {
        // On Linux this path keeps its meaning when a build replaces the program during a long run.
        let program = if cfg!(target_os = "linux") { "/proc/self/exe".into() } else { std::env::current_exe()? };
        let output = Command::new(program).args(self.variation.arguments(seed)).arg("--json").output();
        let output = output.context("cannot start a child process")?;
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_else(|_| {
            Outcome::failed(seed, "crash", format!("{}: {}", output.status, String::from_utf8_lossy(&output.stderr)))
        }))
    }
}
