//! Stores the replicated state, and replaces it when a snapshot is installed. Each replacement is a new database,
//! called a generation. Its applied mark is the row that records the last applied log entry and the membership.
//! `backend` abstracts the storage engine.

mod backend;
mod cache;
mod continuity;
mod corruption;
mod full_check;
mod generations;
#[cfg(feature = "simulation")]
mod model;
mod observed;
mod on_disk;
pub(crate) mod running_hash;
pub(crate) mod salvage;
#[cfg(test)]
mod tests;
mod view;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use anyhow::Context;
use parking_lot::{Mutex, MutexGuard, RwLock};

pub(crate) use self::backend::IoMode;
use self::backend::{StateRowChange, StateViewKind};
use self::cache::{CachedStateReader, StateRowCache};
use self::corruption::CheckedStateReader;
use self::full_check::FullCheckState;
pub(crate) use self::full_check::{FullCheckResult, StateVerification};
pub(crate) use self::generations::DISAGREES;
#[cfg(feature = "simulation")]
pub use self::generations::lose_writes;
use self::generations::{StateGeneration, StateGenerations};
pub(crate) use self::generations::{current_dir, move_aside, verify_blocks};
pub(crate) use self::observed::report_change;
pub use self::observed::{AppliedEntry, ObservedState, StateChanged};
use self::running_hash::RecentHashes;
use super::damage::{self, DamagedStoreError};
use super::machine::{CHECK_KEY, ReplicatedMachine};
use super::published::WatchedValue;
use super::records::{self, AppliedRecord, FullCheckRecord, UsedNodeIdsRecord};
use super::types::{LogId, StoredMembership};
use ringmaster_domain::{ClusterTime, Fault, ReadStore, Schema, Table};
use ringmaster_platform::hashing::Sha256Hasher;
use ringmaster_rocks::RocksBacklog;
use ringmaster_types::injected_bug::{InjectedBug, is_injected};

/// Keys of `Table::Meta` that start with `raft.` belong to consensus; the state machine does not touch them.
const APPLIED_KEY: &[u8] = b"raft.applied";
/// The key of the row that lists every node id ever used. It is written whenever a membership entry is applied, so it
/// is the same on all nodes and part of every snapshot.
const USED_KEY: &[u8] = b"raft.used";

/// Whether a row belongs to consensus and not to the state machine. Such rows are never compared.
fn is_local(table: Table, key: &[u8]) -> bool {
    table == Table::Meta && key.starts_with(b"raft.")
}

/// How far this node has applied the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedPosition {
    pub index: Option<u64>,
    pub time: ClusterTime,
    pub schema: Schema,
}

/// The current and former members, as far as this node has applied the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MemberRoster {
    /// Voters and learners.
    pub members: BTreeSet<u64>,
    /// Every id that a member has ever had. Ids are not reused, because the old node may have cast votes and hold
    /// entries that no other node knows about.
    pub used: BTreeSet<u64>,
}

impl MemberRoster {
    /// Once true, this stays true, because ids are not reused.
    pub(crate) fn was_removed(&self, id: u64) -> bool {
        self.used.contains(&id) && !self.members.contains(&id)
    }
}

/// Owns the current generation of the state, and replaces it.
pub(crate) struct StateStore {
    generations: StateGenerations,
    current: RwLock<Arc<StateDb>>,
    applied: WatchedValue<AppliedPosition>,
    /// Held while entries are applied or the generation is replaced.
    writer: Mutex<()>,
}

/// One generation of the state.
pub(crate) struct StateDb {
    rows: StateGeneration,
    cache: StateRowCache,
    number: u64,
    /// The sequence number of the last write. Each write stores its number as a token, from which `continuity` detects
    /// lost writes.
    token: AtomicU64,
    hashes: Mutex<RecentHashes>,
    checks: FullCheckState,
    damaged: AtomicBool,
}

impl StateStore {
    /// Opens the state in the directory `root` with RocksDB, or makes an empty one.
    ///
    /// # Errors
    /// When it cannot be opened or is damaged.
    pub(crate) fn open(
        rocks: &ringmaster_rocks::RocksOptionsFactory,
        root: PathBuf,
        node_id: u64,
        machine: &dyn ReplicatedMachine,
    ) -> anyhow::Result<Self> {
        Self::with_generations(StateGenerations::new(rocks, root), machine)
            .with_context(|| format!("cannot open the state database of node {node_id}"))
    }

    fn with_generations(generations: StateGenerations, machine: &dyn ReplicatedMachine) -> anyhow::Result<Self> {
        let db = StateDb::new(generations.open()?)?;
        let applied = db.progress(machine)?;
        generations.remove_others()?;
        let current = RwLock::new(Arc::new(db));
        Ok(Self { generations, current, applied: WatchedValue::new(applied), writer: Mutex::default() })
    }

