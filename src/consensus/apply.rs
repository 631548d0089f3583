//! openraft's state machine: batches of committed entries, and the taking and installing of snapshots.
//!
//! Each batch is one RocksDB write, which includes the id of the last entry; responses are sent afterwards. The write
//! is not synced. After a power failure the entries are replayed from the Raft log, which is purged only up to a synced
//! snapshot.
//!
//! Entries that need the disk are applied on blocking threads, so a compaction stall delays responses but not
//! heartbeats. A snapshot is taken on another blocking thread while batches continue. It captures the state between two
//! batches, and contains its own log position.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};
use tokio::sync::oneshot;

use super::damage;
use super::deferral::SnapshotDeferral;
use super::hooks::ConsensusRarePath;
use super::log::LogStore;
use super::machine::ReplicatedMachine;
use super::records::AppliedRecord;
use super::snapshot::{RaftSnapshot, SnapshotFiles, SnapshotStore};
use super::state::running_hash::{self, HashingStore};
use super::state::{AppliedEntry, AppliedPosition, IoMode, StateDb, StateStore, report_change};
use super::stopper::NodeStopper;
use super::tasks::TaskSpawner;
use super::types::{LogId, RaftEntry, SnapshotMeta, StoredMembership, TypeConfig, WireBytes};
use ringmaster_domain::{Fault, Schema, StoreOverlay};

/// If an entry cannot be applied because the state is damaged, this is how often the node checks whether the state has
/// been rebuilt.
const REBUILD_POLL: Duration = Duration::from_millis(50);

/// The state machine as openraft drives it: one task owns it.
pub(crate) struct StateMachineAdapter {
    pub node_id: u64,
    pub log: LogStore,
    /// The end of the log when Raft started. An earlier process may have acknowledged the entries up to there.
    pub last_at_start: Option<u64>,
    pub store: Arc<StateStore>,
    pub machine: Arc<dyn ReplicatedMachine>,
    pub snapshots: Arc<SnapshotStore>,
    pub max_batch_entries: usize,
    pub max_batch_bytes: usize,
    /// A single entry of up to this size is applied on Raft's own thread, unless it needs the disk.
    pub inline_apply_bytes: usize,
    pub backoff: InlineApplyBackoff,
    pub deferral: SnapshotDeferral,
    /// Proposals applied by this process.
    pub commits: Arc<AtomicU64>,
    pub stopper: NodeStopper,
    pub tasks: TaskSpawner,
}

/// Exponential backoff for applying entries on Raft's thread. An attempt that turns out to need the disk is wasted
/// work.
#[derive(Default)]
pub(crate) struct InlineApplyBackoff {
    /// How many attempts to skip after the next failure.
    next_skips: u8,
    skips_left: u8,
}

impl InlineApplyBackoff {
    /// The most attempts that are skipped in a row. If all attempts fail, fewer than 2 % of the entries are then tried
    /// in vain.
    const MAX_SKIPS: u8 = 63;

    fn attempt<T>(&mut self, work: impl FnOnce() -> Option<T>) -> Option<T> {
        if self.skips_left > 0 {
            self.skips_left -= 1;
            return None;
        }
        let done = work();
        *self = match done {
            Some(_) => Self { next_skips: self.next_skips / 2, skips_left: 0 },
            None => Self { next_skips: (2 * self.next_skips + 1).min(Self::MAX_SKIPS), skips_left: self.next_skips },
        };
        done
    }
}

type ApplyBatch = (Vec<RaftEntry>, Vec<Option<ApplyResponder<TypeConfig>>>);

impl RaftStateMachine<TypeConfig> for StateMachineAdapter {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = CheckpointBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        self.store.db().applied_state().map_err(|fault| self.fatal(&fault))
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut entries = entries.fuse();
        loop {
            let (batch, responders) = self.next_batch(&mut entries).await?;
            if batch.is_empty() {
                return Ok(());
            }
            let responses = self.apply_batch(batch).await?;
            for (response, responder) in responses.into_iter().zip(responders) {
                if let Some(responder) = responder {
                    responder.send(response);
                }
            }
        }
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<CheckpointBuilder> {
        // A corrupt state must not replace the last snapshot, which may predate the damage and can then be used to
        // rebuild the state.
        if !force && (self.store.db().is_corrupt() || self.deferral.should_defer()) {
            return None;
        }
        Some(CheckpointBuilder {
            store: Arc::clone(&self.store),
            snapshots: Arc::clone(&self.snapshots),
            stopper: self.stopper.clone(),
            tasks: self.tasks.clone(),
        })
    }

