//! The state machine's hooks for the simulator, and the queries of its checks. All replicas of a run get the same tuned
//! values, so they still agree.

use std::ops::RangeInclusive;

use crate::rows::{ContentState, Extent, GarbageRow};
use crate::tables::{self, keys};
use crate::{BlobId, CopyAt, ExtentAt, Fault, ReadStore, ServerId};
use ringmaster_types::simulation::tuned;
use ringmaster_types::{rare_paths, simulated_bugs};

simulated_bugs! {
    /// Bugs that a simulation can inject. Each disables one rule that protects the redundancy of data.
    pub enum RedundancyBug {
        ErasesNeededCopy = "erases_needed_copy",
        DrainIgnoresMachines = "drain_ignores_machines",
    }
}

rare_paths! {
    /// Rare code paths whose executions the simulator counts. Each replica that applies a log entry counts separately.
    pub enum DomainRarePath {
        RetryAnswered = "retry answered from its idempotency record",
        SessionEndedBeforeCommit = "session ended before the commit",
        MoveRefused = "change of copies refused",
        PinnedContentKept = "deleted content kept for a reader",
        SafeModeByOperator = "safe mode: operator",
        SafeModeForDisagreement = "safe mode: replicas disagree",
        SafeModeAfterRecovery = "safe mode: recovered or restored",
        SafeModeAfterRewind = "safe mode: directory behind",
        SafeModeForOrphans = "safe mode: too many orphans",
    }
}

ringmaster_types::simulated_bugs! {
    /// Bugs that a simulation can inject. Each removes one protection that the product once lacked.
    pub enum HealthBug {
        /// Health reports see only the extents that are queued for repair.
        HealthFromRepairQueue = "health_from_repair_queue",
        /// A restore stores the backup's `copies` setting without starting the background scan that applies it to
        /// existing files.
        RestoreWithoutSweep = "restore_without_sweep",
        /// The redundancy audit does not queue repairs for the under-replicated extents that it finds.
        NoRedundancyAudit = "no_redundancy_audit",
    }
}

/// [`tuned`] for the size of a page or a batch.
#[inline]
pub fn tuned_count(name: &'static str, production: usize, simulated: RangeInclusive<u64>) -> usize {
    usize::try_from(tuned(name, production as u64, simulated)).unwrap_or(production)
}

/// More rows than a simulated cluster has in any table.
const ALL_ROWS: usize = 1 << 20;

/// Every extent, including those of deleted contents, with the state of its content.
///
/// # Errors
/// When the storage fails.
pub fn extents(store: &dyn ReadStore) -> Result<Vec<(ExtentAt, Extent, ContentState)>, Fault> {
    let mut found = Vec::new();
    for (at, extent) in tables::extents_after(store, None, ALL_ROWS)?.0 {
        found.extend(tables::content(store, at.content_id)?.map(|content| (at, extent, content.state)));
    }
    Ok(found)
}

/// Every copy that is listed for deletion or was deleted recently.
///
/// # Errors
/// When the storage fails.
pub fn garbage(store: &dyn ReadStore) -> Result<Vec<(CopyAt, GarbageRow)>, Fault> {
    Ok(tables::garbage_from(store, &[], ALL_ROWS)?.into_iter().map(|(_, copy, row)| (copy, row)).collect())
}

/// Decodes a key of the table `Placements`.
///
/// # Errors
/// When it is malformed.
pub fn placement_key(key: &[u8]) -> Result<(ServerId, BlobId), Fault> {
    keys::read_placement(key)
}
