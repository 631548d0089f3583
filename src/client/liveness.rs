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

use super::attempt::Wire;
use super::probes::Word;
use super::retry::Failure;

/// How long a request runs before probing starts. Most requests finish sooner.
const FIRST_DOUBT: Duration = Duration::from_millis(300);
/// Minimum probe timeout. The client leaves a frozen leader after 800 ms, when a new one has been elected. The timeout
/// is longer during a large transfer, which is expensive to repeat.
const FOR_A_WORD: Duration = Duration::from_millis(250);
const FOR_A_WORD_WITH_A_LARGE_BODY: Duration = Duration::from_millis(600);
/// The probe timeout is at least this multiple of another node's latency. The probe may need a new connection (three
/// round trips) while the other node had one open.
const BESIDE_ANOTHER: u32 = 5;
/// A node that reports not ready is probed again after this interval, which is enough for an election.
const AFTER_NOT_READY: Duration = Duration::from_millis(125);
const MISSES: u32 = 2;

/// The reason for retrying a request on another node.
enum Elsewhere {
    Silent,
    NotReady,
}

impl Wire {
    /// Runs `exchange`, and aborts it with an unknown outcome if the request should fail over. With only one node,
    /// nothing is probed. If `large_body` is set, unreadiness alone causes no failover. `sent` returns the body bytes
    /// that the node has accepted.
    pub(super) async fn while_it_lives<T>(
        &self,
        url: &Url,
        large_body: bool,
        sent: impl Fn() -> u64,
        exchange: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        if !self.nodes.are_several() {
            return exchange.await;
        }
        tokio::select! {
            biased;
            result = exchange => result,
            why = self.better_elsewhere(url, large_body, sent) => {
                let (why, silent) = match why {
                    Elsewhere::Silent => ("does not respond", true),
                    Elsewhere::NotReady => ("is not ready, but another node is", false),
                };
                Err(Failure::Unknown { cause: format!("{} {why}", url.origin().ascii_serialization()), silent })
            }
        }
    }

    /// Completes when the node stops responding, or is not ready while another node is. Otherwise never completes.
    async fn better_elsewhere(&self, url: &Url, large_body: bool, sent: impl Fn() -> u64) -> Elsewhere {
        let (path, patience) =
            if large_body { ("/healthz", FOR_A_WORD_WITH_A_LARGE_BODY) } else { ("/readyz", FOR_A_WORD) };
        sleep(FIRST_DOUBT / 2).await;
        // The first bytes sent prove nothing, because the kernel of a frozen node buffers them too.
        let (mut silent, mut unready, mut taken) = (0, 0, sent());
        sleep(FIRST_DOUBT / 2).await;
        loop {
            let asked = Instant::now();
            let now = sent();
            if now > taken {
                (taken, silent, unready) = (now, 0, 0);
                sleep(FIRST_DOUBT / 2).await;
                continue;
            }
            let word = tokio::select! {
                biased;
                word = self.word_of(url, path) => word,
                () = self.another_answers(url, patience) => Word::Nothing,
            };
            (silent, unready) = match word {
                Word::Ready => (0, 0),
                Word::NotReady => (0, unready + 1),
                // Includes a refused connection, in which case an exchange with the same process fails by itself.
                Word::Nothing => (silent + 1, unready),
            };
            if silent >= MISSES && sent() == taken {
                return Elsewhere::Silent;
            }
            if unready >= MISSES && !large_body && self.finds_a_ready_one(url).await {
                return Elsewhere::NotReady;
            }
            sleep_until(asked + if unready > 0 { AFTER_NOT_READY } else { patience }).await;
        }
    }

    async fn word_of(&self, url: &Url, path: &str) -> Word {
        self.probes.ask(&self.http, url, path).await.0
    }

    /// Completes once another node has responded and the probe timeout derived from its latency has passed. If none
    /// responds, the network is at fault and this never completes.
    async fn another_answers(&self, url: &Url, at_least: Duration) {
        let begun = Instant::now();
        let asked = self.nodes.others(url).into_iter().map(|other| {
            Box::pin(async move {
                match self.probes.ask(&self.http, &other, "/healthz").await {
                    (Word::Nothing, _) => Err(()),
                    (Word::Ready | Word::NotReady, took) => Ok(took),
                }
            })
        });
        let asked: Vec<_> = asked.collect();
        let answered = if asked.is_empty() { None } else { select_ok(asked).await.ok() };
        let Some((took, _)) = answered else { return std::future::pending().await };
        sleep_until(begun + at_least.max(took * BESIDE_ANOTHER)).await;
    }

    /// Looks for another node that reports ready, and directs later calls to it.
    async fn finds_a_ready_one(&self, url: &Url) -> bool {
        let asked = self.nodes.others(url).into_iter().map(|other| {
            Box::pin(async move {
                match self.word_of(&other, "/readyz").await {
                    Word::Ready => Ok(other),
                    Word::NotReady | Word::Nothing => Err(()),
                }
            })
        });
        let asked: Vec<_> = asked.collect();
        if asked.is_empty() {
            return false;
        }
        match select_ok(asked).await {
            Ok((ready, _)) => {
                self.nodes.turn_to(&ready);
                true
            }
            Err(()) => false,
        }
    }
}
