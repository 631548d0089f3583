//! Inspects the data directory of a stopped node.

use std::path::Path;

use anyhow::{Context, bail};

use super::formation::NodeDataDir;
use super::state::{StateDb, StateStore, digest};
use ringmaster_domain::check;
use ringmaster_domain::check::InvariantViolation;
use ringmaster_platform::fs;

/// A summary of a directory node's stored state.
#[derive(Clone, Debug)]
pub struct StateInspection {
    /// The last log entry that its state has applied.
    pub applied_index: Option<u64>,
    /// SHA-256 over all rows of the state machine: equal on all nodes at one applied index.
    pub state_sha256: String,
    pub rows: u64,
    /// The broken invariants that `domain::check` finds.
    pub violations: Vec<InvariantViolation>,
}

/// Reads the whole state in a directory node's data directory, and changes nothing in it.
///
/// Log entries that the state has not applied yet are ignored.
///
/// # Errors
/// When it is not a directory node's data directory, the node is running, or the state cannot be read.
pub fn inspect(data_dir: &Path) -> anyhow::Result<StateInspection> {
    let state = data_dir.join("state");
    if !fs::is_dir(&state) {
        bail!("{} is not the data directory of a directory node: it contains no state", data_dir.display());
    }
    // Hold the lock until the end, so that no node starts and changes the state.
    let _lock = NodeDataDir::acquire(data_dir)?;
    let db = StateStore::open_read_only(&ringmaster_rocks::RocksOptionsFactory::new(), &state)?;
    let view = db.view_for_scan();
    let violations = check(&view).context("the state cannot be read")?;
    let (state_sha256, rows) = digest(&view).context("the state cannot be read")?;
    Ok(StateInspection { applied_index: StateDb::applied_index(&view)?, state_sha256, rows, violations })
}
