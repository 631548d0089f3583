//! Logging to standard error, and metrics in the Prometheus text format.
//!
//! This crate depends on no other Ringmaster crate. Start with [`start_logging`] and [`Metrics`].

mod targets;

use std::collections::BTreeSet;
use std::fmt;
use std::io::IsTerminal;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, anyhow};
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use tracing_subscriber::EnvFilter;

pub use prometheus_client::encoding::EncodeLabelSet;
pub use prometheus_client::metrics::counter::Counter;
pub use prometheus_client::metrics::family::Family;
pub use prometheus_client::metrics::gauge::Gauge;
pub use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

/// Overrides the configured filter of log lines.
pub const LOG_VARIABLE: &str = "RINGMASTER_LOG";

/// The media type of [`Metrics::encode`].
pub const METRICS_MEDIA_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLineFormat {
    /// Human-readable; coloured on a terminal.
    Text,
    /// One JSON object per line, with the event's fields at the same level as its message.
    Json,
}

/// Sends log lines that pass `filter` to standard error; [`LOG_VARIABLE`] takes the place of `filter` where it is set.
///
/// # Errors
/// When the filter is not valid, or logging was started before in this process.
pub fn start_logging(lines: LogLineFormat, filter: &str) -> anyhow::Result<()> {
    let from_environment = std::env::var(LOG_VARIABLE).ok().filter(|text| !text.is_empty());
    let (text, from) = match &from_environment {
        Some(text) => (text.as_str(), LOG_VARIABLE),
        None => (filter, "log.level"),
    };
    let filter = EnvFilter::builder().parse(silence_dependencies(&targets::translate(text))).with_context(|| {
        format!(
            "{from} is \"{text}\": use error, warn, info, debug or trace, or a filter such as info,ringmaster=debug"
        )
    })?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    match lines {
        LogLineFormat::Text => builder.with_ansi(std::io::stderr().is_terminal()).try_init(),
        LogLineFormat::Json => {
            builder.json().flatten_event(true).with_current_span(true).with_span_list(false).try_init()
        }
    }
    .map_err(|error| anyhow!("cannot start logging: {error}"))
}

/// Limits openraft, which logs every step at `info`, to warnings unless the filter names it. Always disables s3s, whose
/// log lines contain the expected signatures of requests.
fn silence_dependencies(filter: &str) -> String {
    let filter = if filter.contains("openraft") { filter.to_owned() } else { format!("openraft=warn,{filter}") };
    format!("{filter},s3s=off")
}

/// The metrics of this process. Cheap to clone; every clone registers into the same set.
///
/// Pass names in full, as they are scraped. A counter's name ends in `_total`; the suffix is stripped internally
/// because the encoder appends it.
#[derive(Clone)]
pub struct Metrics(Arc<Mutex<MetricRegistry>>);

struct MetricRegistry {
    registry: Registry,
    names: BTreeSet<String>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Metrics").field(&self.lock().names).finish()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// A set that holds the memory and the uptime of this process.
    pub fn new() -> Self {
        let metrics =
            Self(Arc::new(Mutex::new(MetricRegistry { registry: Registry::default(), names: BTreeSet::new() })));
        let started = Instant::now();
        metrics.observe_gauge("ringmaster_uptime_seconds", "Seconds since the process started", move || {
            i64::try_from(started.elapsed().as_secs()).unwrap_or(i64::MAX)
        });
        metrics.observe_gauge("process_resident_memory_bytes", "Resident memory", || status_bytes("VmRSS:"));
        metrics.observe_gauge("process_resident_memory_max_bytes", "Peak resident memory", || status_bytes("VmHWM:"));
        metrics
    }

    /// # Panics
    /// When the name does not end in `_total`. Every registration method also panics if the name is already registered.
    pub fn counter(&self, name: &str, help: &str) -> Counter {
        let counter = Counter::default();
        let mut registered = self.reserve_name(name);
        registered.registry.register(without_total(name), help_text(help), counter.clone());
        counter
    }

    /// Registers a family of counters. Label values must not come from clients, or the family would grow without bound.
    pub fn counters<L>(&self, name: &str, help: &str) -> Family<L, Counter>
    where
        L: EncodeLabelSet + Clone + Eq + std::hash::Hash + fmt::Debug + Send + Sync + 'static,
    {
        let family = Family::<L, Counter>::default();
        self.keep_counters(name, help, &family);
        family
    }

