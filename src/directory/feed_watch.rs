//! Wakes the long polls and webhook deliveries that wait for a change feed to grow, and bounds the long polls. A change
//! feed is the numbered list of events in one user's file tree.
//!
//! One task reads the ends of the watched feeds from the local state, so the cost depends neither on the number of
//! waiters nor on the rate of writes. It sleeps while nobody waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::error::{ApiError, ApiResult};
use ringmaster_consensus::ConsensusHandle;
use ringmaster_domain::{AccessKey, Fault, UserId, query};
use ringmaster_protocol::problem::Code;
use ringmaster_telemetry::{Gauge, Metrics};

/// The interval between reads while users write.
const TICK: Duration = Duration::from_millis(20);
/// The interval between reads while no user writes. Feeds can still grow then, through the cluster's own changes or an
/// installed snapshot.
const IDLE_TICK: Duration = Duration::from_millis(250);
/// Limits on long polls at one node. The limit per access key is below that per user, so that one key, such as that of
/// a public link, cannot use up its user's allowance.
const MAX_POLLS: usize = 4096;
const MAX_POLLS_PER_USER: usize = 256;
const MAX_POLLS_PER_KEY: usize = 128;

type Poller = (UserId, Option<AccessKey>);

pub(crate) struct FeedWatch {
    /// The number of the next event in each watched tree.
    ends: Mutex<BTreeMap<UserId, watch::Sender<u64>>>,
    added: Notify,
    polls: Mutex<BTreeMap<Poller, usize>>,
    /// The sum of `polls`, changed under its lock.
    total: Gauge,
    pub(crate) stopping: CancellationToken,
}

/// One long poll in flight.
pub(crate) struct PollSlot<'a>(&'a FeedWatch, Poller);

impl Drop for PollSlot<'_> {
    fn drop(&mut self) {
        let mut polls = self.0.polls.lock();
        if let Some(count) = polls.remove(&self.1).filter(|count| *count > 1) {
            polls.insert(self.1, count - 1);
        }
        self.0.total.dec();
    }
}

impl FeedWatch {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        let total = metrics.gauge("ringmaster_change_polls", "Requests that are waiting for changes");
        let (ends, added, polls, stopping) = Default::default();
        Self { ends, added, polls, total, stopping }
    }

    pub(crate) fn begin_poll(&self, user: UserId, key: Option<AccessKey>) -> ApiResult<PollSlot<'_>> {
        let mut polls = self.polls.lock();
        if self.total.get() >= MAX_POLLS as i64 {
            let detail = "too many requests are waiting for changes at this node: use another node, or omit `wait`";
            return Err(ApiError::new(Code::Overloaded, detail));
        }
        let user_polls = polls.range((user, None)..).take_while(|((of, _), _)| *of == user).map(|(_, count)| count);
        let key_polls = key.and_then(|_| polls.get(&(user, key))).copied().unwrap_or(0);
        if user_polls.sum::<usize>() >= MAX_POLLS_PER_USER || key_polls >= MAX_POLLS_PER_KEY {
            let detail = format!(
                "at most {MAX_POLLS_PER_USER} requests per user and {MAX_POLLS_PER_KEY} per access key can wait for \
                 changes at one node: use another node, or omit `wait`"
            );
            return Err(ApiError::new(Code::TooManyRequests, detail));
        }
        *polls.entry((user, key)).or_default() += 1;
        self.total.inc();
        Ok(PollSlot(self, (user, key)))
    }

    /// Waits until this node has applied the event `number` of a tree, or until the deadline.
    pub(crate) async fn wait_for(&self, tree: UserId, number: u64, deadline: Instant) {
        let add = || {
            self.added.notify_one();
            watch::Sender::new(0)
        };
        let mut end = self.ends.lock().entry(tree).or_insert_with(add).subscribe();
        let _ = tokio::time::timeout_at(deadline, end.wait_for(|end| *end > number)).await;
    }

    /// Runs until it is aborted.
    pub(crate) async fn run(self: Arc<Self>, handle: ConsensusHandle) {
        let (mut seen, mut read_at) = ((0, Vec::new()), Instant::now());
        loop {
            tokio::time::sleep(TICK).await;
            let trees = self.watched_trees();
            let state = (handle.user_proposals(), trees.clone());
            if std::mem::replace(&mut seen, state) == seen && !trees.is_empty() && read_at.elapsed() < IDLE_TICK {
                continue;
            }
            if trees.is_empty() {
                self.added.notified().await;
                continue;
            }
            read_at = Instant::now();
            let read = handle.read_local(move |store| {
                let end = |tree| Ok((tree, query::feed(store, tree)?.map_or(0, |feed| feed.next)));
                trees.into_iter().map(end).collect::<Result<Vec<_>, Fault>>()
            });
            // A storage fault is ignored here, because the waiters encounter it in their own next read and report it.
            for (tree, end) in read.await.unwrap_or_default() {
                if let Some(sender) = self.ends.lock().get(&tree) {
                    sender.send_if_modified(|known| std::mem::replace(known, end) != end);
                }
            }
        }
    }

    fn watched_trees(&self) -> Vec<UserId> {
        let mut ends = self.ends.lock();
        ends.retain(|_, sender| sender.receiver_count() > 0);
        ends.keys().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn polls_are_bounded_per_key_user_and_node() {
        let feeds = FeedWatch::new(&Metrics::new());
        let fill = |user, key| std::iter::from_fn(|| feeds.begin_poll(UserId(user), key).ok()).collect::<Vec<_>>();
        let (by_key, by_login) = (fill(1, Some(AccessKey(1))), fill(1, None));
        assert_eq!((by_key.len(), by_login.len()), (MAX_POLLS_PER_KEY, MAX_POLLS_PER_USER - MAX_POLLS_PER_KEY));
        let others: Vec<_> = (2..100).flat_map(|user| fill(user, None)).collect();
        assert_eq!(others.len(), MAX_POLLS - MAX_POLLS_PER_USER);
        drop((by_key, by_login, others));
        assert_eq!((feeds.polls.lock().len(), feeds.total.get()), (0, 0));
    }
}
