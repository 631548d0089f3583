//! The retry policy: which failures are retried, the backoff and the deadline.

use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::error::ClientError;
use super::nodes::NodeSelector;
use ringmaster_platform::clock::SharedClock;
use ringmaster_protocol::problem::Code;

/// The longest `Retry-After` that is honoured: an election takes well under a second.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(2);
/// How many attempts may extend an upload's deadline by their own duration. This bounds an upload that always fails at
/// the end of a long transfer.
const MAX_EXTENSIONS: u32 = 8;
/// See [`RetryBudget`].
const RETRY_PERMITS: usize = 256;
const MAX_PERMIT_WAIT: Duration = Duration::from_secs(1);

/// Timeouts and backoff of a [`super::DirectoryClient`].
#[derive(Clone, Debug)]
pub struct ClientTimeouts {
    /// Time from the first attempt until the client gives up, excluding data transfer. The last attempt may run beyond
    /// it if all earlier ones are known to have had no effect.
    pub retry_for: Duration,
    /// Timeout for establishing a connection.
    pub connect: Duration,
    /// Response timeout of a call that transfers no file data. The server responds within 10 s.
    pub answer: Duration,
    /// A transfer fails after this long without progress.
    pub stall: Duration,
    /// The wait after the first failure; doubled after each, up to `max_backoff`.
    pub min_backoff: Duration,
    pub max_backoff: Duration,
}

impl Default for ClientTimeouts {
    fn default() -> Self {
        Self {
            retry_for: Duration::from_secs(30),
            connect: Duration::from_secs(3),
            answer: Duration::from_secs(12),
            stall: Duration::from_secs(30),
            min_backoff: Duration::from_millis(50),
            max_backoff: Duration::from_secs(1),
        }
    }
}

/// The reason why one attempt failed.
#[derive(Debug)]
pub(super) enum AttemptFailure {
    /// A retry cannot succeed.
    Final(ClientError),
    /// The connection failed. Nothing was sent, and a retry may succeed.
    Unreachable { cause: String },
    /// The exchange was interrupted. It had no effect, and a retry may succeed.
    Interrupted { cause: String },
    /// The node reported that it is temporarily unavailable. The request had no effect.
    Unavailable { cause: String, code: Option<Code>, retry_after: Option<Duration> },
    /// The request may have taken effect; a retry with the same key finds out. `silent` means that the node did not
    /// respond.
    Unknown { cause: String, silent: bool },
}

impl AttemptFailure {
    /// Whether the node failed to respond.
    pub(super) const fn is_unresponsive(&self) -> bool {
        matches!(self, Self::Unreachable { .. } | Self::Interrupted { .. } | Self::Unknown { silent: true, .. })
    }
}

/// Limits a client's retries of requests that may still be in flight, so that they do not double the load of a slow
/// cluster. It allows a burst of a few hundred, then one per response. A caller waits at most a second for a permit.
pub(super) struct RetryBudget(Semaphore);

impl Default for RetryBudget {
    fn default() -> Self {
        Self(Semaphore::new(RETRY_PERMITS))
    }
}

impl RetryBudget {
    /// Adds one permit after a response.
    pub(super) fn replenish(&self) {
        if self.0.available_permits() < RETRY_PERMITS {
            self.0.add_permits(1);
        }
    }

    async fn acquire(&self) {
        if let Ok(Ok(permit)) = tokio::time::timeout(MAX_PERMIT_WAIT, self.0.acquire()).await {
            permit.forget();
        }
    }
}

/// The retry state of one call.
pub(super) struct CallAttempts<'a> {
    limits: &'a ClientTimeouts,
    nodes: &'a NodeSelector,
    budget: &'a RetryBudget,
    clock: &'a SharedClock,
    started: Instant,
    deadline: Instant,
    failed: u32,
    interruptions: u32,
    extensions: u32,
    /// The idempotency key; `None` for a read.
    key: Option<String>,
    /// Whether an attempt may have taken effect.
    unknown: bool,
    /// The code from the last node that reported being unavailable.
    reported_code: Option<Code>,
}

