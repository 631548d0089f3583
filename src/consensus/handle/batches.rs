//! Batches waiting proposals into log entries.
//!
//! There is no batching timer: proposals that arrive while entries are in flight form the next entry. On an idle node,
//! a proposal is therefore sent immediately. Under load, many proposals share one log append, one call to each follower
//! and one write to the state.
//!
//! A single task creates the entries, so their timestamps are in order. Each entry names the leadership under which it
//! was stamped, so that after an election openraft refuses it instead of appending a stale timestamp.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::super::status::CORRUPT_STATE;
use super::super::types::{CallbackResponder, LeaderId, TypeConfig, WireBytes};
use super::RaftNode;
use super::node::ConsensusNode;
use super::propose::MAX_PROPOSAL_BYTES;
use super::submission::{ProposeOutcome, QueuedProposal};
use ringmaster_domain::proposal::MAX_ROWS;
use ringmaster_domain::{Fault, Schema, Store, StoreOverlay, WallTime};

/// How long the next entry waits for the entry in flight before it is sent anyway. Waiting yields fewer and larger
/// entries, which saves work, because each entry has a fixed cost on every node. An entry that takes longer than this
/// is only waiting for a disk.
const OVERLAP_DELAY: Duration = Duration::from_millis(20);
/// Maximum number of entries in flight. If the round trip to a quorum is long, they are sent at even intervals over
/// that time.
const MAX_IN_FLIGHT: u32 = 4;
/// Limits of a batch, in addition to `MAX_ROWS`. The first proposal is always accepted.
const MAX_PROPOSALS: usize = 256;
const MAX_BYTES: usize = MAX_PROPOSAL_BYTES;

/// Sends a proposal's outcome to its proposer.
type OutcomeSender = oneshot::Sender<ProposeOutcome>;

/// Proposals that go into one entry.
#[derive(Default)]
struct ProposalBatch {
    proposals: Vec<QueuedProposal>,
    responders: Vec<OutcomeSender>,
    rows: usize,
    bytes: usize,
    schema: Schema,
}

impl ProposalBatch {
    fn can_fit(&self, next: &QueuedProposal) -> bool {
        self.proposals.is_empty()
            || (self.proposals.len() < MAX_PROPOSALS
                && self.rows + next.admitted.rows <= MAX_ROWS
                && self.bytes + next.proposal.len() <= MAX_BYTES)
    }

    /// Applies the proposals to a temporary overlay of the corrupt state, and refuses those that need a damaged block.
    /// Once committed, they would block all later entries. This function does blocking I/O.
    fn without_unreadable(self, node: &ConsensusNode) -> Self {
        let (db, schema) = (node.storage.state.db(), self.schema);
        let (view, index) = (db.view(), node.storage.log.last_index().map_or(0, |last| last + 1));
        let (at, wall) = (node.cluster_time(), WallTime(node.environment.clock.agreed_ms()));
        let mut rows = StoreOverlay::new(&view);
        let mut attempt = |proposal: &[u8]| -> Result<(), Fault> {
            let entry = node.machine.stamp(at, wall, &mut std::iter::once(proposal), schema)?;
            let mut trial = StoreOverlay::new(&rows);
            node.machine.apply(&mut trial, index, &entry)?;
            trial.into_changes().try_for_each(|(table, key, value)| match value {
                Some(value) => rows.put(table, &key, &value),
                None => rows.delete(table, &key),
            })
        };
        let mut readable = Self { schema, ..Self::default() };
        for (submission, responder) in self.proposals.into_iter().zip(self.responders) {
            if let Err(fault) = attempt(&submission.proposal) {
                let is_final = node.sound_members().is_empty();
                let outcome = if is_final { ProposeOutcome::Refused } else { ProposeOutcome::NotLeader };
                drop(responder.send(outcome(format!("{CORRUPT_STATE}: {fault}"))));
            } else {
                readable.proposals.push(submission);
                readable.responders.push(responder);
            }
        }
        readable
    }

    /// Adds a proposal unless its proposer has given up. From here on, the proposer must treat a missing response as an
    /// unknown outcome.
    fn add(&mut self, mut next: QueuedProposal) {
        let (responder, receiver) = oneshot::channel();
        if next.taken.take().is_none_or(|taken| taken.send(receiver).is_err()) {
            return;
        }
        self.rows += next.admitted.rows;
        self.bytes += next.proposal.len();
        self.schema = self.schema.max(next.admitted.schema);
        self.responders.push(responder);
        self.proposals.push(next);
    }
}

/// Waiting proposals, in order of arrival.
struct PendingProposals {
    queue: mpsc::Receiver<QueuedProposal>,
    first: Option<QueuedProposal>,
}

impl PendingProposals {
    /// Waits for a proposal. Returns false if the queue is closed.
    async fn wait(&mut self) -> bool {
        if self.first.is_none() {
            self.first = self.queue.recv().await;
        }
        self.first.is_some()
    }

