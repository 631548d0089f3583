//! Bounds the total memory of partially received requests. Each chunk is charged when it arrives, regardless of the
//! declared length, and is rejected if it exceeds the budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::error::{ApiError, ApiResult};
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Counter, Metrics};

/// The budget of one process. Clones share it.
#[derive(Clone, Debug)]
pub struct RequestMemoryBudget(Arc<RequestMemoryUsage>);

#[derive(Debug)]
struct RequestMemoryUsage {
    max_bytes: u64,
    held: AtomicU64,
    refused: Counter,
}

impl RequestMemoryBudget {
    pub(crate) fn new(max_bytes: u64, metrics: &Metrics) -> Self {
        let refused = metrics.counter(
            "ringmaster_unfinished_refused_total",
            "Requests refused because partially received requests had reached their memory limit",
        );
        let budget = Self(Arc::new(RequestMemoryUsage { max_bytes, held: AtomicU64::new(0), refused }));
        let held = budget.clone();
        metrics.observe_gauge("ringmaster_unfinished_bytes", "Bytes held by partially received requests", move || {
            i64::try_from(held.0.held.load(Ordering::Relaxed)).unwrap_or(i64::MAX)
        });
        budget
    }

    pub fn begin(&self) -> PartialRequest {
        PartialRequest { budget: self.clone(), bytes: Vec::new() }
    }
}

/// The bytes received so far for one request.
#[derive(Debug)]
pub struct PartialRequest {
    budget: RequestMemoryBudget,
    bytes: Vec<u8>,
}

impl PartialRequest {
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// # Errors
    /// When the chunk would exceed the budget.
    pub fn add(&mut self, chunk: &[u8]) -> ApiResult<()> {
        let (inner, more) = (&self.budget.0, chunk.len() as u64);
        if inner.held.fetch_add(more, Ordering::Relaxed) + more > inner.max_bytes {
            inner.held.fetch_sub(more, Ordering::Relaxed);
            inner.refused.inc();
            return Err(ApiError::new(
                Code::Overloaded,
                "this node has too many partially received requests, and nothing was changed: try again in a second, \
                 or use another node",
            ));
        }
        self.bytes.extend_from_slice(chunk);
        Ok(())
    }
}

impl Drop for PartialRequest {
    fn drop(&mut self) {
        self.budget.0.held.fetch_sub(self.bytes.len() as u64, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_request_releases_its_bytes() {
        let budget = RequestMemoryBudget::new(10, &Metrics::new());
        let (mut one, mut other) = (budget.begin(), budget.begin());
        one.add(b"123456").expect("there is room");
        other.add(b"1234").expect("there is room");
        let refused = other.add(b"5").expect_err("there is none left");
        assert_eq!((refused.code, other.bytes()), (Code::Overloaded, &b"1234"[..]));
        drop(one);
        other.add(b"567890").expect("there is room again");
        drop(other);
        assert_eq!(budget.0.held.load(Ordering::Relaxed), 0);
    }
}
