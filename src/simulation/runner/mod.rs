//! The command line. Each seed runs in a child process, so that no state is shared between seeds and a crash or a hang
//! affects only one of them.

mod batch;
mod child;
mod hooks;
mod log;
mod report;
mod seed;
mod trials;

use std::io::Read as _;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use clap::Parser;

use self::batch::SeedBatch;
pub use self::hooks::entropy_byte;
use self::report::SeedBatchReport;
use self::seed::SeedVariation;
use crate::world::TimelineDetail;

/// Runs a whole Ringmaster cluster and its clients in simulated time, with faults, and checks the guarantees.
///
/// Without --seed it runs fresh seeds. The exit status is 1 if a seed fails.
#[derive(Debug, Parser)]
#[command(name = "scripts/simulate")]
struct SimulateArgs {
    /// Replay one seed and print its timeline
    #[arg(long, value_name = "N", conflicts_with_all = ["seeds", "duration", "from", "trials", "twice"])]
    seed: Option<u64>,
    /// Add every message and disk operation to the timeline
    #[arg(long, requires = "seed")]
    verbose: bool,
    /// The servers' log lines to add to the timeline, for example ringmaster_directory::repair=debug
    #[arg(long, value_name = "FILTER", requires = "seed", default_value = "ringmaster=info")]
    log: tracing_subscriber::filter::Targets,
    /// Number of seeds to run, or the limit for each trial [default: 1000, unless --duration is given]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    seeds: Option<u64>,
    /// Start no more seeds after this time, for example 30m
    #[arg(long, value_name = "TIME", value_parser = ringmaster_config::parse_duration)]
    duration: Option<Duration>,
    /// The first seed [default: random]
    #[arg(long, value_name = "N")]
    from: Option<u64>,
    /// Seeds to run at once [default: the number of cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    jobs: Option<u16>,
    /// Also replay each seed, and fail if the traces differ
    #[arg(long)]
    twice: bool,
    /// Inject each known bug and remove each sync in turn, and report how many seeds it takes to catch them. With a
    /// value, only the trials whose name contains it
    #[arg(long, value_name = "TEXT", num_args = 0..=1, default_missing_value = "", conflicts_with_all = ["bugs", "without_sync", "duration"])]
    trials: Option<String>,
    /// Print all counters, also after a short run
    #[arg(long)]
    counters: bool,
    #[command(flatten)]
    variation: SeedVariation,
}

const DEFAULT_SEEDS: u64 = 1000;

/// The `main` of the `simulate` program.
pub fn main() -> ExitCode {
    match execute(SimulateArgs::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether everything passed.
fn execute(arguments: SimulateArgs) -> anyhow::Result<bool> {
    let SimulateArgs { seeds, duration, variation, .. } = &arguments;
    for bug in &variation.bugs {
        let known = hooks::bug_names();
        ensure!(known.contains(&bug.as_str()), "unknown bug \"{bug}\": the valid names are {}", known.join(", "));
    }
    if let (Some(disaster), Some(size)) = (variation.disaster, variation.size) {
        ensure!(disaster.fits(size), "this disaster does not fit into a {} run: choose a larger --size", size.name());
    }
    if let Some(seed) = arguments.seed {
        return replay(seed, &arguments);
    }
    let batch = SeedBatch {
        from: arguments.from.map_or_else(fresh_seed, Ok)?,
        seeds: seeds.unwrap_or(if duration.is_some() { u64::MAX } else { DEFAULT_SEEDS }),
        duration: duration.unwrap_or(Duration::MAX),
        jobs: arguments.jobs.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from), usize::from),
        twice: arguments.twice,
        stops_at_failure: false,
        variation: variation.clone(),
    };
    if let Some(filter) = &arguments.trials {
        return trials::run(&batch, filter);
    }
    let mut report = SeedBatchReport::new(&batch);
    batch.run(|outcome| report.add(outcome))?;
    Ok(report.print(arguments.counters))
}

fn replay(seed: u64, arguments: &SimulateArgs) -> anyhow::Result<bool> {
    log::install(arguments.log.clone());
    let outcome = seed::run(
        seed,
        &arguments.variation,
        if arguments.verbose { TimelineDetail::Everything } else { TimelineDetail::Events },
    )?;
    match &outcome.failure {
        Some(failure) => println!("seed {seed} failed the check \"{}\": {}", failure.check, failure.message),
        None => println!("seed {seed} passed"),
    }
    println!("{}", outcome.trace());
    Ok(outcome.failure.is_none())
}

/// Twelve digits at most: short enough to type, and two batches practically never overlap.
fn fresh_seed() -> anyhow::Result<u64> {
    let mut bytes = [0; 8];
    let read = std::fs::File::open("/dev/urandom").and_then(|mut file| file.read_exact(&mut bytes));
    read.context("cannot read /dev/urandom")?;
    Ok(u64::from_le_bytes(bytes) % 1_000_000_000_000)
}
