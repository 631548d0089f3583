//! Delays and batches entries and commit indexes for followers that no client is waiting for.
//!
//! A call, a sync and a write to the state cost a follower nearly the same for one entry as for ten. So under load:
//!
//! - A follower that responded after the commit was not needed for the quorum. Its next append is sent [`ENTRIES_LAG`]
//!   after the last one, with all entries since. Followers in the last quorum are never delayed. If one of them fails,
//!   one commit is late by at most that time.
//! - A follower receives a new commit index once per [`COMMIT_LAG`], and applies those entries together.
//!
//! Neither delay applies to a follower that serves reads, because its readers wait for it to apply the log, or to a
//! follower that lags by more than one append.
//!
//! Safety is not affected, because Raft tolerates late messages and old commit indexes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::Fuse;
use futures_util::{Stream, StreamExt, stream};
use openraft::raft::AppendEntriesRequest;
use tokio::time::{Instant, sleep, timeout_at};

use super::super::published::WatchedValue;
use super::super::types::{LogId, TypeConfig};
use ringmaster_domain::NodeId;

/// How long entries are delayed for a follower outside the quorum.
const ENTRIES_LAG: Duration = Duration::from_millis(20);
/// How long a new commit index is delayed. With 10 ms for both delays, 16 writers were 8 % slower.
const COMMIT_LAG: Duration = Duration::from_millis(40);
/// The leader counts as under load if entries keep arriving more often than once per this interval (an estimate). A
/// leaky bucket measures this, and tolerates a burst of `BURST` entries. Without load, delays gain nothing.
const LOAD_INTERVAL: Duration = Duration::from_millis(10);
const BURST: u32 = 32;
/// An append that carries only a commit index waits this long, so that new entries can go with it. If it were sent at
/// once, they would have to wait for its response.
const PIGGYBACK_DELAY: Duration = Duration::from_millis(1);
/// A follower counts as serving reads for between half and all of this time after a read. An estimate.
const READER_WINDOW: Duration = Duration::from_secs(1);

type AppendRequest = AppendEntriesRequest<TypeConfig>;

/// The pacing state shared by the appends to all followers.
pub(crate) struct ReplicationPacer {
    committed: Box<dyn Fn() -> Option<LogId> + Send + Sync>,
    /// The followers that have recently requested a read index, and when.
    reading: WatchedValue<BTreeMap<NodeId, Instant>>,
}

impl ReplicationPacer {
    /// `committed` says how far the log is committed now.
    pub(crate) fn new(committed: impl Fn() -> Option<LogId> + Send + Sync + 'static) -> Self {
        Self { committed: Box::new(committed), reading: WatchedValue::default() }
    }

    /// Records a read at this follower, which releases its delayed appends.
    pub(crate) fn record_read(&self, follower: NodeId) {
        let known = self.reading.get();
        if known.get(&follower).is_none_or(|at| at.elapsed() > READER_WINDOW / 2) {
            let others = known.iter().map(|(id, at)| (*id, *at)).filter(|(_, at)| at.elapsed() < READER_WINDOW);
            self.reading.publish(others.chain([(follower, Instant::now())]).collect());
        }
    }

    fn serves_reads(&self, follower: NodeId) -> bool {
        self.reading.get().get(&follower).is_some_and(|at| at.elapsed() < READER_WINDOW)
    }

    /// Returns at `due`, or as soon as the follower serves reads.
    async fn delay(&self, follower: NodeId, due: Instant) {
        if Instant::now() < due {
            _ = timeout_at(due, self.reading.wait_for(|_| self.serves_reads(follower).then_some(()))).await;
        }
    }

    /// Paces openraft's requests for a follower. The stream must not be polled after a request that was not fully
    /// accepted.
    pub(super) fn pace(
        self: Arc<Self>,
        follower: NodeId,
        requests: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
    ) -> impl Stream<Item = AppendRequest> + Send + Unpin + 'static {
        let (requests, now) = (requests.fuse(), Instant::now());
        let paced = PacedAppends {
            pacer: self,
            follower,
            requests,
            last_sent: None,
            next_entries: None,
            reported_commit: (None, now),
            drained: now,
        };
        Box::pin(stream::unfold(paced, |mut paced| async move { Some((paced.next().await?, paced)) }))
    }
}

