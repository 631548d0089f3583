//! Detects that a node with a request in flight has become unresponsive or unready.
//!
//! A frozen process or a partitioned machine accepts a request and never responds. The request timeout must be long,
//! because a commit may wait for an election and a large body for disks. So the client sends cheap probes, and after
//! two misses retries on another node with the same idempotency key. It also fails over if the node twice reports not
//! ready while another is ready, because the node may be partitioned from its peers. A needless failover sends the
//! request twice, but it takes effect once.
//!
//! Network latency can reach a second over long distances or on a saturated link. Other nodes are therefore probed at
//! the same time, and a probe counts as missed only after one of them has responded. A node that is still accepting
//! body data counts as alive.

use std::time::Duration;

use futures_util::future::select_ok;
use tokio::time::{Instant, sleep, sleep_until};
use url::Url;

use super::attempt::ClientTransport;
use super::probes::NodeProbeResult;
use super::retry::AttemptFailure;

/// How long a request runs before probing starts. Most requests finish sooner.
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(300);
/// Minimum probe timeout. With the initial delay and two missed probes, the client leaves a frozen leader after 800 ms,
/// by which time a new one has been elected. A large transfer uses the longer timeout below, because it is expensive to
/// repeat.
const PROBE_TIMEOUT: Duration = Duration::from_millis(250);
const LARGE_BODY_PROBE_TIMEOUT: Duration = Duration::from_millis(600);
/// The probe timeout is at least this multiple of another node's latency. The probe may need a new connection (three
/// round trips) while the other node had one open.
const PEER_LATENCY_FACTOR: u32 = 5;
/// A node that reports not ready is probed again after this interval, which is enough for an election.
const NOT_READY_PROBE_INTERVAL: Duration = Duration::from_millis(125);
const MAX_FAILED_PROBES: u32 = 2;

/// The reason for retrying a request on another node.
enum FailoverReason {
    Silent,
    NotReady,
}

impl ClientTransport {
    /// Runs `exchange`, and aborts it with an unknown outcome if the request should fail over. With only one node,
    /// nothing is probed. If `large_body` is set, unreadiness alone causes no failover. `sent` returns the body bytes
    /// that the node has accepted.
    pub(super) async fn with_liveness_check<T>(
        &self,
        url: &Url,
        large_body: bool,
        sent: impl Fn() -> u64,
        exchange: impl Future<Output = Result<T, AttemptFailure>>,
    ) -> Result<T, AttemptFailure> {
        if !self.nodes.has_multiple() {
            return exchange.await;
        }
        tokio::select! {
            biased;
            result = exchange => result,
            reason = self.wait_for_failover_reason(url, large_body, sent) => {
                let (reason, silent) = match reason {
                    FailoverReason::Silent => ("does not respond", true),
                    FailoverReason::NotReady => ("is not ready, but another node is", false),
                };
                Err(AttemptFailure::Unknown { cause: format!("{} {reason}", url.origin().ascii_serialization()), silent })
            }
        }
    }

    /// Completes when the node stops responding, or is not ready while another node is. Otherwise never completes.
    async fn wait_for_failover_reason(&self, url: &Url, large_body: bool, sent: impl Fn() -> u64) -> FailoverReason {
        let (path, probe_timeout) =
            if large_body { ("/healthz", LARGE_BODY_PROBE_TIMEOUT) } else { ("/readyz", PROBE_TIMEOUT) };
        sleep(FIRST_PROBE_DELAY / 2).await;
        // The first bytes sent prove nothing, because the kernel of a frozen node buffers them too.
        let (mut silent, mut unready, mut last_sent) = (0, 0, sent());
        sleep(FIRST_PROBE_DELAY / 2).await;
        loop {
            let probed_at = Instant::now();
            let sent_now = sent();
            if sent_now > last_sent {
                (last_sent, silent, unready) = (sent_now, 0, 0);
                sleep(FIRST_PROBE_DELAY / 2).await;
                continue;
            }
            let status = tokio::select! {
                biased;
                status = self.probe_node(url, path) => status,
                () = self.wait_for_probe_deadline(url, probe_timeout) => NodeProbeResult::NoResponse,
            };
            (silent, unready) = match status {
                NodeProbeResult::Ready => (0, 0),
                NodeProbeResult::NotReady => (0, unready + 1),
                // A refused connection also counts as no response. If the node's process has exited, the request in
                // flight fails without the help of probes.
                NodeProbeResult::NoResponse => (silent + 1, unready),
            };
            if silent >= MAX_FAILED_PROBES && sent() == last_sent {
                return FailoverReason::Silent;
            }
            if unready >= MAX_FAILED_PROBES && !large_body && self.switch_to_ready_node(url).await {
                return FailoverReason::NotReady;
            }
            sleep_until(probed_at + if unready > 0 { NOT_READY_PROBE_INTERVAL } else { probe_timeout }).await;
        }
    }

    async fn probe_node(&self, url: &Url, path: &str) -> NodeProbeResult {
        self.probes.probe(&self.http, url, path).await.0
    }

    /// Completes once another node has responded and the probe timeout derived from its latency has passed. If none
    /// responds, the network is at fault and this never completes.
    async fn wait_for_probe_deadline(&self, url: &Url, at_least: Duration) {
        let started = Instant::now();
        let probes = self.nodes.others(url).into_iter().map(|other| {
            Box::pin(async move {
                match self.probes.probe(&self.http, &other, "/healthz").await {
                    (NodeProbeResult::NoResponse, _) => Err(()),
                    (NodeProbeResult::Ready | NodeProbeResult::NotReady, latency) => Ok(latency),
                }
            })
        });
        let probes: Vec<_> = probes.collect();
        let first_response = if probes.is_empty() { None } else { select_ok(probes).await.ok() };
        let Some((latency, _)) = first_response else { return std::future::pending().await };
        sleep_until(started + at_least.max(latency * PEER_LATENCY_FACTOR)).await;
    }

    /// Looks for another node that reports ready, and directs later calls to it.
    async fn switch_to_ready_node(&self, url: &Url) -> bool {
        let probes = self.nodes.others(url).into_iter().map(|other| {
            Box::pin(async move {
                match self.probe_node(&other, "/readyz").await {
                    NodeProbeResult::Ready => Ok(other),
                    NodeProbeResult::NotReady | NodeProbeResult::NoResponse => Err(()),
                }
            })
        });
        let probes: Vec<_> = probes.collect();
        if probes.is_empty() {
            return false;
        }
        match select_ok(probes).await {
            Ok((ready, _)) => {
                self.nodes.switch_to(&ready);
                true
            }
            Err(()) => false,
        }
    }
}