    fn next(&mut self) -> Option<QueuedProposal> {
        self.first.take().or_else(|| self.queue.try_recv().ok())
    }

    /// Takes as many waiting proposals as fit into one entry.
    fn take_batch(&mut self) -> ProposalBatch {
        let mut batch = ProposalBatch::default();
        while let Some(next) = self.next() {
            if !batch.can_fit(&next) {
                self.first = Some(next);
                break;
            }
            batch.add(next);
        }
        batch
    }

    /// Drops all waiting proposals, which tells their proposers that they are not in the log.
    fn refuse_all(&mut self) {
        while self.next().is_some() {}
    }
}

/// Limits the entries in flight; each holds one permit.
struct EntryPermits {
    first: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

impl EntryPermits {
    fn new() -> Self {
        Self { first: Arc::new(Semaphore::new(1)), others: Arc::new(Semaphore::new(MAX_IN_FLIGHT as usize - 1)) }
    }

    /// Waits for a permit; dropping the future cancels the wait. With `is_serial`, entries do not overlap.
    async fn acquire(&self, distance: Option<Duration>, is_serial: bool) -> Option<OwnedSemaphorePermit> {
        let delay = distance.map_or(OVERLAP_DELAY, |round_trip| round_trip / MAX_IN_FLIGHT);
        let first = Arc::clone(&self.first).acquire_owned();
        let mut first = pin!(first);
        if let Ok(permit) = tokio::time::timeout(delay, &mut first).await {
            return permit.ok();
        }
        tokio::select! {
            biased;
            permit = first => permit.ok(),
            permit = Arc::clone(&self.others).acquire_owned(), if !is_serial => permit.ok(),
        }
    }
}

/// Batches the queued proposals into timestamped entries and submits them to Raft, for as long as the node runs.
pub(super) async fn submit_all(node: Arc<ConsensusNode>, raft: RaftNode, queue: mpsc::Receiver<QueuedProposal>) {
    let mut pending = PendingProposals { queue, first: None };
    // Each leadership has its own permits, because entries of an earlier one may stay in flight for a long time.
    let mut permits: Option<(LeaderId, EntryPermits)> = None;
    while pending.wait().await {
        let current = node.submissions.leadership();
        let Some(leadership) = &*current else {
            pending.refuse_all();
            continue;
        };
        let leader = leadership.leader;
        let (_, available) = match &permits {
            Some(permits) if permits.0 == leader => permits,
            _ => permits.insert((leader, EntryPermits::new())),
        };
        let is_corrupt = node.storage.state.db().is_corrupt();
        let permit = tokio::select! {
            biased;
            permit = available.acquire(node.round_trips.to_quorum(), is_corrupt) => permit,
            () = node.submissions.published().changed_from(&current) => continue,
        };
        let mut batch = pending.take_batch();
        if is_corrupt {
            batch = node.blocking(|node| Ok(batch.without_unreadable(node))).await.unwrap_or_default();
        }
        let ProposalBatch { proposals, responders, schema, .. } = batch;
        if proposals.is_empty() {
            continue;
        }
        node.gauges.batches.observe(proposals.len() as f64);
        // The timestamp ignores those that this node assigned as leader in earlier terms. One that was never committed
        // can be ahead of the cluster's time, and a jump to it would expire the locks that another leader has just
        // granted.
        let at = leadership.time(node.environment.clock.monotonic());
        let wall = WallTime(node.environment.clock.agreed_ms());
        let mut bytes = proposals.iter().map(|submission| &submission.proposal[..]);
        let entry = match node.machine.stamp(at, wall, &mut bytes, schema) {
            Ok(entry) => entry,
            Err(fault) => {
                respond_all(responders, &ProposeOutcome::Refused(fault.0));
                continue;
            }
        };
        let responder = CallbackResponder::new(move |written| {
            respond(responders, written);
            drop(permit);
        });
        // If Raft has stopped, the responders were dropped, which notifies the proposers.
        drop(raft.write(WireBytes::from(entry)).with_leader(leader).responder(responder).await);
    }
}

/// Sends the outcome of an entry to each of its proposers.
fn respond(responders: Vec<OutcomeSender>, written: ClientWriteResult<TypeConfig>) {
    match written {
        Ok(response) => {
            for (responder, result) in responders.into_iter().zip(response.data) {
                // The proposer may have given up.
                drop(responder.send(ProposeOutcome::Applied(result.0)));
            }
        }
        // This error occurs before the entry is appended.
        Err(ClientWriteError::ForwardToLeader(_)) => {
            respond_all(responders, &ProposeOutcome::NotLeader("leadership has changed".into()));
        }
        // A truncated entry may live on in another node's log and be committed by a later leader.
        Err(error) => respond_all(responders, &ProposeOutcome::Unknown(error.to_string())),
    }
}

fn respond_all(responders: Vec<OutcomeSender>, outcome: &ProposeOutcome) {
    for responder in responders {
        drop(responder.send(outcome.clone()));
    }
}
