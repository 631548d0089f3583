//! The Raft log on disk: its entries, the vote, and the purged and committed positions.
//!
//! An append returns after an unsynced write to RocksDB's write-ahead log. The entries are then readable, so openraft
//! sends them to followers during the local sync. One thread syncs for all writers; see `flusher`.
//!
//! `backend` abstracts the storage engine. All rows are sealed records (`records`).

mod discard;
mod flusher;
mod length;
mod medium;
#[cfg(feature = "simulation")]
mod model;
mod on_disk;
mod pace;
mod promise;
mod reader;
mod recent;
#[cfg(test)]
mod tests;
mod torn_tail;

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::storage::{LogState, RaftLogStorage};
use openraft::{EntryPayload, OptionalSend};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::flusher::{Flusher, FlusherOptions};
pub use self::length::KeepLog;
use self::length::Milestones;
use self::medium::{Batch, Mark, Medium};
use self::on_disk::OnDisk;
pub(crate) use self::pace::SyncPace;
use self::promise::Claim;
pub use self::promise::LogPromise;
use self::reader::Whole;
use self::recent::Recent;
use super::acknowledged::Acknowledged;
use super::damage;
use super::hooks::{Bug, RarePath};
use super::records::{self, AcknowledgedRecord, EntryRecord, LogIdRecord, RecollectionsRecord, VoteRecord};
use super::stopper::Stopper;
use super::tasks::Tasks;
use super::types::{Entry, IoFlushed, LogId, TypeConfig, Vote};
use ringmaster_domain::NodeId;
use ringmaster_telemetry::Histogram;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::record::Message;
use ringmaster_types::simulation::observe;

pub(crate) struct LogOptions {
    pub dir: PathBuf,
    /// Used in error messages.
    pub node_id: u64,
    pub max_read_bytes: usize,
    pub sync_delay: Option<Duration>,
    pub stopper: Stopper,
    /// Runs the log's blocking work.
    pub tasks: Tasks,
}

/// The Raft log. Cheap to clone; the backend closes with the last clone.
#[derive(Clone)]
pub(crate) struct LogStore(Arc<Inner>);

struct Inner {
    // Declared before the backend, so that the sync thread ends before the backend closes.
    flusher: Flusher,
    medium: Arc<dyn Medium>,
    ends: Mutex<Ends>,
    grown: Notify,
    recent: Recent,
    milestones: Mutex<Milestones>,
    max_read_bytes: usize,
    damage: Damage,
    tasks: Tasks,
    appended_bytes: Arc<AtomicU64>,
}

/// The log's bounds, vote and commit position. Cached in memory, because openraft reads them often.
#[derive(Clone, Debug, Default)]
struct Ends {
    purged: Option<LogId>,
    last: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// The value of `committed` that was last written to the disk.
    marked: Option<LogId>,
    /// The index of the first entry appended to the empty log. It is 0 except in openraft's test suite.
    begins: u64,
    /// Counts purges and truncations. Incremented before the entries are removed.
    cuts: u64,
}

impl Ends {
    /// The first index that is not purged.
    fn first(&self) -> u64 {
        self.purged.map_or(self.begins, |id| id.index + 1)
    }

    /// The part of a range that the log has.
    fn within(&self, range: Range<u64>) -> Range<u64> {
        range.start.max(self.first())..range.end.min(self.next())
    }

    /// The index after the last entry.
    fn next(&self) -> u64 {
        self.last.map_or(0, |id| id.index + 1).max(self.first())
    }
}

impl LogStore {
    /// Opens the log in RocksDB.
    ///
    /// # Errors
    /// As [`Self::with_backend`], and when RocksDB cannot be opened.
    pub(crate) fn open(shared: &ringmaster_rocks::Shared, options: LogOptions) -> anyhow::Result<Self> {
        let damage = Damage::of(&options);
        let medium = open_medium(shared, &options.dir).map_err(|error| anyhow::anyhow!(damage.explain_open(&error)))?;
        Self::on(medium, options)
    }