struct PacedAppends<S> {
    pacer: Arc<ReplicationPacer>,
    follower: NodeId,
    requests: Fuse<S>,
    /// The last entry that was sent. `None` before the first call.
    last_sent: Option<Option<LogId>>,
    /// The latest time for the next append, if the last one carried entries.
    next_entries: Option<Instant>,
    /// The commit index last sent to the follower, and when the next one is due.
    reported_commit: (Option<LogId>, Instant),
    /// When the leaky bucket will be empty; see [`LOAD_INTERVAL`].
    drained: Instant,
}

impl<S: Stream<Item = AppendRequest> + Unpin> PacedAppends<S> {
    async fn next(&mut self) -> Option<AppendRequest> {
        let (pacer, follower, (reported_commit, due)) = (&*self.pacer, self.follower, self.reported_commit);
        // Raft has not counted this follower's last response yet. If the entries are already committed, the quorum did
        // not need this follower, so its next append can wait.
        if let Some(due) = self.next_entries
            && Some((pacer.committed)()) >= self.last_sent
        {
            pacer.delay(follower, due).await;
        }
        let mut request = self.requests.next().await?;
        while request.entries.is_empty() && self.last_sent == Some(request.prev_log_id) {
            let is_due = async {
                sleep(PIGGYBACK_DELAY).await;
                pacer.delay(follower, due).await;
            };
            tokio::select! {
                biased;
                next = self.requests.next() => match next {
                    Some(next) => request = next,
                    None => break,
                },
                () = is_due => break,
            }
        }
        let (last, now) = (request.entries.last().map(|entry| entry.log_id), Instant::now());
        let added = LOAD_INTERVAL * request.entries.len() as u32;
        self.drained = (self.drained.max(now) + added).min(now + LOAD_INTERVAL * BURST * 2);
        let lag = |under_load| if self.drained > now + LOAD_INTERVAL * BURST { under_load } else { Duration::ZERO };
        let catches_up = request.leader_commit > last;
        // If the request has uncommitted entries, the commit index can wait: another request follows when they commit.
        if request.leader_commit < last && now < due && !pacer.serves_reads(follower) {
            request.leader_commit = reported_commit;
        } else if request.leader_commit > reported_commit {
            self.reported_commit = (request.leader_commit, now + lag(COMMIT_LAG));
        }
        self.last_sent = Some(last.or(request.prev_log_id));
        self.next_entries = last.filter(|_| !catches_up).map(|_| now + lag(ENTRIES_LAG));
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use futures_util::FutureExt;
    use futures_util::stream::BoxStream;
    use openraft::EntryPayload;
    use tokio::sync::mpsc;

    use super::super::super::types::{LeaderId, RaftEntry, Vote};
    use super::*;

    const FOLLOWER: NodeId = NodeId(3);
    const NO_DELAY: Duration = Duration::ZERO;

    fn at(index: u64) -> LogId {
        LogId::new(LeaderId { term: 3, node_id: 2 }, index)
    }

    struct PacedTestLeader {
        pacer: Arc<ReplicationPacer>,
        committed: Arc<AtomicU64>,
        requests: mpsc::UnboundedSender<AppendRequest>,
        sent: BoxStream<'static, AppendRequest>,
    }

    impl PacedTestLeader {
        /// Creates a leader that has just sent `entries` entries up to index 106, with commit index 105.
        async fn after(entries: u64) -> Self {
            let committed = Arc::new(AtomicU64::new(105));
            let seen = Arc::clone(&committed);
            let pacer = Arc::new(ReplicationPacer::new(move || Some(at(seen.load(Ordering::Relaxed)))));
            let (requests, mut receiver) = mpsc::unbounded_channel();
            let sent = Arc::clone(&pacer).pace(FOLLOWER, stream::poll_fn(move |cx| receiver.poll_recv(cx))).boxed();
            let mut this = Self { pacer, committed, requests, sent };
            let last_sent = 106 - entries;
            assert_eq!(
                this.submit(last_sent, 0, 3).next_sent().await,
                (0, 3, NO_DELAY),
                "the first one finds out what is there"
            );
            assert_eq!(this.submit(last_sent, entries, 105).next_sent().await, (entries as usize, 105, NO_DELAY));
            this
        }

        fn submit(&mut self, prev: u64, entries: u64, committed: u64) -> &mut Self {
            let entry = |index| RaftEntry { log_id: at(index), payload: EntryPayload::Blank };
            let request = AppendEntriesRequest {
                vote: Vote::new_committed(3, 2),
                prev_log_id: Some(at(prev)),
                entries: (prev + 1..=prev + entries).map(entry).collect(),
                leader_commit: Some(at(committed)),
            };
            self.requests.send(request).expect("it is taken");
            self
        }

        /// Returns the next request's number of entries, commit index and delay.
        async fn next_sent(&mut self) -> (usize, u64, Duration) {
            let begun = Instant::now();
            let request = self.sent.next().await.expect("there is one");
            (request.entries.len(), request.leader_commit.map_or(0, |id| id.index), begun.elapsed())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reports_commits_promptly_without_load() {
        let mut leader = PacedTestLeader::after(5).await;
        leader.committed.store(999, Ordering::Relaxed);
        assert_eq!(leader.submit(106, 0, 106).submit(106, 1, 106).next_sent().await, (1, 106, NO_DELAY));
        assert_eq!(leader.submit(107, 0, 107).next_sent().await, (0, 107, PIGGYBACK_DELAY));
    }

    #[tokio::test(start_paused = true)]
    async fn delays_only_commits_for_a_quorum_follower() {
        let mut leader = PacedTestLeader::after(100).await;
        assert_eq!(leader.submit(106, 0, 106).submit(106, 1, 106).next_sent().await, (1, 105, NO_DELAY));
        sleep(COMMIT_LAG).await;
        assert_eq!(leader.submit(107, 1, 107).next_sent().await, (1, 107, NO_DELAY));
        assert_eq!(leader.submit(108, 0, 108).next_sent().await, (0, 108, COMMIT_LAG), "before a pause");
        assert_eq!(leader.submit(108, 1, 109).next_sent().await, (1, 109, NO_DELAY), "nothing follows this one");
        leader.submit(109, 0, 109).requests = mpsc::unbounded_channel().0;
        assert_eq!(leader.next_sent().await, (0, 109, NO_DELAY), "the last of its stream");
        assert!(leader.sent.next().await.is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn delays_entries_until_the_quorum_needs_the_follower() {
        let mut leader = PacedTestLeader::after(100).await;
        leader.committed.store(106, Ordering::Relaxed);
        assert_eq!(leader.submit(106, 1, 106).next_sent().await, (1, 105, ENTRIES_LAG));
        assert_eq!(
            leader.submit(107, 1, 106).next_sent().await,
            (1, 105, NO_DELAY),
            "107 was not committed without it"
        );
    }

    #[tokio::test(start_paused = true)]
    async fn does_not_delay_a_lagging_follower() {
        let mut leader = PacedTestLeader::after(100).await;
        leader.committed.store(999, Ordering::Relaxed);
        leader.submit(106, 300, 999).next_sent().await;
        assert_eq!(leader.submit(406, 300, 999).next_sent().await, (300, 999, NO_DELAY));
    }

    #[tokio::test(start_paused = true)]
    async fn does_not_delay_a_follower_that_serves_reads() {
        let mut leader = PacedTestLeader::after(100).await;
        leader.committed.store(999, Ordering::Relaxed);
        leader.pacer.record_read(NodeId(4));
        assert_eq!(leader.submit(106, 1, 106).next_sent().now_or_never(), None);
        leader.pacer.record_read(FOLLOWER);
        assert_eq!(leader.next_sent().await, (1, 106, NO_DELAY));
        assert_eq!(leader.submit(107, 0, 107).next_sent().await, (0, 107, PIGGYBACK_DELAY));
        sleep(READER_WINDOW).await;
        leader.submit(107, 100, 207).next_sent().await;
        assert_eq!(leader.submit(207, 1, 208).next_sent().await, (1, 208, ENTRIES_LAG));
    }
}