    /// Registers an existing family of counters.
    pub fn keep_counters<L>(&self, name: &str, help: &str, family: &Family<L, Counter>)
    where
        L: EncodeLabelSet + Clone + Eq + std::hash::Hash + fmt::Debug + Send + Sync + 'static,
    {
        let mut registered = self.reserve_name(name);
        registered.registry.register(without_total(name), help_text(help), family.clone());
    }

    pub fn gauge(&self, name: &str, help: &str) -> Gauge {
        let gauge = Gauge::default();
        let mut registered = self.reserve_name(name);
        registered.registry.register(name, help_text(help), gauge.clone());
        gauge
    }

    /// Registers a family of gauges. See [`Self::counters`] about labels.
    pub fn gauges<L>(&self, name: &str, help: &str) -> Family<L, Gauge>
    where
        L: EncodeLabelSet + Clone + Eq + std::hash::Hash + fmt::Debug + Send + Sync + 'static,
    {
        let family = Family::<L, Gauge>::default();
        self.keep_gauges(name, help, &family);
        family
    }

    /// Registers an existing family of gauges.
    pub fn keep_gauges<L>(&self, name: &str, help: &str, family: &Family<L, Gauge>)
    where
        L: EncodeLabelSet + Clone + Eq + std::hash::Hash + fmt::Debug + Send + Sync + 'static,
    {
        let mut registered = self.reserve_name(name);
        registered.registry.register(name, help_text(help), family.clone());
    }

    /// Registers a family of histograms, each created by `make`. See [`Self::counters`] about labels.
    pub fn histograms<L>(&self, name: &str, help: &str, make: fn() -> Histogram) -> Family<L, Histogram>
    where
        L: EncodeLabelSet + Clone + Eq + std::hash::Hash + fmt::Debug + Send + Sync + 'static,
    {
        let family = Family::<L, Histogram>::new_with_constructor(make);
        self.reserve_name(name).registry.register(name, help_text(help), family.clone());
        family
    }

    /// A histogram with the upper bounds `buckets`, in the unit that the name ends in.
    pub fn histogram(&self, name: &str, help: &str, buckets: impl IntoIterator<Item = f64>) -> Histogram {
        let histogram = Histogram::new(buckets);
        self.keep_histogram(name, help, &histogram);
        histogram
    }

    /// Registers an existing histogram.
    pub fn keep_histogram(&self, name: &str, help: &str, histogram: &Histogram) {
        self.reserve_name(name).registry.register(name, help_text(help), histogram.clone());
    }

    /// A gauge that is read when it is scraped. `read` must neither block nor touch these metrics.
    pub fn observe_gauge(&self, name: &str, help: &str, read: impl Fn() -> i64 + Send + Sync + 'static) {
        self.observe(name, name, help, MetricCallback::Gauge(Box::new(read)));
    }

    /// A counter that is read when it is scraped. `read` must neither block nor touch these metrics.
    pub fn observe_counter(&self, name: &str, help: &str, read: impl Fn() -> u64 + Send + Sync + 'static) {
        self.observe(name, without_total(name), help, MetricCallback::Counter(Box::new(read)));
    }

    /// All metrics in the OpenMetrics text format, which Prometheus reads.
    pub fn encode(&self) -> String {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.lock().registry)
            .expect("writing to a string does not fail");
        text
    }

    fn observe(&self, full: &str, encoded: &str, help: &str, read: MetricCallback) {
        let observed = CallbackMetric { name: encoded.to_owned(), help: format!("{}.", help_text(help)), read };
        self.reserve_name(full).registry.register_collector(Box::new(observed));
    }

    fn reserve_name(&self, name: &str) -> MutexGuard<'_, MetricRegistry> {
        let mut registered = self.lock();
        assert!(registered.names.insert(name.to_owned()), "the metric {name} is registered twice");
        registered
    }

    fn lock(&self) -> MutexGuard<'_, MetricRegistry> {
        // A panic during registration leaves the registry consistent.
        self.0.lock()
    }
}

fn without_total(name: &str) -> &str {
    name.strip_suffix("_total").unwrap_or_else(|| panic!("the counter {name} must end in _total"))
}

/// The encoder adds the full stop.
fn help_text(help: &str) -> &str {
    help.trim_end_matches('.')
}

enum MetricCallback {
    Gauge(Box<dyn Fn() -> i64 + Send + Sync>),
    Counter(Box<dyn Fn() -> u64 + Send + Sync>),
}

struct CallbackMetric {
    name: String,
    help: String,
    read: MetricCallback,
}