    /// Opens the log on a backend and verifies every entry, so that damage is found before it does harm.
    /// `ConsensusTuning::keep_log` limits the log's length.
    ///
    /// # Errors
    /// When the log cannot be read or is damaged. Nothing is deleted or repaired then.
    fn on(medium: Arc<dyn Medium>, options: LogOptions) -> anyhow::Result<Self> {
        let damage = Damage::of(&options);
        let Whole { ends, milestones, bytes } =
            reader::check_whole(&*medium).map_err(|what| anyhow::anyhow!(damage.explain(&what)))?;
        // A weak reference, so that the backend closes with the log even if the flusher is a task that ends later.
        let weak = Arc::downgrade(&medium);
        let sync = move || match weak.upgrade() {
            Some(medium) if !is_injected(InjectedBug::NoLogSync) => medium.sync(),
            Some(_) => Ok(()),
            None => Err("the Raft log is closed".to_owned()),
        };
        let LogOptions { sync_delay, stopper, max_read_bytes, tasks, .. } = options;
        Ok(Self(Arc::new(Inner {
            flusher: Flusher::start(Arc::new(sync), FlusherOptions { sync_delay, stopper }),
            medium,
            ends: Mutex::new(ends),
            grown: Notify::new(),
            recent: Recent::default(),
            milestones: Mutex::new(milestones),
            max_read_bytes,
            damage,
            tasks,
            appended_bytes: Arc::new(AtomicU64::new(bytes)),
        })))
    }

