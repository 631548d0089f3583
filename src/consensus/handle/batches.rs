//! From proposals that wait to entries of the log: one entry holds a batch of them.
//!
//! Nobody waits for a timer. What comes while earlier entries are under way makes up the next one. So a lone proposal goes
//! at once, and sixty pay for one entry: one append, one call to each follower, one write to the state.
//!
//! One task does it, so the stamps in the log are in order. Every entry names the leadership that it was stamped under, so
//! that openraft refuses one that was overtaken by an election rather than appending it with a stale stamp.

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

/// For how long one entry without an answer keeps back the next. Several at once would hold less each, and all that an entry costs
/// three nodes is paid for each. But what takes longer waits for a disk, and does nothing meanwhile.
const ALONE: Duration = Duration::from_millis(20);
/// The most entries that have no answers yet. Where the majority is far away, they are spread over a round trip.
const UNDER_WAY: u32 = 4;
/// Bounds of a batch beside `MAX_ROWS`. One proposal is always taken.
const MAX_PROPOSALS: usize = 256;
const MAX_BYTES: usize = MAX_PROPOSAL_BYTES;

/// What becomes of a proposal that is in an entry.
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

    /// Takes a proposal unless its caller has given up. From here on that one does not know its fate before it hears it.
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

/// Proposals in the order in which they came.
struct Waiting {
    queue: mpsc::Receiver<Submission>,
    first: Option<Submission>,
}

impl Waiting {
    /// Returns when there is one. False when there never will be.
    async fn arrives(&mut self) -> bool {
        if self.first.is_none() {
            self.first = self.queue.recv().await;
        }
        self.first.is_some()
    }

    fn next(&mut self) -> Option<Submission> {
        self.first.take().or_else(|| self.queue.try_recv().ok())
    }

    /// As many as there are and one entry holds.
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

    /// Has all that are there know that they are not taken.
    fn refuse(&mut self) {
        while self.next().is_some() {}
    }
}

/// Who holds one has an entry under way.
struct Places {
    first: Arc<Semaphore>,
    others: Arc<Semaphore>,
}

impl Places {
    fn new() -> Self {
        Self { first: Arc::new(Semaphore::new(1)), others: Arc::new(Semaphore::new(UNDER_WAY as usize - 1)) }
    }

    /// Waits for one. It ends where nobody waits for it any more. With `is_serial`, entries do not overlap.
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
    // What an earlier leadership has under way may have no answer for long.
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
        // Where Raft has ended, the answers went with it.
        drop(raft.write(Blob::from(entry)).with_leader(leader).responder(responder).await);
    }
}

/// Tells each caller what became of the entry that its proposal is in.
fn tell(answers: Vec<CommandResult>, written: ClientWriteResult<TypeConfig>) {
    match written {
        Ok(response) => {
            for (answer, told) in answers.into_iter().zip(response.data) {
                // Whoever gave up is gone.
                drop(answer.send(ProposeOutcome::Answer(told.0)));
            }
        }
        // Before it was appended.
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