impl fmt::Debug for CallbackMetric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Observed").field(&self.name).finish()
    }
}

impl Collector for CallbackMetric {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        fn write<M: EncodeMetric>(
            encoder: &mut DescriptorEncoder<'_>,
            observed: &CallbackMetric,
            metric: &M,
        ) -> fmt::Result {
            metric.encode(encoder.encode_descriptor(&observed.name, &observed.help, None, metric.metric_type())?)
        }
        match &self.read {
            MetricCallback::Gauge(read) => write(&mut encoder, self, &ConstGauge::new(read())),
            MetricCallback::Counter(read) => write(&mut encoder, self, &ConstCounter::new(read())),
        }
    }
}

/// Shares an expensive computation among concurrent callers. Callers that arrive while it runs wait for the next run
/// and share its result. No result is older than its request, and many callers cost as much as one.
#[derive(Debug)]
pub struct RequestCoalescer<T>(tokio::sync::Mutex<Option<(Instant, T)>>);

impl<T> Default for RequestCoalescer<T> {
    fn default() -> Self {
        Self(tokio::sync::Mutex::new(None))
    }
}

impl<T: Clone> RequestCoalescer<T> {
    pub async fn get(&self, make: impl Future<Output = T>) -> T {
        let requested_at = Instant::now();
        let mut last = self.0.lock().await;
        if let Some((started_at, text)) = &*last
            && *started_at >= requested_at
        {
            return text.clone();
        }
        let started_at = Instant::now();
        let text = make.await;
        *last = Some((started_at, text.clone()));
        text
    }
}

/// The value in bytes of a `/proc/self/status` field that is given in KiB; 0 if the field is missing.
fn status_bytes(field: &str) -> i64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(field));
    let kibibytes = line.and_then(|rest| rest.split_whitespace().next()?.parse::<i64>().ok());
    kibibytes.unwrap_or(0) * 1024
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_scraped_as_they_are_given() {
        let metrics = Metrics::new();
        let syncs = metrics.counter("ringmaster_raft_log_syncs_total", "Syncs of the log");
        syncs.inc_by(3);
        metrics.observe_counter("ringmaster_raft_commits_total", "Commits.", || 7);
        metrics.gauge("ringmaster_raft_term", "The term").set(2);
        metrics.observe_gauge("ringmaster_raft_is_leader", "1 on the leader", || 1);
        metrics
            .counters::<Vec<(String, String)>>("ringmaster_requests_total", "Requests")
            .get_or_create(&vec![("code".into(), "200".into())])
            .inc();
        metrics
            .histogram("ringmaster_sync_seconds", "Time of a sync", exponential_buckets(0.001, 2.0, 4))
            .observe(0.003);
        let text = metrics.encode();
        for line in [
            "ringmaster_raft_log_syncs_total 3",
            "ringmaster_raft_commits_total 7",
            "ringmaster_raft_term 2",
            "ringmaster_raft_is_leader 1",
            "ringmaster_requests_total{code=\"200\"} 1",
            "ringmaster_sync_seconds_count 1",
            "ringmaster_uptime_seconds 0",
            "# HELP ringmaster_raft_log_syncs Syncs of the log.",
            "# HELP ringmaster_raft_commits Commits.",
        ] {
            assert!(text.lines().any(|found| found == line), "expected {line} in\n{text}");
        }
        let memory = text.lines().find_map(|line| line.strip_prefix("process_resident_memory_bytes "));
        assert!(memory.is_some_and(|bytes| bytes.parse::<u64>().is_ok_and(|bytes| bytes > 0)), "{text}");
    }

    #[tokio::test]
    async fn concurrent_callers_share_the_next_result() {
        let (shared, made) = (RequestCoalescer::default(), std::sync::atomic::AtomicU8::new(0));
        let make = || async {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            made.fetch_add(1, std::sync::atomic::Ordering::Relaxed)
        };
        let ask = || shared.get(make());
        let got = futures_util::future::join_all((0..50).map(|_| ask())).await;
        // The first computation began before the other callers arrived.
        assert!(got[0] == 0 && got[1..].iter().all(|text| *text == 1), "{got:?}");
        assert_eq!(ask().await, 2);
    }

    #[test]
    #[should_panic(expected = "registered twice")]
    fn registering_a_metric_twice_panics() {
        let metrics = Metrics::new();
        metrics.gauge("ringmaster_raft_term", "The term");
        metrics.gauge("ringmaster_raft_term", "The term");
    }
}
