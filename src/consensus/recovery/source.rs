//! Builds the state for a disaster recovery in a staging folder: from a node's state and log, or from the rows of a
//! backup.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};

use super::super::apply::apply_to;
use super::super::damage::{DAMAGED_PREFIX, DamagedStoreError};
use super::super::files;
use super::super::formation::NodeIdentity;
use super::super::log::{LogStore, RaftLogOptions};
use super::super::records::AppliedRecord;
use super::super::snapshot::SnapshotStore;
use super::super::state::salvage::{DirectStateWriter, copy_readable};
use super::super::state::{DISAGREES, IoMode, StateStore, current_dir, verify_blocks};
use super::super::stopper::NodeStopper;
use super::super::tasks::TaskSpawner;
use super::staging::RecoveryStagingDir;
use super::{RecoverySummary, machine};
use ringmaster_domain::rows::ClusterInfo;
use ringmaster_domain::{NodeId, ReadStore, Table, WallTime, salvage};
use ringmaster_platform::fs;
use ringmaster_rocks::RocksOptionsFactory;

/// Bytes of log entries that are applied in one write.
const BATCH_BYTES: usize = 1 << 20;
/// Rows of a backup that are stored in one write.
const BATCH_ROWS: usize = 4096;

pub(super) fn open_log(dir: PathBuf, node: NodeId) -> anyhow::Result<LogStore> {
    let (stopper, tasks) = (NodeStopper::new(), TaskSpawner::default());
    let options =
        RaftLogOptions { dir, node_id: node.0, max_read_bytes: BATCH_BYTES, sync_delay: None, stopper, tasks };
    LogStore::open(&RocksOptionsFactory::new(), options)
}

fn open_state(staging: &RecoveryStagingDir, node: NodeId) -> anyhow::Result<StateStore> {
    StateStore::open(&RocksOptionsFactory::new(), staging.join("state"), node.0, &machine())
}

/// Stages a copy of the node's log.
pub(super) fn stage_log(dir: &Path, staging: &RecoveryStagingDir, node: NodeId) -> anyhow::Result<LogStore> {
    let log = open_log(staging.copy(&dir.join("raft"), "old-raft")?, node)?;
    ensure!(!log.is_pristine(), "{} holds no log", dir.join("raft").display());
    Ok(log)
}

/// Stages a complete copy of the node's state with the whole log applied.
pub(super) fn replay(
    dir: &Path,
    staging: &RecoveryStagingDir,
    node: NodeId,
    log: Option<&LogStore>,
    summary: &mut RecoverySummary,
) -> anyhow::Result<StateStore> {
    let purged = log.and_then(LogStore::purged_index);
    let copied = staging.copy(&dir.join("state"), "state").and_then(|copy| {
        let verified = current_dir(&copy).and_then(|current| verify_blocks(&current));
        // An error from opening takes precedence, because it says whether the state disagreed with the other nodes.
        let state = open_state(staging, node)?;
        let applied = state.applied().index;
        ensure!(applied.is_some() && applied >= purged, "it is empty, or older than the start of the log");
        verified.map(|()| state)
    });
    let state = match copied {
        Ok(state) => state,
        Err(error) => {
            // If a quorum of nodes disagreed with this state, its snapshots are wrong too. A log that was never purged
            // is replayed without a snapshot, which is safer because the snapshot may share a damaged file with the
            // state.
            let disagreed = error.downcast_ref::<DamagedStoreError>().is_some_and(|damaged| damaged.disagreed);
            let needs_snapshot = log.is_none() || purged.is_some();
            ensure!(!(disagreed && needs_snapshot), "this state disagreed with the other nodes: choose another node");
            let state = rebuild(needs_snapshot.then_some(dir), staging, node, purged);
            let state = state.with_context(|| format!("the state is unusable ({error:#}) and cannot be rebuilt"))?;
            summary.warnings.push(format!("the state is rebuilt from the snapshot and the log: {error:#}"));
            state
        }
    };
    apply_log(&state, log, summary)?;
    Ok(state)
}

fn apply_log(state: &StateStore, log: Option<&LogStore>, summary: &mut RecoverySummary) -> anyhow::Result<()> {
    let applied = state.db().applied_record()?.last.map(|last| last.index);
    summary.committed_index = applied.max(log.and_then(|log| Some(log.committed()?.index))).unwrap_or(0);
    let Some(log) = log else { return Ok(()) };
    let (mut next, end) = (applied.map_or(0, |index| index + 1), log.last_index().map_or(0, |index| index + 1));
    while next < end {
        let entries = log.read_batch(next, end)?;
        let is_next = entries.first().is_some_and(|entry| entry.log_id.index == next);
        ensure!(is_next, "entry {next} is missing from the log");
        next += apply_to(&state.db(), &machine(), &entries, IoMode::Blocking)?.responses.len() as u64;
    }
    Ok(())
}

