//! Opens a node's state and snapshots, and rebuilds a damaged state from what the node still has.
//!
//! The state is derived data: a snapshot and the log entries after it reproduce it, and so does a log that was never
//! purged. A node that has neither gets a snapshot from another node (`handle/rebuild.rs`).

use std::io::ErrorKind;
use std::path::Path;

use anyhow::Context;

use super::super::damage::{self, DamagedStoreError};
use super::super::files;
use super::super::hooks::ConsensusRarePath;
use super::super::machine::ReplicatedMachine;
use super::super::records::{self, AppliedRecord};
use super::super::state::{self, StateStore};
use super::{DATABASE, INCOMING, MARK, SnapshotStore, TEMPORARY, covered_index};
use ringmaster_platform::fs;

/// Opens the state in `state_root` with `open_state`, and the snapshots in `root`. The Raft log is purged up to
/// `purged`, and ends at `last`.
///
/// A damaged state is moved aside. If the log cannot bring the returned state up to date, it
/// [is damaged](StateStore::is_damaged).
///
/// # Errors
/// When files cannot be read or written, which may be temporary and is no reason to move anything.
pub(crate) fn open(
    (state_root, root): (&Path, &Path),
    open_state: impl Fn() -> anyhow::Result<StateStore>,
    (purged, last): (Option<u64>, Option<u64>),
    machine: &dyn ReplicatedMachine,
) -> anyhow::Result<(StateStore, SnapshotStore)> {
    files::make_dir(root)?;
    let opened = open_state().and_then(|state| {
        if !state.db().is_corrupt() {
            return Ok(state);
        }
        // A corrupt state is kept for its readable rows, unless this node can rebuild all of them.
        let is_usable = |name: &String| covered_index(name) >= purged && verify(&root.join(name), &state, None).is_ok();
        if state.applied().index <= last && (purged.is_none() || finished(root)?.iter().any(is_usable)) {
            return Err(DamagedStoreError::at(state_root, "it has a checksum error"));
        }
        tracing::error!("the state in {} has a checksum error, so check its disk", state_root.display());
        Ok(state)
    });
    let state = match opened {
        Ok(state) => state,
        Err(error) => {
            let Some(damaged) = error.downcast_ref::<DamagedStoreError>() else { return Err(error) };
            // If a quorum of nodes disagreed with the state, its snapshots are wrong too. They are moved aside first,
            // because only the state records the disagreement, and a crash must not leave them without that record.
            if damaged.disagreed {
                damage::move_aside(root, &finished(root)?)?;
            }
            let aside = state::move_aside(state_root)?;
            tracing::error!("{error:#}. It was moved to {} and is being rebuilt", aside.display());
            ConsensusRarePath::StateMovedAside.reached();
            open_state()?
        }
    };
    let needs_snapshot = state.applied().index < purged;
    for name in finished(root)? {
        let dir = root.join(&name);
        let Err(error) = verify(&dir, &state, state.applied().index) else { continue };
        if !needs_snapshot {
            tracing::warn!("the snapshot in {} is replaced by a new one: {error:#}", dir.display());
            files::remove_dir(&dir)?;
        } else if error.is::<DamagedStoreError>() {
            let aside = damage::move_aside(root, &[name])?;
            tracing::error!("the snapshot in {} was moved to {}: {error:#}", dir.display(), aside.display());
        } else {
            return Err(error);
        }
    }
    let snapshots = SnapshotStore::open(root.to_owned())?;
    if let Some(snapshot) = snapshots.current()
        && snapshot.meta.last_log_id.map(|id| id.index) > state.applied().index
    {
        let mark = AppliedRecord::new(snapshot.meta.last_log_id.as_ref(), &snapshot.meta.last_membership);
        state.replace(&snapshot.snapshot.database(), &mark, machine)?;
        ConsensusRarePath::StateRestored.reached();
        tracing::info!(index = state.applied().index, "the state was restored from this node's snapshot");
    }
    if state.applied().index < purged {
        state.db().set_damaged();
    }
    state::report_change(&state.db(), Vec::new);
    Ok((state, snapshots))
}

/// The names of the finished snapshots.
fn finished(root: &Path) -> anyhow::Result<Vec<String>> {
    let mut names = files::list_names(root)?;
    names.retain(|name| name != INCOMING && !name.starts_with(TEMPORARY) && !name.starts_with(damage::DAMAGED_PREFIX));
    names.retain(|name| fs::is_dir(root.join(name)));
    Ok(names)
}

/// Checks that the database of a snapshot opens and is at the log position in the snapshot's `mark` file. A snapshot
/// that is newer than `applied` will replace the state, so all its blocks are read.
fn verify(dir: &Path, state: &StateStore, applied: Option<u64>) -> anyhow::Result<()> {
    let path = dir.join(MARK);
    let bytes = match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(DamagedStoreError::at(&path, "it is missing")),
        read => read.with_context(|| format!("cannot read {}", path.display()))?,
    };
    let mark: AppliedRecord =
        records::open(MARK.as_bytes(), &bytes).map_err(|error| DamagedStoreError::at(&path, error))?;
    if mark.last.as_ref().map(|last| last.index) > applied {
        return state.verify_checkpoint(&dir.join(DATABASE), &mark);
    }
    state.verify_mark(&dir.join(DATABASE), &mark)
}