    /// Opens the state in the directory `root` without creating, deleting or writing anything.
    ///
    /// # Errors
    /// When there is none, or it cannot be read.
    pub(crate) fn open_read_only(
        rocks: &ringmaster_rocks::RocksOptionsFactory,
        root: &Path,
    ) -> anyhow::Result<StateDb> {
        StateDb::new(generations::open_read_only(rocks, root)?)
    }

    /// The current generation. A caller keeps it for one query or one batch.
    pub(crate) fn db(&self) -> Arc<StateDb> {
        Arc::clone(&self.current.read())
    }

    pub(crate) fn applied(&self) -> AppliedPosition {
        *self.applied.get()
    }

    /// Returns when the entry is applied.
    pub(crate) async fn wait_for_applied(&self, index: u64) {
        self.applied.wait_for(|applied| (applied.index >= Some(index)).then_some(())).await;
    }

    pub(crate) fn set_applied(&self, applied: AppliedPosition) {
        self.applied.publish(applied);
    }

    pub(crate) fn backlog(&self) -> RocksBacklog {
        self.db().rows.backlog()
    }

    /// Whether the state must not be served, and waits for a snapshot from another node.
    pub(crate) fn is_damaged(&self) -> bool {
        self.current.read().is_damaged()
    }

    /// Excludes other writers. With [`IoMode::NonBlocking`], returns `None` if the lock is held.
    pub(crate) fn lock_writer(&self, mode: IoMode) -> Option<MutexGuard<'_, ()>> {
        match mode {
            IoMode::NonBlocking => self.writer.try_lock(),
            IoMode::Blocking => Some(self.writer.lock()),
        }
    }

    /// Switches to a copy of this node's own checkpoint in `source`.
    ///
    /// # Errors
    /// As [`Self::install`].
    pub(crate) fn replace(
        &self,
        source: &Path,
        expected: &AppliedRecord,
        machine: &dyn ReplicatedMachine,
    ) -> anyhow::Result<()> {
        self.install(source, expected, None, machine)
    }

    /// Switches to a copy of the checkpoint in `source`, which came from the node `sender`.
    ///
    /// # Errors
    /// When the next generation cannot be built or opened, or its applied mark is not `expected`. The old generation
    /// then stays current.
    pub(crate) fn install(
        &self,
        source: &Path,
        expected: &AppliedRecord,
        sender: Option<u64>,
        machine: &dyn ReplicatedMachine,
    ) -> anyhow::Result<()> {
        let _writer = self.lock_writer(IoMode::Blocking);
        let db = self.build(source, expected, sender)?;
        if is_injected(InjectedBug::TornSnapshotInstall) {
            // Simulates an in-place installation that is interrupted after writing the applied mark.
            self.db().write(std::iter::empty(), expected, None, IoMode::Blocking)?;
            self.set_applied(db.progress(machine)?);
            report_change(&self.db(), Vec::new);
            return Ok(());
        }
        self.switch(db, machine)
    }

    /// Builds the next generation from a checkpoint. The caller holds [`Self::lock_writer`] until [`Self::switch`].
    ///
    /// # Errors
    /// As [`Self::install`].
    pub(crate) fn build(
        &self,
        source: &Path,
        expected: &AppliedRecord,
        sender: Option<u64>,
    ) -> anyhow::Result<StateDb> {
        let db = StateDb::new(self.generations.build(source)?)?;
        anyhow::ensure!(
            db.applied_record()? == *expected,
            "the contents of the snapshot in {} do not match its applied mark: it was not installed",
            source.display()
        );
        db.change_verification(|it| *it = StateVerification { unverified: true, sender, result: None })?;
        Ok(db)
    }

    /// Makes the generation that was built last the current one.
    ///
    /// # Errors
    /// When its schema is unknown, or the disk fails.
    pub(crate) fn switch(&self, mut db: StateDb, machine: &dyn ReplicatedMachine) -> anyhow::Result<()> {
        let applied = db.progress(machine)?;
        db.number = self.db().number + 1;
        self.generations.switch()?;
        let old = {
            let mut current = self.current.write();
            std::mem::replace(&mut *current, Arc::new(db))
        };
        old.set_running_check(None);
        old.rows.retire();
        drop(old);
        report_change(&self.db(), Vec::new);
        self.set_applied(applied);
        Ok(())
    }
}

impl StateDb {
    fn new(rows: StateGeneration) -> anyhow::Result<Self> {
        let classify = |fault: Fault| damage::classify(rows.dir(), &fault.0);
        let cache = StateRowCache::load(&*rows.latest(IoMode::Blocking)).map_err(classify)?;
        let Some(token) = continuity::last(&*rows.latest(IoMode::Blocking)).map_err(classify)? else {
            return Err(DamagedStoreError::at(
                rows.dir(),
                "writes are missing, as when a write-ahead log is lost or truncated",
            ));
        };
        let (checks, token) = (FullCheckState::load(&rows), AtomicU64::new(token));
        let db = Self { rows, cache, token, checks, number: 0, hashes: Mutex::default(), damaged: false.into() };
        let hash = running_hash::stored(&db.latest(IoMode::Blocking))?;
        if let (Some(last), Some(hash)) = (db.applied_record()?.last, hash) {
            db.hashes().push(last.index, hash);
        }
        Ok(db)
    }

