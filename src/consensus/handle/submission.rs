//! The queue of proposals for the log, and this node's current leadership. A leadership begins once the node has been
//! elected and has applied the first entry of its term. It provides the cluster time with which the node timestamps its
//! entries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::super::published::WatchedValue;
use super::super::types::LeaderId;
use ringmaster_domain::{AdmittedProposal, ClusterTime};

/// Maximum number of queued proposals. Each has a waiting caller, so this also limits callers.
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

/// The outcome of one attempt to commit and apply a proposal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ProposeOutcome {
    /// The state machine's encoded response.
    Applied(Bytes),
    /// The proposal is not in the log.
    NotLeader(String),
    /// The proposal may be in the log.
    Unknown(String),
    /// The proposal is not in the log, and a retry would be refused too.
    Refused(String),
    /// The proposal is not in the log, and is refused while the disks are nearly full.
    Full(String),
}

/// Receives the outcome of a proposal that is in an entry. If the sender is dropped, the outcome is unknown.
pub(crate) type OutcomeReceiver = oneshot::Receiver<ProposeOutcome>;

/// A proposal on its way into the log.
pub(crate) struct QueuedProposal {
    pub proposal: Bytes,
    pub admitted: AdmittedProposal,
    /// Signalled when the proposal is added to an entry. If this is dropped instead, the proposal is not in the log.
    /// Closing the receiver withdraws the proposal.
    pub taken: Option<oneshot::Sender<OutcomeReceiver>>,
}

/// The queue to the task that timestamps proposals and submits them to Raft, and the leadership under which it does so.
pub(crate) struct ProposalQueue {
    queue: mpsc::Sender<QueuedProposal>,
    leadership: WatchedValue<Option<Leadership>>,
}

impl ProposalQueue {
    /// Also returns the receiving end of the queue.
    pub(crate) fn new() -> (Self, mpsc::Receiver<QueuedProposal>) {
        let (queue, waiting) = mpsc::channel(MAX_WAITING);
        (Self { queue, leadership: WatchedValue::new(None) }, waiting)
    }

    /// The leadership of this node, where one has begun.
    pub(crate) fn leadership(&self) -> Arc<Option<Leadership>> {
        self.leadership.get()
    }

    /// Whether this node leads and its leadership has begun.
    pub(crate) fn leads(&self) -> bool {
        self.leadership.get().is_some()
    }

    /// The published leadership, for waiting on changes.
    pub(crate) const fn published(&self) -> &WatchedValue<Option<Leadership>> {
        &self.leadership
    }

    /// How many proposals wait for an entry.
    pub(crate) fn waiting(&self) -> u64 {
        (self.queue.max_capacity() - self.queue.capacity()) as u64
    }

    /// Queues a proposal. The returned receiver completes when it is added to an entry.
    pub(crate) async fn submit(
        &self,
        proposal: Bytes,
        admitted: AdmittedProposal,
    ) -> oneshot::Receiver<OutcomeReceiver> {
        let (taken, is_taken) = oneshot::channel();
        // If this node is stopping, the proposal is dropped, which tells the caller that it is not in the log.
        drop(self.queue.send(QueuedProposal { proposal, admitted, taken: Some(taken) }).await);
        is_taken
    }
}