    /// Stores the vote and the purge mark with which the empty log of a recovered cluster begins. Blocks.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn initialize(self, vote: &Vote, purged: LogId) -> io::Result<()> {
        let mut batch = Batch::default();
        batch.set_mark(Mark::Vote, seal_mark(Mark::Vote, &VoteRecord::from(vote)));
        batch.set_mark(Mark::Purged, seal_mark(Mark::Purged, &LogIdRecord::from(&purged)));
        self.write(batch)?;
        if Bug::NoRecoveredLogSync.is_injected() { Ok(()) } else { self.0.medium.sync().map_err(io::Error::other) }
    }

    /// How often the log was synced since it was opened.
    pub(crate) fn syncs(&self) -> u64 {
        self.0.flusher.syncs()
    }

    /// The latency of recent syncs, or `None` if there were none.
    pub(crate) fn sync_pace(&self) -> Option<SyncPace> {
        self.0.flusher.pace()
    }

    /// The durations of all syncs since the log was opened, in seconds.
    pub(crate) fn sync_seconds(&self) -> Histogram {
        self.0.flusher.durations()
    }

    /// The bytes of entries that the log had when it was opened, plus those appended since.
    pub(crate) fn appended_bytes(&self) -> u64 {
        self.0.appended_bytes.load(Ordering::Relaxed)
    }

    /// The shared counter behind `appended_bytes`.
    pub(crate) fn appended(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.0.appended_bytes)
    }

    /// The last entry outside the retention limits on age and size. Call this once a second; the calls determine how
    /// precisely ages are known.
    pub(crate) fn outlived(&self, keep: KeepLog) -> Option<u64> {
        let (bytes, now) = (self.appended_bytes(), Instant::now());
        let mut milestones = self.0.milestones.lock();
        if let Some(last) = self.ends().last {
            milestones.pass(last.index, bytes, now);
        }
        milestones.outlived(bytes, now, keep)
    }

    /// How far this node knows the log to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.ends().committed
    }

    /// Returns once the log has an entry after `last`.
    pub(crate) async fn grows_beyond(&self, last: Option<LogId>) {
        loop {
            // Subscribe before checking, so that no append is missed.
            let grown = self.0.grown.notified();
            if self.ends().last > last {
                return;
            }
            grown.await;
        }
    }

    /// The index of the last purged entry.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.ends().purged.map(|id| id.index)
    }

    /// The index of the last entry, even if it is purged.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let ends = self.ends();
        ends.last.or(ends.purged).map(|id| id.index)
    }

    /// The vote and the last entry, synced or not, for comparison with this node's acknowledgements.
    pub(crate) fn held(&self) -> Acknowledged {
        let ends = self.ends();
        let index = ends.last.or(ends.purged).map(|id| id.index);
        ends.vote
            .as_ref()
            .map_or(Acknowledged { index, ..Acknowledged::default() }, |vote| Acknowledged::new(vote, index))
    }

    /// If the last vote elected this node, `own`, returns the synced position up to which it counts itself towards the
    /// quorum.
    pub(crate) fn leads_up_to(&self, own: NodeId) -> Option<Acknowledged> {
        let vote = self.ends().vote.filter(|vote| vote.committed && vote.leader_id.node_id == own.0)?;
        Some(Acknowledged::new(&vote, self.0.flusher.synced_upto()))
    }

    /// Reads the stored acknowledgements of the other members.
    ///
    /// # Errors
    /// When the record is damaged.
    pub(crate) fn recollections(&self) -> anyhow::Result<BTreeMap<NodeId, Acknowledged>> {
        let record = read_mark::<RecollectionsRecord>(&*self.0.medium, Mark::Recollections);
        let record = record.map_err(|what| anyhow::anyhow!(self.0.damage.explain(&what)))?;
        let points = record.into_iter().flat_map(|record| record.of);
        Ok(points
            .map(|point| {
                let AcknowledgedRecord { member, term, leader, index } = point;
                (NodeId(member), Acknowledged { term, leader, index })
            })
            .collect())
    }

    /// Writes without a sync. The record survives a crash of the process, and becomes durable with the next sync of the
    /// log.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write_recollections(&self, of: &BTreeMap<NodeId, Acknowledged>) -> io::Result<()> {
        let record = |(member, point): (&NodeId, &Acknowledged)| {
            let Acknowledged { term, leader, index } = *point;
            AcknowledgedRecord { member: member.0, term, leader, index }
        };
        let record = RecollectionsRecord { of: of.iter().map(record).collect() };
        let mut batch = Batch::default();
        batch.set_mark(Mark::Recollections, seal_mark(Mark::Recollections, &record));
        self.write(batch)
    }

    /// Whether nothing was ever stored here.
    pub(crate) fn is_pristine(&self) -> bool {
        let ends = self.ends();
        ends.vote.is_none() && ends.last.is_none()
    }

    pub(crate) fn background_errors(&self) -> u64 {
        self.0.medium.background_errors()
    }

    fn ends(&self) -> Ends {
        self.0.ends.lock().clone()
    }

    fn set_ends(&self, change: impl FnOnce(&mut Ends)) {
        change(&mut self.0.ends.lock());
    }

    /// Syncs the change that `claim` describes. `bug` is the injected bug that skips this sync.
    async fn sync(&self, bug: Bug, claim: impl FnOnce() -> Claim) -> io::Result<()> {
        if !bug.is_injected() {
            self.0.flusher.sync().await?;
        }
        observe(|| LogPromise { dir: self.0.damage.dir.clone(), claim: claim() });
        Ok(())
    }

    fn write(&self, batch: Batch) -> io::Result<()> {
        self.0.medium.write(batch).map_err(|error| {
            let dir = self.0.damage.dir.display();
            let message = damage::with_remedy(format!("cannot write to the Raft log in {dir}: {error}"));
            self.0.damage.stopper.stop(message.clone());
            io::Error::other(message)
        })
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let ends = self.ends();
        Ok(LogState { last_purged_log_id: ends.purged, last_log_id: ends.last.or(ends.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut batch = Batch::default();
        let record = || seal_mark(Mark::Vote, &VoteRecord::from(vote));
        batch.set_mark(Mark::Vote, record());
        self.write(batch)?;
        self.sync(Bug::NoVoteSync, || Claim::Mark(Mark::Vote, record())).await?;
        self.set_ends(|ends| ends.vote = Some(*vote));
        RarePath::VoteSaved.reached();
        Ok(())
    }

    /// The commit mark is written with the next append, because it only saves work at startup. A stale mark is
    /// harmless: the state stores its applied index, and the leader sends the commit index.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.set_ends(|ends| ends.committed = committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = Batch::default();
        let (mut recent, mut first, mut last) = (Vec::new(), None, None);
        for entry in entries {
            let index = entry.log_id.index;
            if matches!(&entry.payload, EntryPayload::Membership(change) if change.get_joint_config().len() > 1) {
                RarePath::JointMembership.reached();
            }
            first.get_or_insert(index);
            last = Some(entry.log_id);
            let record = records::seal(&index.to_be_bytes(), &EntryRecord::from(&entry));
            recent.push((entry, record.len()));
            batch.put(index, record);
        }
        self.set_ends(|ends| {
            if let Some(id) = ends.committed.filter(|id| ends.marked.replace(*id) != Some(*id)) {
                batch.set_mark(Mark::Committed, seal_mark(Mark::Committed, &LogIdRecord::from(&id)));
            }
        });
        self.0.appended_bytes.fetch_add(batch.entry_bytes(), Ordering::Relaxed);
        self.write(batch)?;
        self.0.recent.append(recent);
        if let (Some(first), Some(last)) = (first, last) {
            self.set_ends(|ends| {
                if ends.last.replace(last).is_none() {
                    ends.begins = first;
                }
            });
        }
        self.0.grown.notify_waiters();
        self.0.flusher.sync_then(callback, last.map(|id| id.index));
        Ok(())
    }

    /// Syncs immediately, because the next step may be to install a snapshot, which does not sync this log. If a power
    /// failure then undid the truncation, the log would contradict the state and the node could not start. Truncations
    /// are rare: they follow a change of leader.
    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        // Update the positions first, so that no reader mistakes the missing entries for damage.
        self.set_ends(|ends| {
            let cut = last.or(ends.purged);
            if ends.last.map(|id| id.index) > cut.map(|id| id.index) {
                ends.last = cut;
            }
            ends.cuts += 1;
        });
        let cut = last.map_or(0, |id| id.index + 1);
        self.0.recent.cut(cut);
        let mut batch = Batch::default();
        batch.delete(cut..u64::MAX);
        self.write(batch)?;
        self.sync(Bug::NoTruncationSync, || Claim::NoEntryFrom(cut)).await?;
        self.0.flusher.cut(last.map(|id| id.index));
        RarePath::LogTruncated.reached();
        Ok(())
    }

    /// Entries that come back after a power failure are below the purge mark or are purged again.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.set_ends(|ends| {
            ends.purged = Some(upto);
            if ends.last.is_none_or(|last| last.index < upto.index) {
                ends.last = Some(upto);
            }
            ends.cuts += 1;
        });
        let end = upto.index + 1;
        let mut batch = Batch::default();
        let record = || seal_mark(Mark::Purged, &LogIdRecord::from(&upto));
        batch.set_mark(Mark::Purged, record());
        batch.delete(0..end);
        self.write(batch)?;
        // Sync the mark before reclaiming space. The backend may delete files durably, and missing entries above an old
        // mark count as damage.
        self.sync(Bug::NoPurgeSync, || Claim::Mark(Mark::Purged, record())).await?;
        // Reclaiming may delete many files and sync, so it runs off Raft's thread. It is awaited so that no detached
        // task keeps the backend open. If the node stops first, the next purge reclaims the space.
        let medium = Arc::clone(&self.0.medium);
        let _ = self.0.tasks.blocking(move || medium.reclaim(end)).await;
        RarePath::LogPurged.reached();
        Ok(())
    }
}

