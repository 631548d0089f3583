//! The summary of a batch: failures by check, counters, and the rare paths that no seed reached.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::batch::SeedBatch;
use super::hooks;
use super::seed::{SeedOutcome, SeedVariation};
use crate::world::CounterGroup;
use crate::{checks, faults, network, operator, workload};

/// A batch of this many seeds must reach every expected counter.
const LONG_RUN_SEEDS: u64 = 10_000;
/// For each check, the failing seeds that are printed as they occur.
const SHOWN_FAILURES: u64 = 3;
const SHOWN_MESSAGE_CHARS: usize = 300;
const PROGRESS: Duration = Duration::from_secs(60);

pub(super) struct SeedBatchReport {
    variation: SeedVariation,
    from: u64,
    begun: Instant,
    progress_at: Instant,
    seeds: u64,
    simulated: Duration,
    failures: BTreeMap<String, FailingSeeds>,
    counters: BTreeMap<(CounterGroup, String), CounterTotals>,
}

struct FailingSeeds {
    seeds: u64,
    /// The simulated time and the seed of the shortest failing run.
    shortest: (Duration, u64),
}

#[derive(Default)]
struct CounterTotals {
    total: u64,
    seeds: u64,
}

/// The counters that a long run must reach.
fn expected() -> impl Iterator<Item = (CounterGroup, &'static str)> {
    let groups = [
        (CounterGroup::Operation, workload::EXPECTED.to_vec()),
        (CounterGroup::Administration, operator::EXPECTED.to_vec()),
        (CounterGroup::Fault, [faults::EXPECTED, network::EXPECTED].concat()),
        (CounterGroup::RarePath, hooks::rare_paths()),
        (CounterGroup::Check, checks::EXPECTED.to_vec()),
    ];
    groups.into_iter().flat_map(|(group, names)| names.into_iter().map(move |name| (group, name)))
}

impl SeedBatchReport {
    pub(super) fn new(batch: &SeedBatch) -> Self {
        Self {
            variation: batch.variation.clone(),
            from: batch.from,
            begun: Instant::now(),
            progress_at: Instant::now(),
            seeds: 0,
            simulated: Duration::ZERO,
            failures: BTreeMap::new(),
            counters: expected().map(|(group, name)| ((group, name.into()), CounterTotals::default())).collect(),
        }
    }

    pub(super) fn add(&mut self, outcome: SeedOutcome) {
        self.seeds += 1;
        self.simulated += outcome.simulated;
        for (group, name, count) in outcome.counters {
            let counter = self.counters.entry((group, name)).or_default();
            counter.total += count;
            counter.seeds += 1;
        }
        if let Some(failure) = outcome.failure {
            let this = (outcome.simulated, outcome.seed);
            let failures =
                self.failures.entry(failure.check.clone()).or_insert(FailingSeeds { seeds: 0, shortest: this });
            failures.seeds += 1;
            failures.shortest = failures.shortest.min(this);
            if failures.seeds <= SHOWN_FAILURES {
                let message: String =
                    failure.message.lines().take(1).flat_map(str::chars).take(SHOWN_MESSAGE_CHARS).collect();
                println!("seed {} failed the check \"{}\": {message}", outcome.seed, failure.check);
            }
        }
        if self.progress_at.elapsed() >= PROGRESS {
            self.progress_at = Instant::now();
            eprintln!("so far: {} seeds, {} failed", self.seeds, self.failed());
        }
    }

    fn failed(&self) -> u64 {
        self.failures.values().map(|failures| failures.seeds).sum()
    }

    /// Returns whether the batch passed.
    pub(super) fn print(&self, with_counters: bool) -> bool {
        let SeedVariation { size, disaster, no_faults, .. } = self.variation;
        let is_long = self.seeds >= LONG_RUN_SEEDS && size.is_none() && disaster.is_none() && !no_faults;
        if with_counters || is_long {
            self.print_counters();
        }
        for (check, failures) in &self.failures {
            let replay = self.variation.arguments(failures.shortest.1).join(" ");
            println!("\"{check}\" failed in {} seeds; replay the shortest: scripts/simulate {replay}", failures.seeds);
        }
        let unreached = self.counters.iter().filter(|(_, counter)| is_long && counter.total == 0);
        let unreached: Vec<&str> = unreached.map(|((_, name), _)| name.as_str()).collect();
        if !unreached.is_empty() {
            println!("no seed reached: {}", unreached.join(", "));
        }
        println!(
            "{} seeds from {}, {:.1} simulated hours in {:.0} s: {} failed",
            self.seeds,
            self.from,
            self.simulated.as_secs_f64() / 3600.0,
            self.begun.elapsed().as_secs_f64(),
            self.failed()
        );
        self.failures.is_empty() && unreached.is_empty()
    }

    fn print_counters(&self) {
        let mut section = None;
        for ((group, name), CounterTotals { total, seeds }) in &self.counters {
            if section.replace(group) != Some(group) {
                println!("\n{:<62} {:>12} {:>9}", group.title(), "times", "in seeds");
            }
            println!("  {name:<60} {total:>12} {seeds:>9}");
        }
        println!();
    }
}