    async fn get_snapshot_builder(&mut self) -> CheckpointBuilder {
        let builder = self.try_create_snapshot_builder(true).await;
        builder.expect("a builder is always made")
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFiles) -> io::Result<()> {
        let (store, machine) = (Arc::clone(&self.store), Arc::clone(&self.machine));
        let snapshots = Arc::clone(&self.snapshots);
        let mark = AppliedRecord::new(meta.last_log_id.as_ref(), &meta.last_membership);
        let work = move || -> anyhow::Result<()> {
            // Open the snapshot before retaining it, so that the next start never finds a damaged one. A crash in
            // between leaves a state that is newer than the snapshot, which is normal.
            store.install(&snapshot.database(), &mark, snapshot.sender(), &*machine)?;
            ConsensusRarePath::SnapshotInstalled.reached();
            snapshots.adopt(&snapshot, &mark)?;
            Ok(())
        };
        let installed = blocking(&self.tasks, work).await?;
        installed.map_err(|error| stop_with(&self.stopper, &error))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<RaftSnapshot>> {
        Ok(self.snapshots.current())
    }
}

impl Drop for StateMachineAdapter {
    /// openraft does not notice a panic of the state machine's task, so the node would silently hang.
    fn drop(&mut self) {
        self.store.db().set_running_check(None);
        if std::thread::panicking() {
            self.stopper.stop("the state machine panicked: this is a bug, see the log for details");
        }
    }
}

impl StateMachineAdapter {
    /// Applies a batch. An entry may request a full check, a scan of the whole state whose result the nodes compare.
    /// Such an entry is the last in its database write, so that the check sees the state exactly at that entry.
    async fn apply_batch(&mut self, mut batch: Vec<RaftEntry>) -> io::Result<Vec<Vec<WireBytes>>> {
        let mut responses = Vec::with_capacity(batch.len());
        while !batch.is_empty() {
            let before = self.store.db();
            let was_corrupt = before.is_corrupt();
            let (step, db) = match self.apply_step(&mut batch).await? {
                Ok(applied) => applied,
                Err(fault) if !before.is_corrupt() || !damage::is_corruption(&fault.0) => {
                    return Err(self.fatal(&fault));
                }
                // The state has just been marked as corrupt. The retry therefore applies the entries one by one, which
                // identifies the one that fails.
                Err(_) if !was_corrupt => continue,
                Err(fault) => {
                    self.unblock(&before, &mut batch[0], &fault).await?;
                    continue;
                }
            };
            batch.drain(..step.responses.len());
            responses.extend(step.responses);
            if let Some(index) = step.check {
                self.begin_check(db, index).await;
            }
        }
        Ok(responses)
    }

    /// Returns when an entry that met a damaged block of `db` can be tried again: after the state was rebuilt, or, in a
    /// cluster of one, after the entry was discarded. Its proposers then get no response, as after a change of leader.
    async fn unblock(&self, db: &StateDb, entry: &mut RaftEntry, fault: &Fault) -> io::Result<()> {
        let index = entry.log_id.index;
        let is_alone = db.roster().is_ok_and(|roster| roster.members == BTreeSet::from([self.node_id]));
        if !is_alone || self.log.has_membership_from(index)? {
            tracing::error!(index, "this node waits for a snapshot from another node: {fault}");
            db.set_damaged();
            while self.store.db().number() == db.number() {
                if self.stopper.is_closing() {
                    return Err(io::Error::other(fault.to_string()));
                }
                tokio::time::sleep(REBUILD_POLL).await;
            }
        } else if Some(index) > self.last_at_start && matches!(entry.payload, EntryPayload::Normal(_)) {
            tracing::error!(index, "an unacknowledged change was discarded: {fault}");
            *entry = self.log.discard(entry.log_id).await?;
        } else {
            let problem = format!("a checksum error blocks log entry {index}, and there is no other node: {fault}");
            let error = anyhow::anyhow!("{problem}. Check the disk and restart this node. {}", damage::LAST_RESORT);
            return Err(stop_with(&self.stopper, &error));
        }
        Ok(())
    }