/// Explains damage of the log to the operator, and stops the process.
struct Damage {
    dir: PathBuf,
    node_id: u64,
    stopper: Stopper,
}

impl Damage {
    fn of(options: &LogOptions) -> Self {
        Self { dir: options.dir.clone(), node_id: options.node_id, stopper: options.stopper.clone() }
    }

    fn explain(&self, what: &str) -> String {
        damage::explain("Raft log", &self.dir, self.node_id, what)
    }

    fn explain_open(&self, error: &anyhow::Error) -> String {
        match error.downcast_ref::<damage::Damaged>() {
            Some(damaged) => self.explain(&damaged.what),
            None => format!("cannot open the Raft log: {error:#}"),
        }
    }

    /// Stops the process, and returns the error that makes openraft stop.
    fn report(&self, what: &str) -> io::Error {
        let message = self.explain(what);
        self.stopper.stop(message.clone());
        io::Error::other(message)
    }
}

fn open_medium(shared: &ringmaster_rocks::Shared, dir: &Path) -> anyhow::Result<Arc<dyn Medium>> {
    #[cfg(feature = "simulation")]
    if ringmaster_platform::host::is_simulated() {
        return Ok(Arc::new(model::Model::open(dir)?));
    }
    Ok(Arc::new(OnDisk::open(shared, dir)?))
}

fn seal_mark(mark: Mark, record: &impl Message) -> Vec<u8> {
    records::seal(mark.key(), record)
}

fn read_mark<M: Message>(medium: &dyn Medium, mark: Mark) -> Result<Option<M>, String> {
    let name = String::from_utf8_lossy(mark.key());
    let bytes = medium.mark(mark).map_err(|error| format!("mark {name}: {error}"))?;
    bytes.map(|bytes| records::open(mark.key(), &bytes).map_err(|error| format!("mark {name}: {error}"))).transpose()
}
