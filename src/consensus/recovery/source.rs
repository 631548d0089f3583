//! Builds the staged state: from a node's state and log, or from the rows of a backup.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};

use super::super::apply::apply_to;
use super::super::damage::Damaged;
use super::super::files;
use super::super::log::{LogOptions, LogStore};
use super::super::records::AppliedRecord;
use super::super::snapshot::Snapshots;
use super::super::state::{Pace, StateStore};
use super::super::stopper::Stopper;
use super::super::tasks::Tasks;
use super::staging::Staging;
use super::{Summary, machine};
use ringmaster_domain::{NodeId, ReadStore, Table};
use ringmaster_platform::fs;
use ringmaster_rocks::Shared;

/// Bytes of log entries that are applied in one write.
const BATCH_BYTES: usize = 1 << 20;
/// Rows of a backup that are stored in one write.
const BATCH_ROWS: usize = 4096;

pub(super) fn open_log(dir: PathBuf, node: NodeId) -> anyhow::Result<LogStore> {
    let (stopper, tasks) = (Stopper::new(), Tasks::default());
    let options = LogOptions { dir, node_id: node.0, max_read_bytes: BATCH_BYTES, sync_delay: None, stopper, tasks };
    LogStore::open(&Shared::new(), options)
}

fn open_state(staging: &Staging, node: NodeId) -> anyhow::Result<StateStore> {
    StateStore::open(&Shared::new(), staging.join("state"), node.0, &machine())
}

/// Stages a copy of the node's state with its whole log applied. Returns it, and the term of the node's last vote.
pub(super) fn replay(
    dir: &Path,
    staging: &Staging,
    node: NodeId,
    without_log: bool,
    summary: &mut Summary,
) -> anyhow::Result<(StateStore, u64)> {
    let log = staging.copy(&dir.join("raft"), "old-raft").and_then(|copy| open_log(copy, node)).and_then(|log| {
        ensure!(!log.is_pristine(), "{} holds no log", dir.join("raft").display());
        Ok(log)
    });
    let log = match log {
        Ok(log) => Some(log),
        Err(error) if without_log => {
            summary
                .warnings
                .push(format!("the Raft log is not used, so changes that only it holds are lost: {error:#}"));
            None
        }
        Err(error) => bail!(
            "the Raft log cannot be read ({error:#}). Check that its disk is mounted, or choose another node. As a last \
             resort, --without-log recovers from the state alone"
        ),
    };
    let purged = log.as_ref().and_then(LogStore::purged_index);
    let copied = staging.copy(&dir.join("state"), "state").and_then(|_| open_state(staging, node)).and_then(|state| {
        let applied = state.applied().index;
        ensure!(applied.is_some() && applied >= purged, "it is empty, or older than the start of the log");
        Ok(state)
    });
    let state = match copied {
        Ok(state) => state,
        Err(error) => {
            // Snapshots of a state that a quorum has contradicted are wrong too. A complete log needs no snapshot, which
            // may share a damaged file with the state.
            let disagreed = error.downcast_ref::<Damaged>().is_some_and(|damaged| damaged.disagreed);
            let needs_snapshot = log.is_none() || purged.is_some();
            ensure!(!(disagreed && needs_snapshot), "this state disagreed with the other nodes: choose another node");
            let state = rebuild(needs_snapshot.then_some(dir), staging, node, purged);
            let state = state.with_context(|| format!("the state is unusable ({error:#}) and cannot be rebuilt"))?;
            summary.warnings.push(format!("the state is rebuilt from the snapshot and the log: {error:#}"));
            state
        }
    };
    let applied = state.applied().index;
    summary.committed_index = applied.max(log.as_ref().and_then(|log| Some(log.committed()?.index))).unwrap_or(0);
    let Some(log) = log else { return Ok((state, 0)) };
    let (mut next, end) = (applied.map_or(0, |index| index + 1), log.last_index().map_or(0, |index| index + 1));
    while next < end {
        let entries = log.read_batch(next, end)?;
        let is_next = entries.first().is_some_and(|entry| entry.log_id.index == next);
        ensure!(is_next, "entry {next} is missing from the log");
        next += apply_to(&state.db(), &machine(), &entries, Pace::Patient)?.answers.len() as u64;
    }
    Ok((state, log.held().term))
}

/// Stages the newest snapshot of the data directory `dir` as the state, or an empty state without one.
fn rebuild(dir: Option<&Path>, staging: &Staging, node: NodeId, purged: Option<u64>) -> anyhow::Result<StateStore> {
    files::remove_dir(&staging.join("state"))?;
    let state = open_state(staging, node)?;
    if let Some(snapshots) = dir.map(|dir| dir.join("snapshots")).filter(|snapshots| fs::is_dir(snapshots))
        && let Some(newest) = Snapshots::open(staging.copy(&snapshots, "old-snapshots")?)?.current()
    {
        let mark = AppliedRecord::new(newest.meta.last_log_id.as_ref(), &newest.meta.last_membership);
        state.replace(&newest.snapshot.database(), &mark, &machine())?;
    }
    ensure!(state.applied().index >= purged, "no snapshot reaches the start of the log: choose another node");
    Ok(state)
}

/// Stages a state with all of `rows`.
pub(super) fn load(rows: &dyn ReadStore, staging: &Staging, node: NodeId) -> anyhow::Result<StateStore> {
    let state = open_state(staging, node)?;
    for table in Table::KNOWN {
        let mut from = Vec::new();
        loop {
            let page = rows.scan(table, &from, None, BATCH_ROWS)?;
            let Some((last, _)) = page.last() else { break };
            from = [&last[..], &[0]].concat();
            let changes = page.into_iter().map(|(key, value)| (table, key, Some(value)));
            state.db().write(changes, &AppliedRecord::default(), None, Pace::Patient)?;
        }
    }
    Ok(state)
}
