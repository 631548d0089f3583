//! In what order the others are asked whether this node still leads.
//!
//! Each read waits until a majority has said so, and openraft asks all others at once. With three nodes the word of one is enough;
//! the other one's costs as much again, on three machines, and where many read that is a fifth of all work. So those without whom
//! there is a majority are held back for a moment, in which many rounds become one. Who answers late is no longer counted on, and
//! the others are asked at once.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use ringmaster_domain::NodeId;

/// By this part of the time between two heartbeats one goes later to those who are not needed.
const HELD: u32 = 5;
/// Who has not answered after this part of it is late.
const LATE: u32 = 10;

/// The others whom a leader sends heartbeats, by node. A leader has a connection to each of them, and so takes each for a voter;
/// where one is not, a read may have to wait for those who are held back.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    others: Mutex<BTreeMap<NodeId, Other>>,
    /// Somebody was late.
    news: Notify,
}

#[derive(Debug)]
struct Other {
    /// Of its client: openraft makes new ones before it drops the old ones.
    number: u64,
    was_on_time: bool,
}

/// The place of one of them, for as long as there is a client to it.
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

    /// Whether there is no majority without it, as far as the others are on time.
    fn needs(&self, id: NodeId) -> bool {
        let others = self.lock();
        let needed = others.len().div_ceil(2);
        others.range(..id).filter(|(_, other)| other.was_on_time).count() < needed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Other>> {
        // Each change is one step.
        self.others.lock()
    }
}

impl Turn {
    /// Makes the call once it is this one's turn. There is one `every` so often, at the least.
    pub(super) async fn take<T, E>(&self, every: Duration, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        // Who is held back for long enough is asked all the same.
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
            // Registered before the look, so that no change falls between the two.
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
