//! Disaster recovery: makes the data directory of a stopped node a single-node cluster. It raises the cluster's
//! generation, a counter that excludes the old nodes.
//!
//! A [`PreparedRecovery`] builds a state in a staging folder, from the node's own files or from a backup's index, and
//! leaves the node's files untouched. [`PreparedRecovery::commit`] then rewrites `node.json`, which is the commit
//! point, and swaps the folders. A node does not start between the two; [`finish`] completes the swap after a crash.
//!
//! Everything here blocks. Start with [`PreparedRecovery::from_node`].

mod source;
mod staging;

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use openraft::vote::RaftLeaderId;

use self::staging::RecoveryStagingDir;
use super::formation::{FormedCluster, NodeDataDir, NodeIdentity, RecoveryLineage};
use super::hooks::ConsensusRarePath;
use super::log::LogPromise;
use super::machine::{DomainMachine, ReplicatedMachine};
use super::options::ClusterMember;
use super::records::AppliedRecord;
use super::snapshot::SnapshotStore;
use super::state::{IoMode, StateStore};
use super::types::{LeaderId, LogId, Membership, NodeAddresses, StoredMembership, Vote};
use super::{damage, files};
use ringmaster_domain::rows::{Server, WrappedKey};
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::terms::Policy;
use ringmaster_domain::{ClusterId, NodeId, ReadStore, Schema, Sha256, StoreOverlay, WallTime, check, query, recovery};
use ringmaster_types::Generation;
use ringmaster_types::simulation::observe;

/// A data directory's identity and recovery history, from `node.json`.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NodeRecoveryStatus {
    pub node_id: NodeId,
    /// `None` if the node never belonged to a cluster.
    pub cluster_id: Option<ClusterId>,
    pub generation: Generation,
    /// The generation that made the node stop, because it is newer than the node's own or comes from a competing
    /// recovery.
    pub superseded_by: Option<Generation>,
    /// A committed recovery was interrupted; see [`finish`].
    pub unfinished: bool,
    /// The SHA-256 of the backup index from which this generation was restored.
    pub restored_from: Option<String>,
}

/// Reads `node.json`, whether or not the node runs. Returns `None` if there is none.
///
/// # Errors
/// When it cannot be read.
pub fn read_status(dir: &Path) -> anyhow::Result<Option<NodeRecoveryStatus>> {
    Ok(NodeDataDir::stored(dir)?.map(|identity| NodeRecoveryStatus {
        node_id: identity.node_id,
        cluster_id: identity.cluster.map(|formed| formed.id),
        generation: identity.lineage.generation,
        superseded_by: identity.lineage.superseded_by,
        unfinished: identity.lineage.unfinished,
        restored_from: identity.lineage.restored_from,
    }))
}

/// Describes the state from which a recovery would continue.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct RecoverySummary {
    /// The term and index of the last log entry in the state. Of two survivors, the greater pair is the newer one.
    pub last_entry: (u64, u64),
    /// The highest index that the node knew to be committed. Later entries may never have been acknowledged.
    pub committed_index: u64,
    /// Voters and learners.
    pub members: Vec<ClusterMember>,
    pub servers: Vec<Server>,
    /// The highest generation counter that the node or its state has seen.
    pub counter: u32,
    /// The state comes from a recovery that no operator has accepted yet by turning safe mode off.
    pub is_freshly_recovered: bool,
    /// Damage that the recovery works around, and broken invariants, each in a sentence.
    pub warnings: Vec<String>,
    /// The data that was dropped or moved when the readable rows of a damaged state were salvaged, one sentence per
    /// item.
    pub losses: Vec<String>,
}

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct CompletedRecovery {
    pub generation: Generation,
    /// The folder with the replaced log, state and identity, if the data directory had any.
    pub replaced_dir: Option<PathBuf>,
}

/// A prepared recovery. It holds the lock of the data directory; dropping it leaves that directory as it was.
pub struct PreparedRecovery {
    summary: RecoverySummary,
    identity: NodeIdentity,
    cluster_id: ClusterId,
    reason: SafeModeReason,
    /// The highest term that the node has voted in.
    term: u64,
    data_key: Option<WrappedKey>,
    // Fields are dropped in this order: the database closes before its folder is removed, and the data directory is
    // unlocked last.
    state: StateStore,
    staging: RecoveryStagingDir,
    data: NodeDataDir,
}

