//! The way into the log: what waits to be taken into an entry, and the leadership under which this node stamps it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::super::published::Published;
use super::super::types::LeaderId;
use ringmaster_domain::{Admitted, ClusterTime};

/// Proposals that wait to be taken. Their callers wait with them, so this is also a limit on callers.
const MAX_WAITING: usize = 4096;

/// A leadership that has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub leader: LeaderId,
    /// The cluster's time at the monotonic time `since`.
    pub base: ClusterTime,
    pub since: Duration,
}

impl Leadership {
    /// The cluster's time at the monotonic time `now`.
    pub(crate) fn time(&self, now: Duration) -> ClusterTime {
        let elapsed = now.saturating_sub(self.since);
        self.base.plus_ms(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX))
    }
}

/// What came of one attempt to have a proposal in the log, and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProposeOutcome {
    /// The state machine's encoded answer.
    Answer(Bytes),
    /// It is not in the log.
    NotLeader(String),
    /// It may be in the log.
    Unknown(String),
    /// It is not in the log and never will be.
    Refused(String),
    /// It is not in the log, and is not taken while the disks are nearly full.
    Full(String),
}

/// What becomes of a proposal that was taken into an entry. Without an answer it is unknown.
pub(crate) type Answered = oneshot::Receiver<ProposeOutcome>;

/// A proposal on its way into the log.
pub(crate) struct Submission {
    pub proposal: Bytes,
    pub admitted: Admitted,
    /// Used when it is taken into an entry, and not before: where this is dropped, it is not in the log. Whoever closes the
    /// other end has it left out.
    pub taken: Option<oneshot::Sender<Answered>>,
}

/// The queue to the task that stamps and submits, and that task's leadership.
pub(crate) struct Submissions {
    queue: mpsc::Sender<Submission>,
    leadership: Published<Option<Leadership>>,
}

impl Submissions {
    /// With the other end of the queue.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Submission>) {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        (Self { queue, leadership: Published::new(None) }, waiting)
    }

    /// The leadership of this node, where one has begun.
    pub(crate) fn leadership(&self) -> Arc<Option<Leadership>> {
        self.leadership.get()
    }

    /// Whether this node leads and its leadership has begun.
    pub(crate) fn leads(&self) -> bool {
        self.leadership.get().is_some()
    }

    /// Whoever waits for a change of it.
    pub(crate) const fn published(&self) -> &Published<Option<Leadership>> {
        &self.leadership
    }

    /// How many proposals wait for an entry.
    pub(crate) fn waiting(&self) -> u64 {
        (self.queue.max_capacity() - self.queue.capacity()) as u64
    }

    /// Puts a proposal in the queue, and tells when it is taken.
    pub(crate) async fn submit(&self, proposal: Bytes, admitted: Admitted) -> oneshot::Receiver<Answered> {
        let (taken, is_taken) = oneshot::channel();
        // Where this node is stopping, it is dropped, which says the same.
        drop(self.queue.send(Submission { proposal, admitted, taken: Some(taken) }).await);
        is_taken
    }
}
