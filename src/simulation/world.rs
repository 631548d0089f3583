//! The time, trace, counters and verdict of the run on this thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::ops::RangeInclusive;
use std::time::Duration;

use fastrand::Rng;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Adds a line to the timeline: `note!("node-1", "loses power")`. The arguments are evaluated only during a replay, so
/// they must have no side effects.
macro_rules! note {
    ($who:expr, $($text:tt)+) => {
        if $crate::world::shows($crate::world::TimelineDetail::Events) {
            $crate::world::print(&$who, format_args!($($text)+));
        }
    };
}

/// As [`note!`], for single messages and disk operations, which only `--verbose` shows.
macro_rules! detail {
    ($who:expr, $($text:tt)+) => {
        if $crate::world::shows($crate::world::TimelineDetail::Everything) {
            $crate::world::print(&$who, format_args!($($text)+));
        }
    };
}

/// How much of the timeline is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimelineDetail {
    #[default]
    Nothing,
    Events,
    Everything,
}

/// A violated property.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
pub(crate) struct PropertyViolation {
    /// The name of the check, which is the same for all seeds that violate it.
    pub check: String,
    pub message: String,
}

/// The trace digest, the counters and the verdict of a run.
#[derive(Default)]
pub(crate) struct RunRecord {
    /// A hash of everything passed to [`trace`]. Equal seeds must give equal digests.
    pub digest: u64,
    pub counters: BTreeMap<(CounterGroup, &'static str), u64>,
    /// The first violation. Later ones are usually its consequences.
    pub failure: Option<PropertyViolation>,
}

/// A section of the report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
pub(crate) enum CounterGroup {
    Scenario,
    Operation,
    Administration,
    Fault,
    RarePath,
    Check,
}

impl CounterGroup {
    pub(crate) const fn title(self) -> &'static str {
        match self {
            Self::Scenario => "Scenarios",
            Self::Operation => "Operations",
            Self::Administration => "Administration",
            Self::Fault => "Faults",
            Self::RarePath => "Rare paths",
            Self::Check => "Checks",
        }
    }
}

#[derive(Default)]
struct RunState {
    begun: Option<Instant>,
    detail: TimelineDetail,
    record: RunRecord,
    failed: CancellationToken,
}

thread_local! {
    static WORLD: RefCell<RunState> = RefCell::default();
}

/// Starts the run's time. Must be called within the runtime.
pub(crate) fn begin(detail: TimelineDetail) {
    WORLD.set(RunState { begun: Some(Instant::now()), detail, ..RunState::default() });
}

pub(crate) fn take_record() -> RunRecord {
    WORLD.with_borrow_mut(|world| std::mem::take(&mut world.record))
}

/// Simulated time since the run began.
pub(crate) fn now() -> Duration {
    WORLD.with_borrow(|world| world.begun.map(|begun| begun.elapsed()).unwrap_or_default())
}

/// Mixes a number into the digest that shows whether two runs were identical.
pub(crate) fn trace(value: u64) {
    const ODD_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
    WORLD.with_borrow_mut(|world| {
        world.record.digest = (world.record.digest.rotate_left(23) ^ value).wrapping_mul(ODD_MULTIPLIER);
    });
}

pub(crate) fn count(group: CounterGroup, name: &'static str) {
    WORLD.with_borrow_mut(|world| *world.record.counters.entry((group, name)).or_default() += 1);
}

/// Records a violation. The run ends when the caller next yields.
pub(crate) fn fail(check: &str, message: impl Display) {
    let message = message.to_string();
    note!("FAILURE", "{check}: {message}");
    let failed = WORLD.with_borrow_mut(|world| {
        world.record.failure.get_or_insert_with(|| PropertyViolation { check: check.to_owned(), message });
        world.failed.clone()
    });
    failed.cancel();
}

/// Waits for the first violation.
pub(crate) async fn failed() {
    WORLD.with_borrow(|world| world.failed.clone()).cancelled().await;
}

/// A random duration, in milliseconds, which is the resolution of simulated timers.
pub(crate) fn millis(random: &mut Rng, range: RangeInclusive<u64>) -> Duration {
    Duration::from_millis(random.u64(range))
}

pub(crate) fn shows(detail: TimelineDetail) -> bool {
    WORLD.with_borrow(|world| world.detail >= detail)
}

pub(crate) fn print(who: &dyn Display, text: fmt::Arguments<'_>) {
    println!("{:>9.3} {:<10} {text}", now().as_secs_f64(), who.to_string());
}