fn machine() -> DomainMachine {
    DomainMachine::new(Policy::default())
}

impl PreparedRecovery {
    /// Applies a node's whole log to a copy of its state. With `without_log`, the log is not used.
    ///
    /// # Errors
    /// When `dir` is not the data directory of a stopped node of a cluster, or no complete state can be built from it.
    pub fn from_node(dir: &Path, without_log: bool) -> anyhow::Result<Self> {
        Self::prepare(dir, without_log, None)
    }

    /// As [`Self::from_node`], but if no complete state can be built, it skips unreadable rows and lists the losses in
    /// the summary. `wall` is the current time. It does not work in the simulator.
    ///
    /// # Errors
    /// When `dir` is not the data directory of a stopped node of a cluster, or none of its databases opens.
    pub fn salvage(dir: &Path, without_log: bool, wall: WallTime) -> anyhow::Result<Self> {
        Self::prepare(dir, without_log, Some(wall))
    }

    fn prepare(dir: &Path, without_log: bool, salvage_at: Option<WallTime>) -> anyhow::Result<Self> {
        let absent = || format!("{} is not the data directory of a directory node", dir.display());
        // Check for a data directory before taking the lock, which would create files in an unrelated folder.
        NodeDataDir::stored(dir)?.with_context(absent)?;
        let data = staging::lock(dir)?;
        let mut identity = NodeDataDir::stored(dir)?.with_context(absent)?;
        ensure!(!identity.lineage.unfinished, "an earlier recovery of {} is unfinished", dir.display());
        let Some(FormedCluster { id: cluster_id, .. }) = identity.cluster else {
            bail!("node {} never belonged to a cluster, so {} holds no index", identity.node_id, dir.display())
        };
        let staging = RecoveryStagingDir::create(dir)?;
        let mut summary = RecoverySummary::default();
        let log = source::stage_log(dir, &staging, identity.node_id);
        let (term, log_end) = log.as_ref().map_or((0, None), |log| (log.stored_position().term, log.last_index()));
        let log = match log {
            log if without_log => {
                let readable =
                    |_| format!("it is readable up to entry {}, so omit --without-log", log_end.unwrap_or(0));
                let detail = log.map_or_else(|error| format!("{error:#}"), readable);
                summary
                    .warnings
                    .push(format!("the Raft log is not used, so changes that only it holds are lost: {detail}"));
                None
            }
            Ok(log) => Some(log),
            Err(error) => bail!(
                "the Raft log cannot be read ({error:#}). Check that its disk is mounted, or choose another node. As a \
                 last resort, --without-log recovers from the state alone"
            ),
        };
        let state = match (source::replay(dir, &staging, identity.node_id, log.as_ref(), &mut summary), salvage_at) {
            (Ok(state), _) => state,
            (Err(error), None) => bail!("{error:#}. Prefer another node or a recent backup. {}", damage::LAST_RESORT),
            (Err(error), Some(wall)) => {
                summary.warnings.push(format!("{error:#}"));
                source::salvage((dir, &staging), &identity, log.as_ref(), wall, &mut summary)?
            }
        };
        drop(log);
        if identity.removed {
            summary.warnings.push("this node was removed from the cluster, and lacks every change since".to_owned());
        }
        if let Some(lost_ack) = identity.lost_ack {
            summary.warnings.push(format!("this node's disk was rolled back: it had acknowledged {lost_ack}"));
        }
        let (last, membership) = state.db().applied_state()?;
        summary.last_entry = last.map_or((term, log_end.unwrap_or(0)), |id| (id.committed_leader_id().term, id.index));
        let member = |(id, node): (&u64, &NodeAddresses)| ClusterMember {
            id: NodeId(*id),
            url: node.url.clone(),
            peer: node.peer.clone(),
        };
        summary.members = membership.nodes().map(member).collect();
        let seen = identity.lineage.superseded_by.unwrap_or_default();
        summary.counter = identity.lineage.generation.counter().max(seen.counter());
        identity.lineage.restored_from = None;
        let reason = SafeModeReason::Recovered;
        Self { summary, identity, cluster_id, reason, term, data_key: None, state, staging, data }.summarized()
    }

