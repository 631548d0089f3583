//! The results of a workload: violations, failed requests and outages.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Duration;

use crate::history::Moment;

pub(crate) struct WorkloadReport {
    pub(crate) violations: Vec<String>,
    /// The file with the history, if there are violations.
    pub(crate) saved_history: Option<PathBuf>,
    /// Unexpected failures of clients with the CLI's timeouts.
    pub(crate) failed: Vec<String>,
    /// Sorted, the shortest first.
    pub(crate) outages: Vec<Outage>,
    /// The number of acknowledged changes.
    pub(crate) acknowledged: usize,
    /// The number of changes with an unknown outcome.
    pub(crate) unknown: usize,
    pub(crate) seed: u64,
}

/// A period in which one client made no progress after one event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Outage {
    pub(crate) length: Duration,
    /// The start, on the history's clock.
    from: Moment,
    /// The start relative to the event, in microseconds.
    after: i64,
}

impl WorkloadReport {
    #[track_caller]
    pub(crate) fn expect_clean(&self) {
        assert!(self.violations.is_empty(), "{} violations:\n{}", self.violations.len(), self.violations.join("\n"));
        assert!(self.acknowledged > 0, "nothing was changed");
    }

    #[track_caller]
    pub(crate) fn expect_no_failed_request(&self) {
        assert!(self.failed.is_empty(), "{} requests failed:\n{}", self.failed.len(), self.failed.join("\n"));
    }

    /// Asserts limits on the length of outages. Meant for full-size runs.
    #[track_caller]
    pub(crate) fn expect_outages(&self, median: Duration, p99: Duration) {
        for (percent, limit) in [(50, median), (99, p99)] {
            let found = self.percentile(percent);
            assert!(found <= limit, "p{percent} of the outages is {found:?}, and at most {limit:?} is wanted");
        }
    }

    pub(crate) fn percentile(&self, percent: usize) -> Duration {
        let last = self.outages.len().saturating_sub(1);
        self.outages.get((self.outages.len() * percent / 100).min(last)).map(|outage| outage.length).unwrap_or_default()
    }

    pub(crate) fn print(&self, label: &str) {
        let mut line =
            format!("{label}: {} changes acknowledged, {} of unknown outcome,", self.acknowledged, self.unknown);
        let _ = write!(line, " {} requests failed, {} violations;", self.failed.len(), self.violations.len());
        let _ = write!(line, " {} outages:", self.outages.len());
        for percent in [50, 90, 99, 100] {
            let _ = write!(line, " p{percent} {} ms", self.percentile(percent).as_millis());
        }
        println!("{line}; RINGMASTER_TEST_SEED={}", self.seed);
        if let Some(longest) = self.outages.last() {
            let (after, from) = (longest.after / 1_000, longest.from / 1_000);
            println!("  the longest outage begins {after} ms after its event, {from} ms after the first request");
        }
        for text in self.failed.iter().take(20) {
            println!("  failed: {text}");
        }
    }
}

/// The longest gap between a client's successes that ends after the event `mark` and no later than `next`. The first
/// gap is not enough: in-flight requests may still succeed after the event, and a returning node may cause another gap.
/// A gap that spans an event belongs to that event, because tests wait for progress before the next.
pub(super) fn outage(successes: &[Moment], mark: Moment, next: Moment) -> Option<Outage> {
    let pauses = successes.windows(2).map(|pair| (pair[0], pair[1]));
    let near = pauses.filter(|(_, to)| *to > mark && *to <= next);
    let outage = |(from, to): (Moment, Moment)| {
        let after = from.cast_signed() - mark.cast_signed();
        Outage { length: Duration::from_micros(to - from), from, after }
    };
    near.map(outage).max()
}

#[test]
fn an_outage_is_the_longest_pause_from_an_event_to_the_next() {
    let seconds = |list: &[Moment]| -> Vec<Moment> { list.iter().map(|second| second * 1_000_000).collect() };
    let outage = |list: &[Moment], mark, next| Some(outage(&seconds(list), mark, next)?.length.as_secs());
    let (mark, never) = (10_500_000, Moment::MAX);
    assert_eq!(outage(&[0, 10, 11, 30, 99], mark, never), Some(69), "it begins after the event");
    assert_eq!(outage(&[0, 10, 11, 30, 99], mark, 50_000_000), Some(19), "a later one is another's");
    assert_eq!(outage(&[0, 10, 12, 13, 99], mark, 20_000_000), Some(2), "it spans the event");
    assert_eq!(outage(&[0, 10], mark, never), None);
}
