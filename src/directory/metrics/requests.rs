//! What users and members have asked of this node, by door and call: how often, what came of it, and how long it took.

use std::time::Duration;

use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Histogram, Metrics, exponential_buckets};

/// Within so long a request that moves no bytes has its answer, whatever it waited for. Ten seconds are promised. The waits of
/// one request, each bounded by itself, must not add up to more.
pub const ANSWERED_WITHIN: Duration = Duration::from_millis(9_500);

/// By which door a request came and what it asked for, one of a few names whatever a client sends.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct Asked {
    pub door: &'static str,
    pub call: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AndAnswer {
    door: &'static str,
    call: String,
    answer: &'static str,
}

/// The counts of all requests.
pub(crate) struct RequestMetrics {
    requests: Family<AndAnswer, Counter>,
    seconds: Family<Asked, Histogram>,
}

impl RequestMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            requests: metrics.counters(
                "ringmaster_requests_total",
                "Completed requests, by protocol (door), call and result (answer): done, refused (4xx), failed (5xx)",
            ),
            seconds: metrics.histograms(
                "ringmaster_request_seconds",
                "Time from the request headers to the response headers, by protocol (door) and call",
                || Histogram::new(exponential_buckets(0.000_5, 4.0, 9)),
            ),
        }
    }

    /// `took` is the time to the head of the answer: how long a body takes is its reader's doing.
    pub(crate) fn count(&self, asked: Asked, status: u16, took: Duration) {
        self.seconds.get_or_create(&asked).observe(took.as_secs_f64());
        let answer = match status {
            500.. => "failed",
            400.. => "refused",
            _ => "done",
        };
        self.requests.get_or_create(&AndAnswer { door: asked.door, call: asked.call, answer }).inc();
    }
}
