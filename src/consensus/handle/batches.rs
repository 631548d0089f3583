//! Batches waiting proposals into log entries.
//!
//! There is no batching timer: proposals that arrive while entries are in flight form the next entry. A single proposal
//! is sent immediately, and sixty share one append, one call to each follower and one write to the state.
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
use super::super::types::{Blob, Callback, LeaderId, TypeConfig};
use super::RaftNode;
use super::node::Node;
use super::propose::MAX_PROPOSAL_BYTES;
use super::submission::{ProposeOutcome, Submission};
use ringmaster_domain::proposal::MAX_ROWS;
use ringmaster_domain::{Fault, Overlay, Schema, Store, WallTime};

/// How long an entry in flight delays the next one. Overlapping entries are smaller, and each has a fixed cost on every
/// node. An entry that takes longer than this is only waiting for a disk.
const ALONE: Duration = Duration::from_millis(20);
/// Maximum number of entries in flight. If the quorum is distant, they are spread over a round trip.
const UNDER_WAY: u32 = 4;
/// Limits of a batch, in addition to `MAX_ROWS`. The first proposal is always accepted.
const MAX_PROPOSALS: usize = 256;
const MAX_BYTES: usize = MAX_PROPOSAL_BYTES;

/// Sends a proposal's outcome to its proposer.
type CommandResult = oneshot::Sender<ProposeOutcome>;

/// Proposals that go into one entry.
#[derive(Default)]
struct Batch {
    proposals: Vec<Submission>,
    answers: Vec<CommandResult>,
    rows: usize,
    bytes: usize,
    schema: Schema,
}

impl Batch {
    fn has_room_for(&self, next: &Submission) -> bool {
        self.proposals.is_empty()
            || (self.proposals.len() < MAX_PROPOSALS
                && self.rows + next.admitted.rows <= MAX_ROWS
                && self.bytes + next.proposal.len() <= MAX_BYTES)
    }

    /// Tries the proposals on a corrupt state, and refuses those that need a damaged block. Once committed, they would
    /// block all later entries. Blocks.
    fn without_unreadable(self, node: &Node) -> Self {
        let (db, schema) = (node.storage.state.db(), self.schema);
        let (view, index) = (db.view(), node.storage.log.last_index().map_or(0, |last| last + 1));
        let (at, wall) = (node.cluster_time(), WallTime(node.environment.clock.agreed_ms()));
        let mut rows = Overlay::new(&view);
        let mut attempt = |proposal: &[u8]| -> Result<(), Fault> {
            let entry = node.machine.stamp(at, wall, &mut std::iter::once(proposal), schema)?;
            let mut trial = Overlay::new(&rows);
            node.machine.apply(&mut trial, index, &entry)?;
            trial.into_changes().try_for_each(|(table, key, value)| match value {
                Some(value) => rows.put(table, &key, &value),
                None => rows.delete(table, &key),
            })
        };
        let mut kept = Self { schema, ..Self::default() };
        for (submission, answer) in self.proposals.into_iter().zip(self.answers) {
            if let Err(fault) = attempt(&submission.proposal) {
                let is_final = node.sound_members().is_empty();
                let outcome = if is_final { ProposeOutcome::Refused } else { ProposeOutcome::NotLeader };
                drop(answer.send(outcome(format!("{CORRUPT_STATE}: {fault}"))));
            } else {
                kept.proposals.push(submission);
                kept.answers.push(answer);
            }
        }
        kept
    }

    /// Adds a proposal unless its proposer has given up. From here on, the proposer must treat a missing response as an
    /// unknown outcome.
    fn take(&mut self, mut next: Submission) {
        let (answer, answered) = oneshot::channel();
        if next.taken.take().is_none_or(|taken| taken.send(answered).is_err()) {
            return;
        }
        self.rows += next.admitted.rows;
        self.bytes += next.proposal.len();
        self.schema = self.schema.max(next.admitted.schema);
        self.answers.push(answer);
        self.proposals.push(next);
    }
}

/// Waiting proposals, in order of arrival.
struct Waiting {
    queue: mpsc::Receiver<Submission>,
    first: Option<Submission>,
}

impl Waiting {
    /// Waits for a proposal. Returns false if the queue is closed.
    async fn arrives(&mut self) -> bool {
        if self.first.is_none() {
            self.first = self.queue.recv().await;
        }
        self.first.is_some()
    }

    fn next(&mut self) -> Option<Submission> {
        self.first.take().or_else(|| self.queue.try_recv().ok())
    }