/// Stages the readable rows of the node's newest database, applies the log, and makes the result consistent.
pub(super) fn salvage(
    (dir, staging): (&Path, &RecoveryStagingDir),
    identity: &NodeIdentity,
    log: Option<&LogStore>,
    wall: WallTime,
    summary: &mut RecoverySummary,
) -> anyhow::Result<StateStore> {
    let cluster_id = identity.cluster.as_ref().context("the node never belonged to a cluster")?.id;
    for source in databases(dir) {
        ["state", "damaged"].into_iter().try_for_each(|name| files::remove_dir(&staging.join(name)))?;
        let state = open_state(staging, identity.node_id)?;
        let db = state.db();
        let rows = &mut DirectStateWriter(&db);
        let salvaged = match copy_readable(&staging.copy(&source, "damaged")?, &staging.join("sound"), rows) {
            // A node that has moved its state aside leaves an empty one.
            Ok(salvaged) if !salvaged.has_mark && salvaged.losses.is_empty() => continue,
            Err(error) if error.is::<DamagedStoreError>() => {
                summary.warnings.push(format!("{} cannot be salvaged: {error:#}", source.display()));
                continue;
            }
            salvaged => salvaged?,
        };
        summary.warnings.push(format!("the index is salvaged from {}", source.display()));
        summary.losses = salvaged.losses;
        salvage::restore_identity(
            rows,
            &ClusterInfo { cluster_id, name: identity.cluster_name.clone() },
            identity.promised,
        )?;
        let applied = db.applied_record()?.last.map(|last| last.index);
        let continuing = log.filter(|log| salvaged.has_mark && applied >= log.purged_index());
        if log.is_some() && continuing.is_none() {
            summary
                .losses
                .push("the Raft log does not continue this state, so the latest changes may be lost".to_owned());
        }
        apply_log(&state, continuing, summary)?;
        summary.losses.extend(salvage::reconcile(rows, wall)?);
        return Ok(state);
    }
    anyhow::bail!(
        "{} has no state or snapshot that can be salvaged: choose another node, or restore a backup",
        dir.display()
    )
}

/// The databases of a data directory, best first: the state, the last one that was moved aside, and then the snapshots.
fn databases(dir: &Path) -> Vec<PathBuf> {
    let numbered = |folder: &Path, prefix: &str| {
        let number = |name: &String| name.strip_prefix(prefix)?.split('-').next()?.parse::<u64>().ok();
        let mut names = files::list_names(folder).unwrap_or_default();
        names.retain(|name| number(name).is_some());
        names.sort_by_key(number);
        names.last().map(|name| folder.join(name))
    };
    let aside = |folder: &Path| numbered(&numbered(folder, DAMAGED_PREFIX)?, "");
    let (state, snapshots) = (dir.join("state"), dir.join("snapshots"));
    let states = [current_dir(&state).ok(), aside(&state).filter(|old| !fs::exists(old.join(DISAGREES)))];
    let snapshots = [numbered(&snapshots, ""), aside(&snapshots)].map(|snapshot| Some(snapshot?.join("db")));
    states.into_iter().chain(snapshots).flatten().collect()
}

/// Stages the newest snapshot of the data directory `dir` as the state, or an empty state without one.
fn rebuild(
    dir: Option<&Path>,
    staging: &RecoveryStagingDir,
    node: NodeId,
    purged: Option<u64>,
) -> anyhow::Result<StateStore> {
    files::remove_dir(&staging.join("state"))?;
    let state = open_state(staging, node)?;
    if let Some(snapshots) = dir.map(|dir| dir.join("snapshots")).filter(|snapshots| fs::is_dir(snapshots))
        && let Some(newest) = SnapshotStore::open(staging.copy(&snapshots, "old-snapshots")?)?.current()
    {
        let mark = AppliedRecord::new(newest.meta.last_log_id.as_ref(), &newest.meta.last_membership);
        state.verify_checkpoint(&newest.snapshot.database(), &mark)?;
        state.replace(&newest.snapshot.database(), &mark, &machine())?;
    }
    let applied = state.applied().index;
    ensure!(
        applied >= purged && (dir.is_none() || applied.is_some()),
        "no snapshot reaches the start of the log: choose another node"
    );
    Ok(state)
}

/// Stages a state with all of `rows`.
pub(super) fn load(rows: &dyn ReadStore, staging: &RecoveryStagingDir, node: NodeId) -> anyhow::Result<StateStore> {
    let state = open_state(staging, node)?;
    for table in Table::KNOWN {
        let mut from = Vec::new();
        loop {
            let page = rows.scan(table, &from, None, BATCH_ROWS)?;
            let Some((last, _)) = page.last() else { break };
            from = [&last[..], &[0]].concat();
            let changes = page.into_iter().map(|(key, value)| (table, key, Some(value)));
            state.db().write(changes, &AppliedRecord::default(), None, IoMode::Blocking)?;
        }
    }
    Ok(state)
}
