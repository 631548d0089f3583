//! Runs one seed in this process.

use std::panic::AssertUnwindSafe;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;

use anyhow::Context as _;
use clap::ValueEnum as _;
use fastrand::Rng;
use futures_util::FutureExt as _;
use serde::{Deserialize, Serialize};

use super::hooks;
use crate::scenario::{Disaster, Scenario, ScenarioSize};
use crate::world::{self, CounterGroup, PropertyViolation, TimelineDetail};
use crate::{disk, run};

/// In simulated time. Each phase has a much lower bound of its own.
const MAX_RUN_TIME: Duration = Duration::from_secs(3600);
/// How often a run reports progress, in simulated time.
const PROGRESS: Duration = Duration::from_secs(1);
/// The real time without progress after which a run counts as deadlocked or spinning.
const HANG_TIMEOUT: Duration = Duration::from_secs(120);
/// Unoptimised futures are large.
const STACK_BYTES: usize = 64 << 20;

/// Departures from what a seed selects. A replay needs the same ones.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct SeedVariation {
    /// Use this size for every seed
    #[arg(long)]
    pub size: Option<ScenarioSize>,
    /// Let this disaster happen in every seed
    #[arg(long, conflicts_with = "no_faults")]
    pub disaster: Option<Disaster>,
    /// Run the workload without faults and administration
    #[arg(long)]
    pub no_faults: bool,
    /// Inject a bug; may be repeated
    #[arg(long = "bug", value_name = "NAME")]
    pub bugs: Vec<String>,
    /// Make the syncs from one line of code do nothing
    #[arg(long, value_name = "FILE:LINE")]
    pub without_sync: Option<String>,
}

impl SeedVariation {
    /// The command-line arguments that replay `seed`.
    pub(super) fn arguments(&self, seed: u64) -> Vec<String> {
        let mut arguments = vec![format!("--seed={seed}")];
        arguments.extend(self.size.map(|size| format!("--size={}", size.name())));
        let disaster = self.disaster.and_then(|disaster| disaster.to_possible_value());
        arguments.extend(disaster.map(|value| format!("--disaster={}", value.get_name())));
        arguments.extend(self.no_faults.then(|| "--no-faults".to_owned()));
        arguments.extend(self.bugs.iter().map(|bug| format!("--bug={bug}")));
        arguments.extend(self.without_sync.iter().map(|site| format!("--without-sync={site}")));
        arguments
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct SeedOutcome {
    pub seed: u64,
    pub simulated: Duration,
    /// The digest of the trace.
    pub digest: u64,
    pub failure: Option<PropertyViolation>,
    pub counters: Vec<(CounterGroup, String, u64)>,
    /// The lines of code that synced.
    pub sync_sites: Vec<String>,
}

impl SeedOutcome {
    /// The last line of a replay.
    pub(super) fn trace(&self) -> String {
        format!("trace {:016x}", self.digest)
    }

    /// The outcome of a run that could not report its own.
    pub(super) fn failed(seed: u64, check: &str, message: String) -> Self {
        Self { seed, failure: Some(PropertyViolation { check: check.to_owned(), message }), ..Self::default() }
    }
}

/// May be called once in a process.
pub(super) fn run(seed: u64, variation: &SeedVariation, detail: TimelineDetail) -> anyhow::Result<SeedOutcome> {
    hooks::install(seed, &variation.bugs);
    let (progress, reports) = mpsc::channel();
    let variation = variation.clone();
    // The hash maps of a new thread take their keys from the seed.
    let thread = std::thread::Builder::new().stack_size(STACK_BYTES);
    thread.spawn(move || simulate(seed, &variation, detail, &progress)).context("cannot start a thread")?;
    loop {
        match reports.recv_timeout(HANG_TIMEOUT) {
            Ok(None) => {}
            Ok(Some(outcome)) => return Ok(outcome),
            Err(RecvTimeoutError::Timeout) => {
                return Ok(SeedOutcome::failed(seed, "hang", "simulated time stands still".to_owned()));
            }
            Err(RecvTimeoutError::Disconnected) => anyhow::bail!("the simulator's thread has panicked"),
        }
    }
}

/// Sends `None` for progress, and then the outcome.
fn simulate(seed: u64, variation: &SeedVariation, detail: TimelineDetail, reports: &Sender<Option<SeedOutcome>>) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let runtime = runtime.expect("a runtime without I/O needs nothing from the system");
    variation.without_sync.iter().for_each(|site| disk::skip_sync(site));
    let outcome = runtime.block_on(async {
        world::begin(detail);
        let mut random = Rng::with_seed(seed);
        let scenario = Scenario::choose(&mut random, variation.size, variation.disaster, !variation.no_faults);
        world::count(CounterGroup::Scenario, scenario.size.name());
        note!("run", "{scenario:?}");
        let progress = async {
            while world::now() < MAX_RUN_TIME && reports.send(None).is_ok() {
                tokio::time::sleep(PROGRESS).await;
            }
        };
        // The panic hook has recorded a panic as the failure.
        let mut run = Box::pin(AssertUnwindSafe(run::run(scenario, random)).catch_unwind());
        tokio::select! {
            biased;
            () = world::failed() => {}
            _ = &mut run => {}
            () = progress => world::fail("endless run", "the run did not end within an hour of simulated time"),
        }
        std::mem::forget(run);
        world::trace(world::now().as_millis() as u64);
        let record = world::take_record();
        SeedOutcome {
            seed,
            simulated: world::now(),
            digest: record.digest,
            failure: record.failure,
            counters: record.counters.into_iter().map(|((group, name), count)| (group, name.into(), count)).collect(),
            sync_sites: disk::sync_sites(),
        }
    });
    // The process is about to exit. Dropping the cluster would only cost time.
    std::mem::forget(runtime);
    _ = reports.send(Some(outcome));
    loop {
        std::thread::park();
    }
}