    /// How many generations this process had before this one.
    pub(crate) const fn number(&self) -> u64 {
        self.number
    }

    /// The running hash (a hash of all row changes so far) after each recently applied entry.
    pub(crate) fn hashes(&self) -> MutexGuard<'_, RecentHashes> {
        self.hashes.lock()
    }

    /// The last full check that a log entry requested. In a full check, all nodes hash their whole state and compare
    /// the results.
    pub(crate) fn last_check(&self) -> Result<Option<FullCheckRecord>, Fault> {
        let bytes = self.latest_cached().get(Table::Meta, CHECK_KEY)?;
        let record = bytes.map(|bytes| records::open(CHECK_KEY, &bytes)).transpose();
        record.map_err(|error| Fault(format!("the last full check in {}: {error}", self.rows.dir().display())))
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged.load(Ordering::Acquire)
    }

    /// Marks this generation as damaged for as long as it is open.
    pub(crate) fn set_damaged(&self) {
        self.damaged.store(true, Ordering::Release);
    }

    /// Marks this generation as damaged permanently, because it disagrees with a quorum.
    ///
    /// # Errors
    /// When the disk fails.
    pub(crate) fn set_disagrees(&self, reason: &str) -> anyhow::Result<()> {
        self.set_damaged();
        self.rows.set_note(DISAGREES, reason.as_bytes())
    }

    /// One consistent state to run a query on.
    pub(crate) fn view(&self) -> CheckedStateReader<'_> {
        CheckedStateReader(self, self.rows.view(StateViewKind::Normal))
    }

    /// A consistent view whose reads fail if they need the disk.
    pub(crate) fn view_cached(&self) -> CheckedStateReader<'_> {
        CheckedStateReader(self, self.rows.view(StateViewKind::Cached))
    }

    /// A consistent view for a full scan. Its reads do not evict frequently used blocks from the cache.
    pub(crate) fn view_for_scan(&self) -> CheckedStateReader<'_> {
        CheckedStateReader(self, self.rows.view(StateViewKind::FullScan))
    }

    /// The latest state, without a snapshot. It is consistent only for the thread that applies entries.
    pub(crate) fn latest(&self, mode: IoMode) -> CheckedStateReader<'_> {
        CheckedStateReader(
            self,
            Box::new(CachedStateReader { cache: &self.cache, backend: self.rows.latest(mode), fills_cache: true }),
        )
    }

    /// The latest state for other threads, which may see rows from different moments. Reads fail if they need the disk.
    pub(crate) fn latest_cached(&self) -> CheckedStateReader<'_> {
        CheckedStateReader(
            self,
            Box::new(CachedStateReader {
                cache: &self.cache,
                backend: self.rows.latest(IoMode::NonBlocking),
                fills_cache: false,
            }),
        )
    }

    /// Atomically writes rows and their applied mark.
    pub(crate) fn write(
        &self,
        changes: impl Iterator<Item = StateRowChange>,
        mark: &AppliedRecord,
        used: Option<BTreeSet<u64>>,
        mode: IoMode,
    ) -> Result<(), Fault> {
        let used = used.map(|ids| {
            let record = UsedNodeIdsRecord { ids: ids.into_iter().collect() };
            (Table::Meta, USED_KEY.to_vec(), Some(records::seal(USED_KEY, &record)))
        });
        let mark = (Table::Meta, APPLIED_KEY.to_vec(), Some(records::seal(APPLIED_KEY, mark)));
        let mut cached_changes = Vec::new();
        let token = self.token.load(Ordering::Relaxed);
        let changes = changes.chain([mark]).chain(used);
        let changes = changes.inspect(|change| {
            if StateRowCache::covers(change.0) {
                cached_changes.push(change.clone());
            }
        });
        // Tokens are read only when a generation is opened, so they bypass the cache.
        self.rows
            .write(&mut changes.chain(continuity::next(token)), mode)
            .inspect_err(|fault| self.record_fault(fault))?;
        self.token.store(token + 1, Ordering::Relaxed);
        self.cache.update(cached_changes);
        Ok(())
    }

    /// Creates a durable copy of the state in `dir`, and returns its applied mark. Entries may be applied meanwhile;
    /// the copy is from between two batches. The copied writes become durable in this database too, so the log may be
    /// purged up to a snapshot.
    pub(crate) fn checkpoint(&self, dir: &Path) -> anyhow::Result<AppliedRecord> {
        let copy = self.rows.checkpoint(dir).inspect_err(|error| self.record_fault(&Fault(format!("{error:#}"))))?;
        Ok(self.record_in(&*copy.latest(IoMode::Blocking))?)
    }

    #[cfg(test)]
    fn flush(&self, table: Table) {
        self.rows.flush(table);
    }

    pub(crate) fn applied_record(&self) -> Result<AppliedRecord, Fault> {
        self.record_in(&self.latest(IoMode::Blocking))
    }

    fn record_in(&self, store: &dyn ReadStore) -> Result<AppliedRecord, Fault> {
        match store.get(Table::Meta, APPLIED_KEY)? {
            Some(bytes) => records::open(APPLIED_KEY, &bytes).map_err(|error| self.unreadable(&error)),
            None => Ok(AppliedRecord::default()),
        }
    }

    fn unreadable(&self, error: &dyn std::fmt::Display) -> Fault {
        Fault(format!("the applied mark in {}: {error}", self.rows.dir().display()))
    }

    /// The last log entry in a view of the tables.
    pub(crate) fn applied_index(view: &dyn ReadStore) -> Result<Option<u64>, Fault> {
        let Some(bytes) = view.get(Table::Meta, APPLIED_KEY)? else { return Ok(None) };
        let record: AppliedRecord =
            records::open(APPLIED_KEY, &bytes).map_err(|error| Fault(format!("the applied mark: {error}")))?;
        Ok(record.last.map(|id| id.index))
    }

    pub(crate) fn applied_state(&self) -> Result<(Option<LogId>, StoredMembership), Fault> {
        self.applied_record()?.into_parts().map_err(|error| self.unreadable(&error))
    }

    pub(crate) fn roster(&self) -> Result<MemberRoster, Fault> {
        // Use a consistent view, or a new node that is in `used` but not yet in `members` would be told that it was
        // removed. If the block is damaged, the cached rows keep status calls working, which the rebuild needs.
        self.roster_in(&self.view()).or_else(|_| self.roster_in(&self.latest_cached()))
    }

    /// Reads the used ids first, so that a concurrent write cannot make a new member look removed.
    fn roster_in(&self, view: &dyn ReadStore) -> Result<MemberRoster, Fault> {
        let used = view.get(Table::Meta, USED_KEY)?;
        let (_, membership) = self.record_in(view)?.into_parts().map_err(|error| self.unreadable(&error))?;
        let members: BTreeSet<u64> = membership.nodes().map(|(id, _)| *id).collect();
        let mut used = match used {
            Some(bytes) => records::open::<UsedNodeIdsRecord>(USED_KEY, &bytes)
                .map_err(|error| Fault(format!("the used node ids in {}: {error}", self.rows.dir().display())))?
                .ids
                .into_iter()
                .collect(),
            None => BTreeSet::new(),
        };
        used.extend(&members);
        Ok(MemberRoster { members, used })
    }

    fn progress(&self, machine: &dyn ReplicatedMachine) -> Result<AppliedPosition, Fault> {
        machine
            .check_schema(&self.latest(IoMode::Blocking))
            .map_err(|fault| Fault(format!("{}: {}", self.rows.dir().display(), fault.0)))?;
        let index = self.applied_record()?.last.map(|id| id.index);
        // An empty database may have no clock row yet.
        let time = if index.is_some() { machine.cluster_time(&self.latest(IoMode::Blocking))? } else { ClusterTime(0) };
        Ok(AppliedPosition { index, time, schema: machine.schema(&self.latest(IoMode::Blocking))? })
    }
}

/// Returns the SHA-256 and the number of the state machine's rows. The `raft.*` rows are excluded, because they
/// describe the log.
///
/// # Errors
/// When the storage fails.
pub(crate) fn digest(store: &dyn ReadStore) -> Result<(String, u64), Fault> {
    const PAGE: usize = 1024;
    let (mut hash, mut rows) = (Sha256Hasher::new(), 0);
    let mut add = |bytes: &[u8]| {
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    };
    for table in Table::KNOWN {
        // Skip the empty tables of later schemas, so that a node with a newer release has the same digest as the others
        // until the schema is upgraded.
        if table.since() > Schema::FIRST && store.scan(table, &[], None, 1)?.is_empty() {
            continue;
        }
        add(table.name().as_bytes());
        let mut from = Vec::new();
        loop {
            let page = store.scan(table, &from, None, PAGE)?;
            for (key, value) in page.iter().filter(|(key, _)| !is_local(table, key)) {
                add(key);
                add(value);
                rows += 1;
            }
            match page.last() {
                Some((last, _)) if page.len() == PAGE => from = [&last[..], &[0]].concat(),
                _ => break,
            }
        }
    }
    Ok((hash.finish().to_string(), rows))
}
