//! The Raft log on disk: its entries, the vote, and the purged and committed positions.
//!
//! An append returns after an unsynced write to RocksDB's write-ahead log. The entries are then readable, so openraft
//! sends them to followers during the local sync. One thread syncs for all writers; see `flusher`.
//!
//! `backend` abstracts the storage engine. Every row has a version and a checksum (`records`). The rows other than
//! entries, such as the vote and the purged position, are called marks.

mod backend;
mod discard;
mod flusher;
#[cfg(feature = "simulation")]
mod model;
mod on_disk;
mod promise;
mod reader;
mod recent;
mod retention;
mod sync_latency;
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

use self::backend::{LogBackend, LogBatch, LogMark};
use self::flusher::{LogFlusher, LogFlusherOptions};
use self::on_disk::RocksLogBackend;
use self::promise::DurabilityClaim;
pub use self::promise::LogPromise;
use self::reader::VerifiedLog;
use self::recent::LogTailCache;
use self::retention::LogMilestones;
pub use self::retention::LogRetention;
pub(crate) use self::sync_latency::SyncLatency;
use super::acknowledged::AckPosition;
use super::damage;
use super::hooks::{ConsensusBug, ConsensusRarePath};
use super::records::{self, EntryRecord, LogIdRecord, PeerAckRecord, PeerAcksRecord, VoteRecord};
use super::stopper::NodeStopper;
use super::tasks::TaskSpawner;
use super::types::{IoFlushed, LogId, RaftEntry, TypeConfig, Vote};
use ringmaster_domain::NodeId;
use ringmaster_telemetry::Histogram;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};
use ringmaster_types::record::RecordMessage;
use ringmaster_types::simulation::observe;

pub(crate) struct RaftLogOptions {
    pub dir: PathBuf,
    /// Used in error messages.
    pub node_id: u64,
    pub max_read_bytes: usize,
    pub sync_delay: Option<Duration>,
    pub stopper: NodeStopper,
    /// Runs the log's blocking work.
    pub tasks: TaskSpawner,
}

/// The Raft log. Cheap to clone; the backend closes with the last clone.
#[derive(Clone)]
pub(crate) struct LogStore(Arc<LogStoreInner>);

struct LogStoreInner {
    // Declared before the backend, so that the sync thread ends before the backend closes.
    flusher: LogFlusher,
    backend: Arc<dyn LogBackend>,
    positions: Mutex<LogPositions>,
    grown: Notify,
    recent: LogTailCache,
    milestones: Mutex<LogMilestones>,
    max_read_bytes: usize,
    damage: LogDamageReporter,
    tasks: TaskSpawner,
    appended_bytes: Arc<AtomicU64>,
}

/// The log's bounds, vote and commit position. Cached in memory, because openraft reads them often.
#[derive(Clone, Debug, Default)]
struct LogPositions {
    purged: Option<LogId>,
    last: Option<LogId>,
    vote: Option<Vote>,
    committed: Option<LogId>,
    /// The value of `committed` that was last written to the disk.
    stored_committed: Option<LogId>,
    /// The index of the first entry appended to the empty log. It is 0 except in openraft's test suite.
    start_index: u64,
    /// Counts purges and truncations. Incremented before the entries are removed.
    removals: u64,
}

