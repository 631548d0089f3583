//! The count, result and latency of requests from users and members, by API and call.

use std::time::Duration;

use ringmaster_telemetry::{Counter, EncodeLabelSet, Family, Histogram, Metrics, exponential_buckets};

/// The deadline for a request that transfers no file data. It keeps the sum of the request's individual waits below the
/// documented ten seconds.
pub const REQUEST_DEADLINE: Duration = Duration::from_millis(9_500);

/// The API (`door`) and operation (`call`) of a request. Both come from a small fixed set, whatever the client sends.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RequestLabels {
    pub door: &'static str,
    pub call: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ResponseLabels {
    door: &'static str,
    call: String,
    answer: &'static str,
}

/// The counts of all requests.
pub(crate) struct RequestMetrics {
    requests: Family<ResponseLabels, Counter>,
    seconds: Family<RequestLabels, Histogram>,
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

    /// `latency` is the time until the response headers, since the duration of the body depends on the client.
    pub(crate) fn count(&self, labels: RequestLabels, status: u16, latency: Duration) {
        self.seconds.get_or_create(&labels).observe(latency.as_secs_f64());
        let answer = match status {
            500.. => "failed",
            400.. => "refused",
            _ => "done",
        };
        self.requests.get_or_create(&ResponseLabels { door: labels.door, call: labels.call, answer }).inc();
    }
}
