//! Delays heartbeats to followers that the quorum does not need.
//!
//! Each read waits for a quorum to confirm the leader, and openraft sends heartbeats to all followers. With three
//! nodes, one response suffices; the second doubles the cost, which under a heavy read load is a fifth of all work.
//! Heartbeats to unneeded followers are therefore delayed briefly, which merges many rounds. If a needed follower is
//! late, another one is called immediately.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use ringmaster_domain::NodeId;

/// Heartbeats to followers outside the quorum are delayed by the heartbeat interval divided by this.
const HELD: u32 = 5;
/// A follower is late if it has not responded within the heartbeat interval divided by this.
const LATE: u32 = 10;

/// The followers that a leader sends heartbeats to. All are assumed to be voters; if one is a learner, a read may have
/// to wait for a delayed heartbeat.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    others: Mutex<BTreeMap<NodeId, Other>>,
    /// Notified when a follower becomes late or is removed.
    news: Notify,
}

#[derive(Debug)]
struct Other {
    /// Identifies the current client, because openraft creates a new client before it drops the old one.
    number: u64,
    was_on_time: bool,
}

/// A follower's entry in the schedule, which lasts as long as its heartbeat client.
#[derive(Debug)]
pub(super) struct Turn {
    turns: Arc<Turns>,
    id: NodeId,
    number: u64,
}

impl Turns {
    pub(super) fn join(self: &Arc<Self>, id: NodeId) -> Turn {
        let mut others = self.lock();
        let number = others.get(&id).map_or(0, |other| other.number + 1);
        others.insert(id, Other { number, was_on_time: false });
        Turn { turns: Arc::clone(self), id, number }
    }

    /// Whether the quorum needs this follower, because too few followers with lower ids were on time.
    fn needs(&self, id: NodeId) -> bool {
        let others = self.lock();
        let needed = others.len().div_ceil(2);
        others.range(..id).filter(|(_, other)| other.was_on_time).count() < needed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Other>> {
        self.others.lock()
    }
}

impl Turn {
    /// Runs the heartbeat `call`, after a delay if the quorum does not need this follower. `interval` is the heartbeat
    /// interval.
    pub(super) async fn take<T, E>(&self, every: Duration, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        // After the delay, the heartbeat is sent even if it is not needed.
        _ = timeout(every / HELD, self.wait()).await;
        let mut call = pin!(call);
        let answer = tokio::select! {
            biased;
            answer = &mut call => answer,
            () = sleep(every / LATE) => {
                self.note(false);
                return call.await;
            }
        };
        self.note(answer.is_ok());
        answer
    }

    async fn wait(&self) {
        loop {
            let mut news = pin!(self.turns.news.notified());
            // Register before checking, so that no change is missed.
            news.as_mut().enable();
            if self.turns.needs(self.id) {
                return;
            }
            news.await;
        }
    }

    fn note(&self, is_on_time: bool) {
        let mut others = self.turns.lock();
        if let Some(other) = others.get_mut(&self.id).filter(|other| other.number == self.number)
            && std::mem::replace(&mut other.was_on_time, is_on_time)
            && !is_on_time
        {
            drop(others);
            self.turns.news.notify_waiters();
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut others = self.turns.lock();
        if others.get(&self.id).is_some_and(|other| other.number == self.number) {
            others.remove(&self.id);
        }
        drop(others);
        self.turns.news.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(1);
    const EVERY: Duration = Duration::from_millis(100);

    async fn ask(turn: &Turn) -> Duration {
        let begun = Instant::now();
        let asked = turn.take(EVERY, async {
            let waited = begun.elapsed();
            sleep(ROUND_TRIP).await;
            Ok::<_, ()>(waited)
        });
        asked.await.expect("it answers")
    }

    #[tokio::test(start_paused = true)]
    async fn as_many_are_asked_at_once_as_make_a_majority() {
        for (others, at_once) in [(1, 1), (2, 1), (3, 2), (4, 2), (6, 3)] {
            let turns = Arc::new(Turns::default());
            let all: Vec<_> = (2..2 + others).map(|id| turns.join(NodeId(id))).collect();
            for turn in all.iter().rev() {
                assert_eq!(ask(turn).await, Duration::ZERO, "nobody is known to be on time");
            }
            let mut waits = Vec::new();
            for turn in &all {
                waits.push(ask(turn).await);
            }
            let (first, rest) = waits.split_at(at_once);
            assert!(first.iter().all(Duration::is_zero), "{waits:?}");
            assert!(rest.iter().all(|wait| *wait == EVERY / HELD), "{waits:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_late_is_not_waited_for_and_who_is_gone_counts_no_more() {
        let turns = Arc::new(Turns::default());
        let [first, second] = [2, 3].map(|id| turns.join(NodeId(id)));
        ask(&first).await;
        ask(&second).await;
        let hangs = first.take(EVERY, pending::<Result<(), ()>>());
        tokio::select! {
            _ = hangs => panic!("it never answers"),
            waited = ask(&second) => assert_eq!(waited, EVERY / LATE),
        }
        assert_eq!(ask(&second).await, Duration::ZERO);
        ask(&first).await;
        assert_eq!(ask(&second).await, EVERY / HELD, "the first one is back");
        first.take(EVERY, async { Err::<(), _>(()) }).await.expect_err("it refuses");
        assert_eq!(ask(&second).await, Duration::ZERO);

        ask(&first).await;
        let again = turns.join(NodeId(2));
        drop(first);
        ask(&again).await;
        assert_eq!(ask(&second).await, EVERY / HELD, "the old client's end takes nothing from the new one");
        drop(again);
        assert_eq!(ask(&second).await, Duration::ZERO);
    }
}