    /// Applies a single small entry inline if its rows are in memory, because switching threads would double the time.
    /// Larger batches arrive on followers, where no client waits for them and applying inline would delay the next
    /// append.
    async fn apply_step(&mut self, batch: &mut Vec<RaftEntry>) -> io::Result<Result<(ApplyStep, Arc<StateDb>), Fault>> {
        let inline = || apply_step(&self.store, &*self.machine, &self.commits, batch, IoMode::NonBlocking).ok();
        if let [entry] = &batch[..]
            && payload_bytes(entry) <= self.inline_apply_bytes
            && let Some(applied) = self.backoff.attempt(inline)
        {
            return Ok(Ok(applied));
        }
        let (store, machine) = (Arc::clone(&self.store), Arc::clone(&self.machine));
        let (commits, entries) = (Arc::clone(&self.commits), std::mem::take(batch));
        let work = move || (apply_step(&store, &*machine, &commits, &entries, IoMode::Blocking), entries);
        let applied;
        (applied, *batch) = blocking(&self.tasks, work).await?;
        Ok(applied)
    }

    /// Starts a full check on another thread, and returns once that has its own view of the state.
    async fn begin_check(&self, db: Arc<StateDb>, index: u64) {
        let (machine, tasks, stopper) = (Arc::clone(&self.machine), self.tasks.clone(), self.stopper.clone());
        let (pinned, is_pinned) = oneshot::channel::<()>();
        self.tasks.spawn(async move {
            if let Ok(Err(error)) = tasks.blocking(move || db.run_check(index, &*machine, || drop(pinned))).await {
                stop_with(&stopper, &error);
            }
        });
        // Dropping the sender is the signal, so a check that never starts does not block apply.
        let _ = is_pinned.await;
    }

    /// Collects the entries for one write, and their responders. The batch is empty at the end of the stream.
    async fn next_batch<S>(&self, entries: &mut S) -> io::Result<ApplyBatch>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let (mut batch, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
        while batch.len() < self.max_batch_entries && bytes < self.max_batch_bytes {
            let Some((entry, responder)) = entries.try_next().await? else { break };
            bytes += payload_bytes(&entry);
            batch.push(entry);
            responders.push(responder);
        }
        Ok((batch, responders))
    }

    /// Stops the node after a fault in apply, because continuing would make it diverge from the other nodes.
    fn fatal(&self, fault: &Fault) -> io::Error {
        let text = fault.to_string();
        let message = damage::with_remedy(&*text);
        self.stopper.stop(if message == text {
            format!(
                "{fault}. This node is stopping, because skipping the change would make it diverge from the other \
                 nodes. No acknowledged write is lost. Check the disk, or start the release that the other nodes run. \
                 If the state is damaged and there are other nodes, move this node's folders `state` and `snapshots` \
                 aside and start it: it rebuilds them"
            )
        } else {
            message
        });
        io::Error::other(fault.to_string())
    }
}

async fn blocking<T: Send + 'static>(tasks: &TaskSpawner, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    tasks.blocking(work).await.map_err(|ended| io::Error::other(format!("the state machine failed: {ended}")))
}

/// Stops the process, and returns the error that makes openraft stop.
fn stop_with(stopper: &NodeStopper, error: &anyhow::Error) -> io::Error {
    let message = damage::with_remedy(format!("{error:#}"));
    stopper.stop(message.clone());
    io::Error::other(message)
}

fn payload_bytes(entry: &RaftEntry) -> usize {
    if let EntryPayload::Normal(proposals) = &entry.payload { proposals.0.len() } else { 0 }
}

/// The entries that one write has applied.
pub(crate) struct ApplyStep {
    /// The responses of each entry.
    pub responses: Vec<Vec<WireBytes>>,
    applied: AppliedPosition,
    /// The index of the last entry, if it requests a full check.
    check: Option<u64>,
}

/// Calls [`apply_to`] on the current state database, and also returns that database, because a snapshot may replace it
/// later.
fn apply_step(
    store: &StateStore,
    machine: &dyn ReplicatedMachine,
    commits: &AtomicU64,
    batch: &[RaftEntry],
    pace: IoMode,
) -> Result<(ApplyStep, Arc<StateDb>), Fault> {
    let _writer = store.lock_writer(pace).ok_or_else(|| Fault("the state is being replaced".to_owned()))?;
    let db = store.db();
    // A state that was rebuilt while an entry was blocked may already contain that entry and later ones.
    let applied = store.applied();
    let contained = batch.iter().take_while(|entry| Some(entry.log_id.index) <= applied.index).count();
    if contained > 0 {
        return Ok((ApplyStep { responses: vec![Vec::new(); contained], applied, check: None }, db));
    }
    let step = apply_to(&db, machine, if db.is_corrupt() { &batch[..1] } else { batch }, pace)?;
    if step.check.is_some() {
        db.set_running_check(step.check);
    }
    // Update the counter before waking the waiters.
    commits.fetch_add(step.responses.iter().map(Vec::len).sum::<usize>() as u64, Ordering::Relaxed);
    store.set_applied(step.applied);
    report_change(&db, || batch[..step.responses.len()].iter().map(observed).collect());
    Ok((step, db))
}

