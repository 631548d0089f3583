//! openraft's state machine: batches of committed entries, and the taking and installing of snapshots.
//!
//! One batch is one write to RocksDB, with the mark of the last entry in it, and the answers go out after that write.
//! The write is not synced: what a power failure takes is applied again from the Raft log, which is only purged up to a
//! snapshot, and a snapshot is synced.
//!
//! What needs the disk is applied on threads for blocking work. A compaction stall then delays answers; it does not delay a
//! heartbeat. A snapshot is taken on another one of them, beside the batches that go on: it is of a moment between two of
//! them, and says itself of which.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::{Stream, StreamExt, TryStreamExt};
use openraft::storage::{ApplyResponder, EntryResponder, RaftSnapshotBuilder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend};

use super::damage;
use super::deferral::Deferral;
use super::machine::Machine;
use super::records::AppliedRecord;
use super::snapshot::{Snapshot, SnapshotFiles, Snapshots};
use super::state::{Applied, Pace, StateStore};
use super::stopper::Stopper;
use super::tasks::Tasks;
use super::types::{Blob, Entry, LogId, SnapshotMeta, StoredMembership, TypeConfig};
use ringmaster_domain::{Fault, Overlay};

/// The state machine as openraft drives it: one task owns it.
pub(crate) struct StateMachine {
    pub store: Arc<StateStore>,
    pub machine: Arc<dyn Machine>,
    pub snapshots: Arc<Snapshots>,
    pub max_batch_entries: usize,
    pub max_batch_bytes: usize,
    /// A lone entry of no more bytes is applied on Raft's own thread, as far as it needs no disk.
    pub apply_here_bytes: usize,
    pub backoff: Backoff,
    pub deferral: Deferral,
    /// Proposals applied by this process.
    pub commits: Arc<AtomicU64>,
    pub stopper: Stopper,
    pub tasks: Tasks,
}

/// An attempt on Raft's thread that needs the disk after all is work done twice. After such ones fewer are made, exponentially.
#[derive(Default)]
pub(crate) struct Backoff {
    /// Entries for which none is made after the next failure, and from now on.
    next: u8,
    left: u8,
}

impl Backoff {
    /// Eyeballed: then less than 2 % of the work is wasted.
    const MOST: u8 = 63;

    fn attempt<T>(&mut self, work: impl FnOnce() -> Option<T>) -> Option<T> {
        if self.left > 0 {
            self.left -= 1;
            return None;
        }
        let done = work();
        *self = match done {
            Some(_) => Self { next: self.next / 2, left: 0 },
            None => Self { next: (2 * self.next + 1).min(Self::MOST), left: self.next },
        };
        done
    }
}

type Answered = (Vec<Entry>, Vec<Option<ApplyResponder<TypeConfig>>>);

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotFiles;
    type SnapshotBuilder = Builder;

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
            let answers = self.apply_batch(batch).await?;
            for (answer, responder) in answers.into_iter().zip(responders) {
                if let Some(responder) = responder {
                    responder.send(answer);
                }
            }
        }
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Builder> {
        if !force && self.deferral.defers() {
            return None;
        }
        Some(Builder {
            store: Arc::clone(&self.store),
            snapshots: Arc::clone(&self.snapshots),
            stopper: self.stopper.clone(),
            tasks: self.tasks.clone(),
        })
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        let builder = self.try_create_snapshot_builder(true).await;
        builder.expect("a builder is always made")
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotFiles) -> io::Result<()> {
        let (store, machine) = (Arc::clone(&self.store), Arc::clone(&self.machine));
        let snapshots = Arc::clone(&self.snapshots);
        let mark = AppliedRecord::new(meta.last_log_id.as_ref(), &meta.last_membership);
        let work = move || -> anyhow::Result<()> {
            // Opened before it is kept: a damaged one must not be what the next start begins with. After a crash in between
            // the state is newer than the snapshot, as it is most of the time.
            store.replace(&snapshot.database(), &mark, &*machine)?;
            snapshots.adopt(&snapshot, &mark)?;
            Ok(())
        };
        let installed = blocking(&self.tasks, work).await?;
        installed.map_err(|error| failed(&self.stopper, &error))
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.snapshots.current())
    }
}

impl Drop for StateMachine {
    /// openraft does not notice a panic of the task that owns this; the node would stand still in silence.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.stopper.stop("the state machine panicked: this is a bug, see the log for where");
        }
    }
}

