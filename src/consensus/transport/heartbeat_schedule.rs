//! Delays heartbeats to followers that the quorum does not need.
//!
//! Each read waits for a quorum to confirm the leader, and openraft sends heartbeats to all followers for that. With
//! three nodes, one response suffices; the second heartbeat doubles the cost, which under a heavy read load is a fifth
//! of all work. Heartbeats to unneeded followers are therefore delayed briefly, so that such a follower gets one
//! heartbeat for many confirmations. If a needed follower is late, another one is called immediately.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use ringmaster_domain::NodeId;

/// Heartbeats to followers outside the quorum are delayed by the heartbeat interval divided by this.
const DELAY_DIVISOR: u32 = 5;
/// A follower is late if it has not responded within the heartbeat interval divided by this.
const LATE_DIVISOR: u32 = 10;

/// The followers that a leader sends heartbeats to. All are assumed to be voters; if one is a learner, a read may have
/// to wait for a delayed heartbeat.
#[derive(Debug, Default)]
pub(crate) struct HeartbeatSchedule {
    followers: Mutex<BTreeMap<NodeId, ScheduledFollower>>,
    /// Notified when a follower becomes late or is removed.
    changed: Notify,
}

#[derive(Debug)]
struct ScheduledFollower {
    /// Identifies the current client, because openraft creates a new client before it drops the old one.
    client_id: u64,
    was_on_time: bool,
}

/// A follower's entry in the schedule, which lasts as long as its heartbeat client.
#[derive(Debug)]
pub(super) struct HeartbeatSlot {
    schedule: Arc<HeartbeatSchedule>,
    id: NodeId,
    client_id: u64,
}

impl HeartbeatSchedule {
    pub(super) fn join(self: &Arc<Self>, id: NodeId) -> HeartbeatSlot {
        let mut followers = self.lock();
        let client_id = followers.get(&id).map_or(0, |follower| follower.client_id + 1);
        followers.insert(id, ScheduledFollower { client_id, was_on_time: false });
        HeartbeatSlot { schedule: Arc::clone(self), id, client_id }
    }

    /// Whether the quorum needs this follower, because too few followers with lower ids were on time.
    fn needs(&self, id: NodeId) -> bool {
        let followers = self.lock();
        let needed = followers.len().div_ceil(2);
        followers.range(..id).filter(|(_, follower)| follower.was_on_time).count() < needed
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, ScheduledFollower>> {
        self.followers.lock()
    }
}

impl HeartbeatSlot {
    /// Runs the heartbeat `call`, after a delay if the quorum does not need this follower. `interval` is the heartbeat
    /// interval.
    pub(super) async fn send<T, E>(
        &self,
        interval: Duration,
        call: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        // After the delay, the heartbeat is sent even if it is not needed.
        _ = timeout(interval / DELAY_DIVISOR, self.wait()).await;
        let mut call = pin!(call);
        let response = tokio::select! {
            biased;
            response = &mut call => response,
            () = sleep(interval / LATE_DIVISOR) => {
                self.record(false);
                return call.await;
            }
        };
        self.record(response.is_ok());
        response
    }

    async fn wait(&self) {
        loop {
            let mut changed = pin!(self.schedule.changed.notified());
            // Register before checking, so that no change is missed.
            changed.as_mut().enable();
            if self.schedule.needs(self.id) {
                return;
            }
            changed.await;
        }
    }

    fn record(&self, is_on_time: bool) {
        let mut followers = self.schedule.lock();
        if let Some(follower) = followers.get_mut(&self.id).filter(|follower| follower.client_id == self.client_id)
            && std::mem::replace(&mut follower.was_on_time, is_on_time)
            && !is_on_time
        {
            drop(followers);
            self.schedule.changed.notify_waiters();
        }
    }
}

impl Drop for HeartbeatSlot {
    fn drop(&mut self) {
        let mut followers = self.schedule.lock();
        if followers.get(&self.id).is_some_and(|follower| follower.client_id == self.client_id) {
            followers.remove(&self.id);
        }
        drop(followers);
        self.schedule.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use tokio::time::Instant;

    use super::*;

    const ROUND_TRIP: Duration = Duration::from_millis(1);
    const INTERVAL: Duration = Duration::from_millis(100);

    async fn heartbeat_delay(slot: &HeartbeatSlot) -> Duration {
        let begun = Instant::now();
        let sent = slot.send(INTERVAL, async {
            let waited = begun.elapsed();
            sleep(ROUND_TRIP).await;
            Ok::<_, ()>(waited)
        });
        sent.await.expect("it answers")
    }

    #[tokio::test(start_paused = true)]
    async fn sends_immediately_only_to_a_quorum() {
        for (followers, immediate) in [(1, 1), (2, 1), (3, 2), (4, 2), (6, 3)] {
            let schedule = Arc::new(HeartbeatSchedule::default());
            let all: Vec<_> = (2..2 + followers).map(|id| schedule.join(NodeId(id))).collect();
            for slot in all.iter().rev() {
                assert_eq!(heartbeat_delay(slot).await, Duration::ZERO, "nobody is known to be on time");
            }
            let mut waits = Vec::new();
            for slot in &all {
                waits.push(heartbeat_delay(slot).await);
            }
            let (first, rest) = waits.split_at(immediate);
            assert!(first.iter().all(Duration::is_zero), "{waits:?}");
            assert!(rest.iter().all(|wait| *wait == INTERVAL / DELAY_DIVISOR), "{waits:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn replaces_late_and_removed_followers() {
        let schedule = Arc::new(HeartbeatSchedule::default());
        let [first, second] = [2, 3].map(|id| schedule.join(NodeId(id)));
        heartbeat_delay(&first).await;
        heartbeat_delay(&second).await;
        let hangs = first.send(INTERVAL, pending::<Result<(), ()>>());
        tokio::select! {
            _ = hangs => panic!("it never answers"),
            waited = heartbeat_delay(&second) => assert_eq!(waited, INTERVAL / LATE_DIVISOR),
        }
        assert_eq!(heartbeat_delay(&second).await, Duration::ZERO);
        heartbeat_delay(&first).await;
        assert_eq!(heartbeat_delay(&second).await, INTERVAL / DELAY_DIVISOR, "the first one is back");
        first.send(INTERVAL, async { Err::<(), _>(()) }).await.expect_err("it refuses");
        assert_eq!(heartbeat_delay(&second).await, Duration::ZERO);

        heartbeat_delay(&first).await;
        let again = schedule.join(NodeId(2));
        drop(first);
        heartbeat_delay(&again).await;
        assert_eq!(
            heartbeat_delay(&second).await,
            INTERVAL / DELAY_DIVISOR,
            "the old client's end takes nothing from the new one"
        );
        drop(again);
        assert_eq!(heartbeat_delay(&second).await, Duration::ZERO);
    }
}