fn observed(entry: &RaftEntry) -> AppliedEntry {
    let proposals = if let EntryPayload::Normal(proposals) = &entry.payload { Some(proposals.0.clone()) } else { None };
    AppliedEntry { term: entry.log_id.leader_id.term, index: entry.log_id.index, proposals }
}

/// Applies the entries up to and including the first that requests a full check, in one atomic write. After an error,
/// nothing is written.
pub(crate) fn apply_to(
    db: &StateDb,
    machine: &dyn ReplicatedMachine,
    batch: &[RaftEntry],
    pace: IoMode,
) -> Result<ApplyStep, Fault> {
    let latest = db.latest(pace);
    let (_, mut membership) = db.applied_state()?;
    let mut overlay = StoreOverlay::new(&latest);
    let (mut responses, mut hashes) = (Vec::with_capacity(batch.len()), Vec::with_capacity(batch.len()));
    let (mut last, mut used, mut check) = (None, None, None);
    let mut hash = running_hash::stored(&latest)?;
    for entry in batch {
        let index = entry.log_id.index;
        let response = match &entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(proposals) => {
                let mut hashing = HashingStore::new(&mut overlay, machine);
                let responses = machine.apply(&mut hashing, index, &proposals.0)?;
                if hash.is_some() || machine.schema(&hashing)? >= Schema::SECOND {
                    // The entry that forms the cluster also writes the record of the last check, but must not start
                    // one. It is recognized by the absence of an earlier hash.
                    check = (hash.is_some() && hashing.changed_check).then_some(index);
                    hash = Some(hashing.after(hash.unwrap_or(0)));
                }
                responses.into_iter().map(WireBytes::from).collect()
            }
            EntryPayload::Membership(change) => {
                let ids: &mut BTreeSet<u64> = match &mut used {
                    Some(ids) => ids,
                    None => used.insert(db.roster()?.used),
                };
                ids.extend(change.nodes().map(|(id, _)| *id));
                membership = StoredMembership::new(Some(entry.log_id), change.clone());
                Vec::new()
            }
        };
        responses.push(response);
        hashes.extend(hash.map(|hash| (index, hash)));
        last = Some(entry.log_id);
        if check.is_some() {
            break;
        }
    }
    let (time, schema) = (machine.cluster_time(&overlay)?, machine.schema(&overlay)?);
    let changes = overlay.into_changes().chain(hash.map(running_hash::row));
    db.write(changes, &AppliedRecord::new(last.as_ref(), &membership), used, pace)?;
    let mut recent = db.hashes();
    hashes.into_iter().for_each(|(index, hash)| recent.push(index, hash));
    Ok(ApplyStep { responses, applied: AppliedPosition { index: last.map(|id| id.index), time, schema }, check })
}

/// Takes one snapshot, in a task of its own.
pub(crate) struct CheckpointBuilder {
    store: Arc<StateStore>,
    snapshots: Arc<SnapshotStore>,
    stopper: NodeStopper,
    tasks: TaskSpawner,
}

impl RaftSnapshotBuilder<TypeConfig> for CheckpointBuilder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<RaftSnapshot> {
        let (store, snapshots) = (Arc::clone(&self.store), Arc::clone(&self.snapshots));
        let taken = blocking(&self.tasks, move || snapshots.take(&store.db())).await?;
        // A checksum error is no reason to stop: the state is rebuilt, and the last snapshot serves until then.
        let taken =
            taken.or_else(|error| self.snapshots.current().filter(|_| self.store.db().is_corrupt()).ok_or(error));
        taken.map_err(|error| stop_with(&self.stopper, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backs_off_after_failures_and_recovers() {
        let (mut backoff, mut wasted) = (InlineApplyBackoff::default(), 0);
        for _ in 0..1_000 {
            backoff.attempt::<()>(|| {
                wasted += 1;
                None
            });
        }
        assert!(wasted < 25, "{wasted}");
        assert!((0..1_000).filter_map(|_| backoff.attempt(|| Some(()))).count() > 900);
    }
}