impl StateMachine {
    /// A small entry is applied here where all that it needs is in memory: to have another thread do it, and to be woken when it
    /// is done, takes as long again. Several at a time come to followers, where nobody waits for them and the next append would.
    async fn apply_batch(&mut self, batch: Vec<Entry>) -> io::Result<Vec<Vec<Blob>>> {
        let here = || apply_batch(&self.store, &*self.machine, &self.commits, &batch, Pace::AtOnce).ok();
        if let [entry] = &batch[..]
            && size(entry) <= self.apply_here_bytes
            && let Some(answers) = self.backoff.attempt(here)
        {
            return Ok(answers);
        }
        let (store, machine) = (Arc::clone(&self.store), Arc::clone(&self.machine));
        let commits = Arc::clone(&self.commits);
        let answers =
            blocking(&self.tasks, move || apply_batch(&store, &*machine, &commits, &batch, Pace::Patient)).await?;
        answers.map_err(|fault| self.fatal(&fault))
    }

    /// As many entries as one write holds, and who waits for their answers. Empty at the end of the stream.
    async fn next_batch<S>(&self, entries: &mut S) -> io::Result<Answered>
    where
        S: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let (mut batch, mut responders, mut bytes) = (Vec::new(), Vec::new(), 0);
        while batch.len() < self.max_batch_entries && bytes < self.max_batch_bytes {
            let Some((entry, responder)) = entries.try_next().await? else { break };
            bytes += size(&entry);
            batch.push(entry);
            responders.push(responder);
        }
        Ok((batch, responders))
    }

    /// A fault while applying stops the node: going on would part it from the others.
    fn fatal(&self, fault: &Fault) -> io::Error {
        let text = fault.to_string();
        let message = damage::with_remedy(&*text);
        self.stopper.stop(if message == text {
            format!(
                "{fault}. This node stops, because going on without that change would part it from the others. Nothing \
                 acknowledged is lost: look at the disk, or start the version that the other nodes run"
            )
        } else {
            message
        });
        io::Error::other(fault.to_string())
    }
}

async fn blocking<T: Send + 'static>(tasks: &Tasks, work: impl FnOnce() -> T + Send + 'static) -> io::Result<T> {
    tasks.blocking(work).await.map_err(|ended| io::Error::other(format!("the state machine failed: {ended}")))
}

/// Has the process end, and gives the error to hand to openraft, which stops on it.
fn failed(stopper: &Stopper, error: &anyhow::Error) -> io::Error {
    let message = damage::with_remedy(format!("{error:#}"));
    stopper.stop(message.clone());
    io::Error::other(message)
}

/// Of its proposals.
fn size(entry: &Entry) -> usize {
    if let EntryPayload::Normal(proposals) = &entry.payload { proposals.0.len() } else { 0 }
}

/// Applies a batch and writes it, or does nothing. Gives the answers of each entry.
fn apply_batch(
    store: &StateStore,
    machine: &dyn Machine,
    commits: &AtomicU64,
    batch: &[Entry],
    pace: Pace,
) -> Result<Vec<Vec<Blob>>, Fault> {
    let db = store.db();
    let latest = db.latest(pace);
    let (_, mut membership) = db.applied_state()?;
    let mut overlay = Overlay::new(&latest);
    let mut answers = Vec::with_capacity(batch.len());
    let (mut last, mut used) = (None, None);
    for entry in batch {
        let answer = match &entry.payload {
            EntryPayload::Blank => Vec::new(),
            EntryPayload::Normal(proposals) => {
                let answers = machine.apply(&mut overlay, entry.log_id.index, &proposals.0)?;
                answers.into_iter().map(Blob::from).collect()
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
        answers.push(answer);
        last = Some(entry.log_id);
    }
    let (time, schema) = (machine.cluster_time(&overlay)?, machine.schema(&overlay)?);
    db.write(overlay.into_changes(), &AppliedRecord::new(last.as_ref(), &membership), used, pace)?;
    // Counted before those who wait for it are woken.
    commits.fetch_add(answers.iter().map(Vec::len).sum::<usize>() as u64, Ordering::Relaxed);
    store.set_applied(Applied { index: last.map(|id| id.index), time, schema });
    Ok(answers)
}

/// Takes one snapshot, in a task of its own.
pub(crate) struct Builder {
    store: Arc<StateStore>,
    snapshots: Arc<Snapshots>,
    stopper: Stopper,
    tasks: Tasks,
}

impl RaftSnapshotBuilder<TypeConfig> for Builder {
    type SnapshotData = SnapshotFiles;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let (store, snapshots) = (Arc::clone(&self.store), Arc::clone(&self.snapshots));
        let taken = blocking(&self.tasks, move || snapshots.take(&store.db())).await?;
        taken.map_err(|error| failed(&self.stopper, &error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_that_keep_failing_become_rare_and_are_made_again_once_they_succeed() {
        let (mut backoff, mut wasted) = (Backoff::default(), 0);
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