impl LogPositions {
    /// The first index that is not purged.
    fn first(&self) -> u64 {
        self.purged.map_or(self.start_index, |id| id.index + 1)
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
    pub(crate) fn open(rocks: &ringmaster_rocks::RocksOptionsFactory, options: RaftLogOptions) -> anyhow::Result<Self> {
        let damage = LogDamageReporter::new(&options);
        let backend =
            open_backend(rocks, &options.dir).map_err(|error| anyhow::anyhow!(damage.explain_open(&error)))?;
        Self::with_backend(backend, options)
    }

    /// Opens the log on a backend and verifies every entry, so that damage is found before it does harm.
    /// `ConsensusTuning::keep_log` limits the log's length.
    ///
    /// # Errors
    /// When the log cannot be read or is damaged. Nothing is deleted or repaired then.
    fn with_backend(backend: Arc<dyn LogBackend>, options: RaftLogOptions) -> anyhow::Result<Self> {
        let damage = LogDamageReporter::new(&options);
        let VerifiedLog { positions, milestones, bytes } =
            reader::verify_log(&*backend).map_err(|what| anyhow::anyhow!(damage.explain(&what)))?;
        // A weak reference, so that the backend closes with the log even if the flusher is a task that ends later.
        let weak = Arc::downgrade(&backend);
        let sync = move || match weak.upgrade() {
            Some(backend) if !is_injected(InjectedBug::NoLogSync) => backend.sync(),
            Some(_) => Ok(()),
            None => Err("the Raft log is closed".to_owned()),
        };
        let RaftLogOptions { sync_delay, stopper, max_read_bytes, tasks, .. } = options;
        Ok(Self(Arc::new(LogStoreInner {
            flusher: LogFlusher::start(Arc::new(sync), LogFlusherOptions { sync_delay, stopper }),
            backend,
            positions: Mutex::new(positions),
            grown: Notify::new(),
            recent: LogTailCache::default(),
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
        let mut batch = LogBatch::default();
        batch.set_mark(LogMark::Vote, seal_mark(LogMark::Vote, &VoteRecord::from(vote)));
        batch.set_mark(LogMark::Purged, seal_mark(LogMark::Purged, &LogIdRecord::from(&purged)));
        self.write(batch)?;
        if ConsensusBug::NoRecoveredLogSync.is_injected() {
            Ok(())
        } else {
            self.0.backend.sync().map_err(io::Error::other)
        }
    }

    /// How often the log was synced since it was opened.
    pub(crate) fn syncs(&self) -> u64 {
        self.0.flusher.syncs()
    }

    /// The latency of recent syncs, or `None` if there were none.
    pub(crate) fn sync_latency(&self) -> Option<SyncLatency> {
        self.0.flusher.latency()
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
    pub(crate) fn last_expired(&self, retention: LogRetention) -> Option<u64> {
        let (bytes, now) = (self.appended_bytes(), Instant::now());
        let mut milestones = self.0.milestones.lock();
        if let Some(last) = self.positions().last {
            milestones.record(last.index, bytes, now);
        }
        milestones.last_expired(bytes, now, retention)
    }

    /// How far this node knows the log to be committed.
    pub(crate) fn committed(&self) -> Option<LogId> {
        self.positions().committed
    }

    /// Returns once the log has an entry after `last`.
    pub(crate) async fn wait_for_entry_after(&self, last: Option<LogId>) {
        loop {
            // Subscribe before checking, so that no append is missed.
            let grown = self.0.grown.notified();
            if self.positions().last > last {
                return;
            }
            grown.await;
        }
    }

    /// The index of the last purged entry.
    pub(crate) fn purged_index(&self) -> Option<u64> {
        self.positions().purged.map(|id| id.index)
    }

    /// The index of the last entry, even if it is purged.
    pub(crate) fn last_index(&self) -> Option<u64> {
        let positions = self.positions();
        positions.last.or(positions.purged).map(|id| id.index)
    }

    /// The vote and the last entry, synced or not, for comparison with this node's acknowledgements.
    pub(crate) fn stored_position(&self) -> AckPosition {
        let positions = self.positions();
        let index = positions.last.or(positions.purged).map(|id| id.index);
        positions
            .vote
            .as_ref()
            .map_or(AckPosition { index, ..AckPosition::default() }, |vote| AckPosition::new(vote, index))
    }

    /// If the last vote elected this node, `own`, returns the synced position up to which it counts itself towards the
    /// quorum.
    pub(crate) fn leads_up_to(&self, own: NodeId) -> Option<AckPosition> {
        let vote = self.positions().vote.filter(|vote| vote.committed && vote.leader_id.node_id == own.0)?;
        Some(AckPosition::new(&vote, self.0.flusher.synced_upto()))
    }

    /// Reads the stored acknowledgements of the other members.
    ///
    /// # Errors
    /// When the record is damaged.
    pub(crate) fn read_peer_acks(&self) -> anyhow::Result<BTreeMap<NodeId, AckPosition>> {
        let record = read_mark::<PeerAcksRecord>(&*self.0.backend, LogMark::PeerAcks);
        let record = record.map_err(|what| anyhow::anyhow!(self.0.damage.explain(&what)))?;
        let acks = record.into_iter().flat_map(|record| record.of);
        Ok(acks
            .map(|ack| {
                let PeerAckRecord { member, term, leader, index } = ack;
                (NodeId(member), AckPosition { term, leader, index })
            })
            .collect())
    }

    /// Writes without a sync. The record survives a process crash, and becomes durable with the next log sync.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn write_peer_acks(&self, acks: &BTreeMap<NodeId, AckPosition>) -> io::Result<()> {
        let record = |(member, ack): (&NodeId, &AckPosition)| {
            let AckPosition { term, leader, index } = *ack;
            PeerAckRecord { member: member.0, term, leader, index }
        };
        let record = PeerAcksRecord { of: acks.iter().map(record).collect() };
        let mut batch = LogBatch::default();
        batch.set_mark(LogMark::PeerAcks, seal_mark(LogMark::PeerAcks, &record));
        self.write(batch)
    }

    /// Whether nothing was ever stored here.
    pub(crate) fn is_pristine(&self) -> bool {
        let positions = self.positions();
        positions.vote.is_none() && positions.last.is_none()
    }

    pub(crate) fn background_errors(&self) -> u64 {
        self.0.backend.background_errors()
    }

    fn positions(&self) -> LogPositions {
        self.0.positions.lock().clone()
    }

    fn update_positions(&self, change: impl FnOnce(&mut LogPositions)) {
        change(&mut self.0.positions.lock());
    }

    /// Syncs the change that `claim` describes. `bug` is the injected bug that skips this sync.
    async fn sync(&self, bug: ConsensusBug, claim: impl FnOnce() -> DurabilityClaim) -> io::Result<()> {
        if !bug.is_injected() {
            self.0.flusher.sync().await?;
        }
        observe(|| LogPromise { dir: self.0.damage.dir.clone(), claim: claim() });
        Ok(())
    }

    fn write(&self, batch: LogBatch) -> io::Result<()> {
        self.0.backend.write(batch).map_err(|error| {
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
        let positions = self.positions();
        Ok(LogState { last_purged_log_id: positions.purged, last_log_id: positions.last.or(positions.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut batch = LogBatch::default();
        let record = || seal_mark(LogMark::Vote, &VoteRecord::from(vote));
        batch.set_mark(LogMark::Vote, record());
        self.write(batch)?;
        self.sync(ConsensusBug::NoVoteSync, || DurabilityClaim::Mark(LogMark::Vote, record())).await?;
        self.update_positions(|positions| positions.vote = Some(*vote));
        ConsensusRarePath::VoteSaved.reached();
        Ok(())
    }

    /// The commit mark is written with the next append, because it only saves work at startup. A stale mark is
    /// harmless: the state stores its applied index, and the leader sends the commit index.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.update_positions(|positions| positions.committed = committed);
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.committed())
    }

    async fn append<I>(&mut self, entries: I, callback: IoFlushed) -> io::Result<()>
    where
        I: IntoIterator<Item = RaftEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut batch = LogBatch::default();
        let (mut recent, mut first, mut last) = (Vec::new(), None, None);
        for entry in entries {
            let index = entry.log_id.index;
            if matches!(&entry.payload, EntryPayload::Membership(change) if change.get_joint_config().len() > 1) {
                ConsensusRarePath::JointMembership.reached();
            }
            first.get_or_insert(index);
            last = Some(entry.log_id);
            let record = records::seal(&index.to_be_bytes(), &EntryRecord::from(&entry));
            recent.push((entry, record.len()));
            batch.put(index, record);
        }
        self.update_positions(|positions| {
            if let Some(id) = positions.committed.filter(|id| positions.stored_committed.replace(*id) != Some(*id)) {
                batch.set_mark(LogMark::Committed, seal_mark(LogMark::Committed, &LogIdRecord::from(&id)));
            }
        });
        self.0.appended_bytes.fetch_add(batch.entry_bytes(), Ordering::Relaxed);
        self.write(batch)?;
        self.0.recent.append(recent);
        if let (Some(first), Some(last)) = (first, last) {
            self.update_positions(|positions| {
                if positions.last.replace(last).is_none() {
                    positions.start_index = first;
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
        self.update_positions(|positions| {
            let cut = last.or(positions.purged);
            if positions.last.map(|id| id.index) > cut.map(|id| id.index) {
                positions.last = cut;
            }
            positions.removals += 1;
        });
        let cut = last.map_or(0, |id| id.index + 1);
        self.0.recent.truncate(cut);
        let mut batch = LogBatch::default();
        batch.delete(cut..u64::MAX);
        self.write(batch)?;
        self.sync(ConsensusBug::NoTruncationSync, || DurabilityClaim::NoEntryFrom(cut)).await?;
        self.0.flusher.truncate(last.map(|id| id.index));
        ConsensusRarePath::LogTruncated.reached();
        Ok(())
    }

    /// Deletes the entries up to `upto`. If a power failure restores them, they are either ignored, because they are
    /// below the stored purge mark, or purged again.
    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        self.update_positions(|positions| {
            positions.purged = Some(upto);
            if positions.last.is_none_or(|last| last.index < upto.index) {
                positions.last = Some(upto);
            }
            positions.removals += 1;
        });
        let end = upto.index + 1;
        let mut batch = LogBatch::default();
        let record = || seal_mark(LogMark::Purged, &LogIdRecord::from(&upto));
        batch.set_mark(LogMark::Purged, record());
        batch.delete(0..end);
        self.write(batch)?;
        // Sync the mark before reclaiming space. The backend may delete files durably, and missing entries above an old
        // mark count as damage.
        self.sync(ConsensusBug::NoPurgeSync, || DurabilityClaim::Mark(LogMark::Purged, record())).await?;
        // Reclaiming may delete many files and sync, so it runs off Raft's thread. It is awaited so that no detached
        // task keeps the backend open. If the node stops first, the next purge reclaims the space.
        let backend = Arc::clone(&self.0.backend);
        let _ = self.0.tasks.blocking(move || backend.reclaim(end)).await;
        ConsensusRarePath::LogPurged.reached();
        Ok(())
    }
}

/// Explains damage of the log to the operator, and stops the process.
struct LogDamageReporter {
    dir: PathBuf,
    node_id: u64,
    stopper: NodeStopper,
}

impl LogDamageReporter {
    fn new(options: &RaftLogOptions) -> Self {
        Self { dir: options.dir.clone(), node_id: options.node_id, stopper: options.stopper.clone() }
    }

    fn explain(&self, what: &str) -> String {
        damage::explain("Raft log", &self.dir, self.node_id, what)
    }

    fn explain_open(&self, error: &anyhow::Error) -> String {
        match error.downcast_ref::<damage::DamagedStoreError>() {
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

fn open_backend(rocks: &ringmaster_rocks::RocksOptionsFactory, dir: &Path) -> anyhow::Result<Arc<dyn LogBackend>> {
    #[cfg(feature = "simulation")]
    if ringmaster_platform::host::is_simulated() {
        return Ok(Arc::new(model::SimulatedLogBackend::open(dir)?));
    }
    Ok(Arc::new(RocksLogBackend::open(rocks, dir)?))
}

fn seal_mark(mark: LogMark, record: &impl RecordMessage) -> Vec<u8> {
    records::seal(mark.key(), record)
}

fn read_mark<M: RecordMessage>(backend: &dyn LogBackend, mark: LogMark) -> Result<Option<M>, String> {
    let name = String::from_utf8_lossy(mark.key());
    let bytes = backend.mark(mark).map_err(|error| format!("mark {name}: {error}"))?;
    bytes.map(|bytes| records::open(mark.key(), &bytes).map_err(|error| format!("mark {name}: {error}"))).transpose()
}