    /// Loads the rows of a backup's index, which was taken at log entry `applied_index` and has the digest `sha256`,
    /// for a node whose data directory is empty or absent.
    ///
    /// # Errors
    /// When `dir` holds anything, or the rows cannot be read or written.
    pub fn from_index(
        dir: &Path,
        node_id: NodeId,
        rows: &dyn ReadStore,
        (applied_index, sha256): (u64, Sha256),
    ) -> anyhow::Result<Self> {
        let cluster = query::cluster_info(rows)?.context("the index has no cluster record")?;
        staging::ensure_vacant(dir)?;
        let data = staging::lock(dir)?;
        staging::ensure_vacant(dir)?;
        let staging = RecoveryStagingDir::create(dir)?;
        let state = source::load(rows, &staging, node_id)?;
        let identity = NodeIdentity {
            node_id,
            cluster_name: cluster.name,
            cluster: None,
            removed: false,
            promised: Schema::FIRST,
            lost_ack: None,
            lineage: RecoveryLineage { restored_from: Some(sha256.to_string()), ..RecoveryLineage::default() },
        };
        let summary = RecoverySummary {
            last_entry: (0, applied_index),
            committed_index: applied_index,
            ..RecoverySummary::default()
        };
        let (cluster_id, reason) = (cluster.cluster_id, SafeModeReason::IndexRestored);
        Self { summary, identity, cluster_id, reason, term: 0, data_key: None, state, staging, data }.summarized()
    }

    /// Completes the summary from the staged state.
    fn summarized(mut self) -> anyhow::Result<Self> {
        let db = self.state.db();
        let view = db.view_for_scan();
        ensure!(
            query::cluster_info(&view)?.is_some_and(|cluster| cluster.cluster_id == self.cluster_id),
            "{} holds no index of cluster {}: choose another node, or restore a backup (docs/operate/recovery.md)",
            self.data.path().display(),
            self.cluster_id
        );
        self.summary.servers = query::servers(&view)?;
        self.summary.is_freshly_recovered = safe_mode::causes(&view)?
            .iter()
            .any(|cause| matches!(cause.reason, SafeModeReason::Recovered | SafeModeReason::IndexRestored));
        self.summary.counter = self.summary.counter.max(recovery::generation_counter(&view)?);
        let violations = check(&view).context("the state cannot be read")?;
        if let Some(first) = violations.first() {
            self.summary.warnings.push(format!(
                "the index has {} broken invariants, so prefer another node or backup; the first is {}: {}",
                violations.len(),
                first.invariant,
                first.detail
            ));
        }
        Ok(self)
    }

    pub const fn summary(&self) -> &RecoverySummary {
        &self.summary
    }

    /// Replaces the wrapped data key in the recovered state.
    pub fn rewrap_data_key(&mut self, key: WrappedKey) {
        self.data_key = Some(key);
    }

    /// Makes the node the only member of `generation`, at the addresses of `own`, with safe mode on. `wall` is the
    /// current time.
    ///
    /// # Errors
    /// When the disk fails. The data directory is then either unchanged or waits for [`finish`].
    pub fn commit(
        self,
        generation: Generation,
        own: ClusterMember,
        wall: WallTime,
    ) -> anyhow::Result<CompletedRecovery> {
        ensure!(
            own.id == self.identity.node_id,
            "node {} cannot be recovered as node {}",
            self.identity.node_id,
            own.id
        );
        ensure!(generation.counter() > self.summary.counter, "generation {generation} is not new");
        let (last, schema) = self.begin_generation(generation, &own, wall)?;
        // New members receive this snapshot, since the new log has no entries.
        SnapshotStore::open(self.staging.join("snapshots"))?.take(&self.state.db())?;
        let vote = Vote::new_committed(last.committed_leader_id().term, own.id.0);
        source::open_log(self.staging.join("raft"), own.id)?.initialize(&vote, last)?;
        drop(self.state);
        let lineage = RecoveryLineage { generation, superseded_by: None, unfinished: true, ..self.identity.lineage };
        let identity = NodeIdentity {
            cluster: Some(FormedCluster { id: self.cluster_id, members: vec![own] }),
            removed: false,
            promised: self.identity.promised.max(schema),
            lost_ack: None,
            lineage,
            ..self.identity
        };
        if !self.summary.losses.is_empty() {
            let path = self.data.path().join(format!("losses-{generation}.txt"));
            files::write_atomically(&path, |file| writeln!(file, "{}", self.summary.losses.join("\n")))?;
        }
        self.staging.seal(self.data.path())?;
        self.data.save(&identity)?;
        let recovered = swap(&self.data, identity)?;
        observe(|| LogPromise::of_vote(self.data.path().join("raft"), &vote));
        Ok(recovered)
    }

