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
const JOINED_WITHIN: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word {
    Ready,
    NotReady,
    Nothing,
}

struct Probe {
    begun: Instant,
    /// Weak, so that the probe is cancelled when its last caller leaves.
    answer: WeakShared<BoxFuture<'static, (Word, Duration)>>,
}

/// The probes in flight, by URL.
#[derive(Default)]
pub(super) struct Probes(Mutex<HashMap<Url, Probe>>);

impl Probes {
    /// Probes `path` on the node at `url`, or joins a probe in flight. Returns the result and the latency.
    pub(super) async fn ask(&self, http: &HttpClient, url: &Url, path: &str) -> (Word, Duration) {
        let mut at = url.clone();
        at.set_path(path);
        at.set_query(None);
        self.join(at, |at| word_of(http.get(at)).boxed()).await
    }

    fn join(
        &self,
        at: Url,
        ask: impl FnOnce(Url) -> BoxFuture<'static, Word>,
    ) -> Shared<BoxFuture<'static, (Word, Duration)>> {
        let mut probes = self.0.lock();
        probes.retain(|_, probe| probe.begun.elapsed() < JOINED_WITHIN);
        if let Some(answer) = probes.get(&at).and_then(|probe| probe.answer.upgrade()) {
            return answer;
        }
        let (begun, answer) = (Instant::now(), ask(at.clone()));
        let answer = answer.map(move |word| (word, begun.elapsed())).boxed().shared();
        if let Some(weak) = answer.downgrade() {
            probes.insert(at, Probe { begun, answer: weak });
        }
        answer
    }
}

async fn word_of(question: HttpRequest) -> Word {
    match question.send().await {
        Ok(answer) if answer.status().is_success() => Word::Ready,
        Ok(_) => Word::NotReady,
        Err(_) => Word::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_thousand_who_wonder_ask_once() {
        let (probes, asked) = (Probes::default(), AtomicU32::new(0));
        let at = Url::parse("http://127.0.0.1:7000/readyz").expect("a url");
        let ask = |takes: u64| {
            probes.join(at.clone(), |_| {
                asked.fetch_add(1, Ordering::Relaxed);
                async move {
                    tokio::time::sleep(Duration::from_millis(takes)).await;
                    Word::Ready
                }
                .boxed()
            })
        };
        let words = futures_util::future::join_all((0..1000).map(|_| ask(100))).await;
        let word = (Word::Ready, Duration::from_millis(100));
        assert_eq!((words, asked.load(Ordering::Relaxed)), (vec![word; 1000], 1));

        let stuck = ask(1_000_000);
        tokio::time::sleep(JOINED_WITHIN).await;
        assert_eq!(ask(100).await.0, Word::Ready, "who comes later does not wait for one that is stuck");
        drop(stuck);
        assert_eq!(asked.load(Ordering::Relaxed), 3);
    }
}
