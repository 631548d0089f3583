//! Batches repair results into few log entries: results that arrive during one commit form the next.
//!
//! While repair is throttled in favour of user traffic, commits are spaced out, because each costs every directory node
//! a sync. The repair of an extent with at most one valid copy is committed without this delay.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout_at};

use super::limits::{RepairLimiter, RepairPriority};
use crate::node::SharedNode;
use ringmaster_domain::terms::{MAX_REHOMES, ReplicaSetChange};
use ringmaster_domain::{Command, Outcome, Proposal, command};

/// The pause between partial batches. Copying continues meanwhile, and commits take 2 % of a disk with 150 operations a
/// second.
const COMMIT_INTERVAL: Duration = Duration::from_millis(300);

/// Whether a change took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RepairCommitOutcome {
    Done,
    /// The record had changed meanwhile.
    Refused,
    /// The leader changed, or there is no quorum.
    Unknown,
}

type RepairCommitRequest = (ReplicaSetChange, RepairPriority, oneshot::Sender<RepairCommitOutcome>);

/// Submits changes to the commit task, which ends when the last clone is dropped.
#[derive(Clone)]
pub(super) struct RepairCommitter {
    sender: mpsc::Sender<RepairCommitRequest>,
}

impl RepairCommitter {
    pub(super) fn start(node: SharedNode, limits: RepairLimiter) -> (Self, impl Future<Output = ()> + Send) {
        let (sender, receiver) = mpsc::channel(4 * MAX_REHOMES);
        (Self { sender }, run(node, limits, receiver))
    }

    pub(super) async fn commit(&self, change: ReplicaSetChange, urgency: RepairPriority) -> RepairCommitOutcome {
        let (reply, response) = oneshot::channel();
        if self.sender.send((change, urgency, reply)).await.is_err() {
            return RepairCommitOutcome::Unknown;
        }
        response.await.unwrap_or(RepairCommitOutcome::Unknown)
    }
}

async fn run(node: SharedNode, limits: RepairLimiter, mut receiver: mpsc::Receiver<RepairCommitRequest>) {
    let mut batch = Vec::with_capacity(MAX_REHOMES);
    let mut next_commit_at = Instant::now();
    while receiver.recv_many(&mut batch, MAX_REHOMES).await > 0 {
        while batch.len() < MAX_REHOMES
            && !batch.iter().any(|(_, urgency, _)| urgency.is_last_copy())
            && limits.yields_everywhere()
            && let Ok(Some(item)) = timeout_at(next_commit_at, receiver.recv()).await
        {
            batch.push(item);
        }
        let (changes, replies): (Vec<_>, Vec<_>) = batch.drain(..).map(|(change, _, reply)| (change, reply)).unzip();
        let proposal = Proposal {
            operation: None,
            key: None,
            session: None,
            permit: None,
            client: None,
            command: Command::Rehome(command::Rehome { changes }),
        };
        let refused = match node.handle().propose(proposal).await {
            Ok(Ok(Outcome::Rehomed { refused })) => Some(refused),
            Ok(other) => {
                tracing::error!(?other, "a batch of repairs had an unexpected outcome");
                None
            }
            Err(error) => {
                tracing::warn!(%error, "cannot commit a batch of repairs; retrying");
                None
            }
        };
        for (position, reply) in (0_u32..).zip(replies) {
            let committed = match &refused {
                None => RepairCommitOutcome::Unknown,
                Some(refused) if refused.contains(&position) => RepairCommitOutcome::Refused,
                Some(_) => RepairCommitOutcome::Done,
            };
            // The requesting worker may have been cancelled.
            let _ = reply.send(committed);
        }
        next_commit_at = Instant::now() + COMMIT_INTERVAL;
    }
}
