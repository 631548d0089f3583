//! Questions to nodes how they are, one at a time for each.
//!
//! Where many calls wait for a node that is late, each of them wonders. One question answers them all: a node that is late
//! because it has much to do is not asked a thousand times why.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared, WeakShared};
use parking_lot::Mutex;
use tokio::time::Instant;
use url::Url;

use ringmaster_trust::{HttpClient, HttpRequest};

/// Nobody joins a question that was put so long ago: its connection may be what does not answer.
const JOINED_WITHIN: Duration = Duration::from_millis(200);

/// What a node says when it is asked how it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Word {
    Ready,
    NotReady,
    Nothing,
}

struct Probe {
    begun: Instant,
    /// Ends when nobody waits for it any more.
    answer: WeakShared<BoxFuture<'static, (Word, Duration)>>,
}

/// The questions that are under way.
#[derive(Default)]
pub(super) struct Probes(Mutex<HashMap<Url, Probe>>);

impl Probes {
    /// Asks `path` of the node that `url` is at, or waits for what it says to somebody else; and how long that took it.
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