impl<'a> CallAttempts<'a> {
    pub(super) fn new(
        limits: &'a ClientTimeouts,
        nodes: &'a NodeSelector,
        budget: &'a RetryBudget,
        clock: &'a SharedClock,
        key: Option<String>,
    ) -> Self {
        let started = Instant::now();
        let deadline = started + limits.retry_for;
        Self {
            limits,
            nodes,
            budget,
            clock,
            started,
            deadline,
            failed: 0,
            interruptions: 0,
            extensions: 0,
            key,
            unknown: false,
            reported_code: None,
        }
    }

    pub(super) fn remaining(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// The timeout of the next attempt, excluding data transfer. While the call is known to have had no effect, a retry
    /// gets as long as the first attempt: cutting it off at the deadline would turn a definite refusal into an unknown
    /// outcome.
    pub(super) fn limit(&self) -> Duration {
        let max = if self.unknown { self.remaining() } else { self.limits.retry_for };
        self.limits.answer.min(max).max(Duration::from_millis(1))
    }

    /// How many attempts reached a node but got no response.
    pub(super) const fn interruptions(&self) -> u32 {
        self.interruptions
    }

    /// Extends the deadline by the time `spent` transferring a body, a bounded number of times.
    pub(super) fn extend(&mut self, spent: Duration) {
        if self.extensions < MAX_EXTENSIONS {
            self.extensions += 1;
            self.deadline += spent;
        }
    }

    /// Resets the deadline and backoff after a transfer made progress. The file size bounds the number of resets.
    pub(super) fn progressed(&mut self) {
        self.failed = 0;
        self.extensions = 0;
        self.deadline = Instant::now() + self.limits.retry_for;
    }

    /// Waits until the next attempt is due. There is no wait if the first attempt could not connect and another node is
    /// available.
    ///
    /// # Errors
    /// If the failure is final, or the wait would pass the deadline.
    pub(super) async fn wait_to_retry(&mut self, failure: AttemptFailure) -> Result<(), ClientError> {
        let is_unreachable = matches!(failure, AttemptFailure::Unreachable { .. });
        self.interruptions += u32::from(failure.is_unresponsive() && !is_unreachable);
        let may_duplicate = matches!(failure, AttemptFailure::Unknown { silent: true, .. });
        // A timeout carries no reason, so it does not replace the last reported code.
        if let AttemptFailure::Unavailable { code, .. } = &failure {
            self.reported_code = *code;
        }
        let (cause, retry_after) = match failure {
            AttemptFailure::Final(mut error) => {
                if self.unknown
                    && let Some(key) = &self.key
                    && error.is_attempt_specific()
                {
                    let message =
                        format!("an earlier attempt may have made the change; the last attempt failed: {error}");
                    return Err(ClientError::outcome_unknown(key.clone(), message));
                }
                error.after_unknown = self.unknown;
                return Err(error);
            }
            AttemptFailure::Unreachable { cause } | AttemptFailure::Interrupted { cause } => (cause, None),
            AttemptFailure::Unavailable { cause, retry_after, .. } => (cause, retry_after),
            AttemptFailure::Unknown { cause, .. } => {
                self.unknown = true;
                (cause, None)
            }
        };
        let fails_over = is_unreachable && self.failed == 0 && self.nodes.has_healthy();
        let backoff = if fails_over { Duration::ZERO } else { self.backoff() };
        let wait = backoff.max(retry_after.unwrap_or_default().min(MAX_RETRY_AFTER));
        self.failed = self.failed.saturating_add(1);
        if wait >= self.remaining() {
            return Err(self.give_up(&cause));
        }
        tokio::time::sleep(wait).await;
        if may_duplicate {
            self.budget.acquire().await;
        }
        Ok(())
    }

    fn give_up(&self, cause: &str) -> ClientError {
        let spent = self.started.elapsed().as_secs_f32();
        match &self.key {
            Some(key) if self.unknown => ClientError::outcome_unknown(
                key.clone(),
                format!("the change may or may not have been made: no node confirmed it within {spent:.1} s ({cause})"),
            ),
            _ => {
                let message = format!("no directory node could serve the request within {spent:.1} s ({cause})");
                ClientError::unavailable_with_code(self.reported_code, message)
            }
        }
    }

    /// Exponential, with jitter over its upper half, so that many clients do not come back in step.
    fn backoff(&self) -> Duration {
        let full = self.limits.min_backoff.saturating_mul(1 << self.failed.min(16)).min(self.limits.max_backoff);
        let [jitter] = self.clock.random::<1>();
        full / 2 + full.saturating_mul(u32::from(jitter)) / 512
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies `failures` to a call with `nodes` nodes. Returns whether it waited after each, and the number of
    /// interruptions.
    async fn after(nodes: u16, failures: &[fn(String) -> AttemptFailure]) -> (Vec<bool>, u32) {
        let (clock, limits, budget) = (SharedClock::system(), ClientTimeouts::default(), RetryBudget::default());
        let urls = (1..=nodes).map(|port| format!("http://127.0.0.1:{port}").parse().expect("a url"));
        let nodes = NodeSelector::new(urls.collect(), false, clock.clone()).expect("nodes");
        let mut attempts = CallAttempts::new(&limits, &nodes, &budget, &clock, None);
        let mut waited = Vec::new();
        for failure in failures {
            let started = Instant::now();
            nodes.failed(&nodes.choose(false), true);
            attempts.wait_to_retry(failure(String::new())).await.expect("another attempt");
            waited.push(started.elapsed() >= limits.min_backoff / 2);
        }
        (waited, attempts.interruptions())
    }

    #[tokio::test(start_paused = true)]
    async fn fails_over_from_unreachable_node_without_backoff() {
        let (unreachable, interrupted) =
            (|cause| AttemptFailure::Unreachable { cause }, |cause| AttemptFailure::Interrupted { cause });
        assert_eq!(
            after(3, &[unreachable, unreachable]).await,
            (vec![false, true], 0),
            "once, and no body is held back"
        );
        assert_eq!(after(1, &[unreachable]).await, (vec![true], 0), "the only node gets time");
        assert_eq!(after(3, &[interrupted]).await, (vec![true], 1));
    }

    #[tokio::test(start_paused = true)]
    async fn the_deadline_does_not_turn_a_refusal_into_an_unknown_outcome() {
        let (clock, budget) = (SharedClock::system(), RetryBudget::default());
        let nodes =
            NodeSelector::new(vec!["http://127.0.0.1:1".parse().expect("a url")], false, clock.clone()).expect("nodes");
        let limits = ClientTimeouts::default();
        let mut attempts = CallAttempts::new(&limits, &nodes, &budget, &clock, Some("key".to_owned()));
        tokio::time::sleep(limits.retry_for - 2 * limits.min_backoff).await;
        let refusal = AttemptFailure::Unavailable { cause: String::new(), code: None, retry_after: None };
        attempts.wait_to_retry(refusal).await.expect("another attempt");
        assert_eq!(attempts.limit(), limits.answer);
        attempts.wait_to_retry(AttemptFailure::Unknown { cause: String::new(), silent: true }).await.ok();
        assert!(attempts.limit() < 2 * limits.min_backoff, "once the outcome is unknown, the deadline applies");
    }

    #[tokio::test(start_paused = true)]
    async fn responses_replenish_exhausted_retry_budget() {
        let (budget, started) = (RetryBudget::default(), Instant::now());
        for _ in 0..RETRY_PERMITS {
            budget.acquire().await;
        }
        assert_eq!(started.elapsed(), Duration::ZERO, "a fail-over has all who wait go on at once");
        budget.replenish();
        budget.acquire().await;
        assert_eq!(started.elapsed(), Duration::ZERO);
        budget.acquire().await;
        assert_eq!(started.elapsed(), MAX_PERMIT_WAIT, "nobody is kept for good");
        (0..2 * RETRY_PERMITS).for_each(|_| budget.replenish());
        assert_eq!(budget.0.available_permits(), RETRY_PERMITS);
    }
}