    /// Takes as many waiting proposals as fit into one entry.
    fn take_batch(&mut self) -> Batch {
        let mut batch = Batch::default();
        while let Some(next) = self.next() {
            if !batch.has_room_for(&next) {
                self.first = Some(next);
                break;
            }
            batch.take(next);
        }
        batch
    }

    /// Drops all waiting proposals, which tells their proposers that they are not in the log.
    fn refuse(&mut self) {
        while self.next().is_some() {}
    }
}

/// Limits the entries in flight; each holds one permit.
struct Places {
    first: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

impl Places {
    fn new() -> Self {
        Self { first: Arc::new(Semaphore::new(1)), others: Arc::new(Semaphore::new(UNDER_WAY as usize - 1)) }
    }

    /// Waits for a permit; dropping the future cancels the wait. With `is_serial`, entries do not overlap.
    async fn take(&self, distance: Option<Duration>, is_serial: bool) -> Option<OwnedSemaphorePermit> {
        let alone = distance.map_or(ALONE, |round_trip| round_trip / UNDER_WAY);
        let first = Arc::clone(&self.first).acquire_owned();
        let mut first = pin!(first);
        if let Ok(place) = tokio::time::timeout(alone, &mut first).await {
            return place.ok();
        }
        tokio::select! {
            biased;
            place = first => place.ok(),
            place = Arc::clone(&self.others).acquire_owned(), if !is_serial => place.ok(),
        }
    }
}

/// Stamps and submits for as long as the node runs.
pub(super) async fn submit_all(node: Arc<Node>, raft: RaftNode, queue: mpsc::Receiver<Submission>) {
    let mut waiting = Waiting { queue, first: None };
    // Each leadership has its own permits, because entries of an earlier one may stay in flight for a long time.
    let mut places: Option<(LeaderId, Places)> = None;
    while waiting.arrives().await {
        let current = node.submissions.leadership();
        let Some(leadership) = &*current else {
            waiting.refuse();
            continue;
        };
        let leader = leadership.leader;
        let (_, free) = match &places {
            Some(places) if places.0 == leader => places,
            _ => places.insert((leader, Places::new())),
        };
        let is_corrupt = node.storage.state.db().is_corrupt();
        let place = tokio::select! {
            biased;
            place = free.take(node.distances.to_majority(), is_corrupt) => place,
            () = node.submissions.published().changed_from(&current) => continue,
        };
        let mut batch = waiting.take_batch();
        if is_corrupt {
            batch = node.blocking(|node| Ok(batch.without_unreadable(node))).await.unwrap_or_default();
        }
        let Batch { proposals, answers, schema, .. } = batch;
        if proposals.is_empty() {
            continue;
        }
        node.board.batches.observe(proposals.len() as f64);
        // Stamps of this node's earlier leaderships must not count. One that was never committed can be ahead of the cluster's
        // time, and a jump to it would end the locks that another leader has just granted.
        let at = leadership.time(node.environment.clock.monotonic());
        let wall = WallTime(node.environment.clock.agreed_ms());
        let mut bytes = proposals.iter().map(|submission| &submission.proposal[..]);
        let entry = match node.machine.stamp(at, wall, &mut bytes, schema) {
            Ok(entry) => entry,
            Err(fault) => {
                tell_all(answers, &ProposeOutcome::Refused(fault.0));
                continue;
            }
        };
        let responder = Callback::new(move |written| {
            tell(answers, written);
            drop(place);
        });
        // If Raft has stopped, the responders were dropped, which notifies the proposers.
        drop(raft.write(Blob::from(entry)).with_leader(leader).responder(responder).await);
    }
}

/// Sends the outcome of an entry to each of its proposers.
fn tell(answers: Vec<CommandResult>, written: ClientWriteResult<TypeConfig>) {
    match written {
        Ok(response) => {
            for (answer, told) in answers.into_iter().zip(response.data) {
                // The proposer may have given up.
                drop(answer.send(ProposeOutcome::Answer(told.0)));
            }
        }
        // This error occurs before the entry is appended.
        Err(ClientWriteError::ForwardToLeader(_)) => {
            tell_all(answers, &ProposeOutcome::NotLeader("leadership has changed".into()));
        }
        // A truncated entry may live on in another node's log and be committed by a later leader.
        Err(error) => tell_all(answers, &ProposeOutcome::Unknown(error.to_string())),
    }
}

fn tell_all(answers: Vec<CommandResult>, outcome: &ProposeOutcome) {
    for answer in answers {
        drop(answer.send(outcome.clone()));
    }
}