    /// Writes the new generation's rows and membership into the staged state. Returns its last log id and schema.
    fn begin_generation(
        &self,
        generation: Generation,
        own: &ClusterMember,
        wall: WallTime,
    ) -> anyhow::Result<(LogId, Schema)> {
        let (db, machine) = (self.state.db(), machine());
        let (term, index) = self.summary.last_entry;
        let latest = db.latest(IoMode::Blocking);
        let mut rows = StoreOverlay::new(&latest);
        for to in (machine.schema(&rows)?.next().0..=Schema::THIRD.0).map(Schema) {
            let (raise, at) = (machine.upgrade_proposal(to), machine.cluster_time(&rows)?);
            let entry = machine.stamp(at, wall, &mut std::iter::once(&raise[..]), to)?;
            machine.apply(&mut rows, index, &entry)?;
        }
        let schema = machine.schema(&rows)?;
        ensure!(schema >= Schema::THIRD, "the state cannot be upgraded from schema {schema}");
        let detail = match self.reason {
            SafeModeReason::IndexRestored => format!("the index was restored from the backup of log entry {index}"),
            _ if !self.summary.losses.is_empty() => {
                format!("the index was salvaged: see losses-{generation}.txt in the data directory of node {}", own.id)
            }
            _ => format!("the cluster was recovered from node {} at log entry {index}", own.id),
        };
        let distance = recovery::begin_generation(&mut rows, generation.counter(), wall, self.reason, &detail)?;
        if let Some(key) = &self.data_key {
            recovery::rewrap_data_key(&mut rows, key)?;
        }
        // The log index skips ahead, because backups are ordered by it and the lost nodes may have reached a higher
        // index than this one.
        let last = LogId::new(LeaderId::new(self.term.max(term) + 1, own.id.0), index + distance);
        let node = NodeAddresses { url: own.url.clone(), peer: own.peer.clone() };
        let alone = Membership::new(vec![BTreeSet::from([own.id.0])], BTreeMap::from([(own.id.0, node)]))?;
        let mark = AppliedRecord::new(Some(&last), &StoredMembership::new(Some(last), alone));
        let mut used = db.roster()?.used;
        used.insert(own.id.0);
        db.write(rows.into_changes(), &mark, Some(used), IoMode::Blocking)?;
        Ok((last, schema))
    }
}

/// Completes a recovery that was interrupted after its commit point.
///
/// # Errors
/// When there is none, the data directory is in use, or the disk fails.
pub fn finish(dir: &Path) -> anyhow::Result<CompletedRecovery> {
    let data = staging::lock(dir)?;
    let identity = NodeDataDir::stored(dir)?.filter(|identity| identity.lineage.unfinished);
    swap(&data, identity.with_context(|| format!("{} has no unfinished recovery", dir.display()))?)
}

fn swap(data: &NodeDataDir, mut identity: NodeIdentity) -> anyhow::Result<CompletedRecovery> {
    let generation = identity.lineage.generation;
    let replaced_dir = staging::swap(data.path(), generation)?;
    identity.lineage.unfinished = false;
    data.save(&identity)?;
    staging::remove(data.path())?;
    ConsensusRarePath::ClusterRecovered.reached();
    Ok(CompletedRecovery { generation, replaced_dir })
}
