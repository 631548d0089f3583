//! Health probes of directory nodes, shared between concurrent callers.
//!
//! When many calls wait for a slow node, one probe serves them all, so that an overloaded node is not flooded with
//! probes.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::time::Instant;
use url::Url;

use ringmaster_trust::{HttpClient, HttpRequest};

/// An older probe is not shared, because its connection may be dead.
const MAX_SHARED_PROBE_AGE: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NodeProbeResult {
    Ready,
    NotReady,
    NoResponse,
}

struct InFlightProbe {
    started: Instant,
    /// Weak, so that the probe is cancelled when its last caller leaves.
    response: WeakShared<BoxFuture<'static, (NodeProbeResult, Duration)>>,
}

/// The probes in flight, by URL.
#[derive(Default)]
pub(super) struct SharedNodeProbes(Mutex<HashMap<Url, InFlightProbe>>);

impl SharedNodeProbes {
    /// Probes `path` on the node at `url`, or joins a probe in flight. Returns the result and the latency.
    pub(super) async fn probe(&self, http: &HttpClient, url: &Url, path: &str) -> (NodeProbeResult, Duration) {
        let mut probe_url = url.clone();
        probe_url.set_path(path);
        probe_url.set_query(None);
        self.join(probe_url, |probe_url| send_probe(http.get(probe_url)).boxed()).await
    }

    fn join(
        &self,
        probe_url: Url,
        send: impl FnOnce(Url) -> BoxFuture<'static, NodeProbeResult>,
    ) -> Shared<BoxFuture<'static, (NodeProbeResult, Duration)>> {
        let mut probes = self.0.lock();
        probes.retain(|_, probe| probe.started.elapsed() < MAX_SHARED_PROBE_AGE);
        if let Some(response) = probes.get(&probe_url).and_then(|probe| probe.response.upgrade()) {
            return response;
        }
        let (started, response) = (Instant::now(), send(probe_url.clone()));
        let response = response.map(move |status| (status, started.elapsed())).boxed().shared();
        if let Some(weak) = response.downgrade() {
            probes.insert(probe_url, InFlightProbe { started, response: weak });
        }
        response
    }
}

async fn send_probe(request: HttpRequest) -> NodeProbeResult {
    match request.send().await {
        Ok(response) if response.status().is_success() => NodeProbeResult::Ready,
        Ok(_) => NodeProbeResult::NotReady,
        Err(_) => NodeProbeResult::NoResponse,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn concurrent_callers_share_one_probe() {
        let (probes, sent) = (SharedNodeProbes::default(), AtomicU32::new(0));
        let probe_url = Url::parse("http://127.0.0.1:7000/readyz").expect("a url");
        let send = |takes: u64| {
            probes.join(probe_url.clone(), |_| {
                sent.fetch_add(1, Ordering::Relaxed);
                async move {
                    tokio::time::sleep(Duration::from_millis(takes)).await;
                    NodeProbeResult::Ready
                }
                .boxed()
            })
        };
        let words = futures_util::future::join_all((0..1000).map(|_| send(100))).await;
        let status = (NodeProbeResult::Ready, Duration::from_millis(100));
        assert_eq!((words, sent.load(Ordering::Relaxed)), (vec![status; 1000], 1));

        let stuck = send(1_000_000);
        tokio::time::sleep(MAX_SHARED_PROBE_AGE).await;
        assert_eq!(send(100).await.0, NodeProbeResult::Ready, "who comes later does not wait for one that is stuck");
        drop(stuck);
        assert_eq!(sent.load(Ordering::Relaxed), 3);
    }
}
