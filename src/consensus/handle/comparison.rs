//! The mutable state of `replicas.rs`, `corruption.rs` and `rebuild.rs`.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::verdicts::ReplicaVerdicts;

/// A process that needs more rebuilds has a lasting fault, and would fill its disk with the states that it moves aside.
pub(super) const MAX_REBUILDS: u32 = 3;

/// The state of the replica comparison, and of rebuilding this node's replica.
#[derive(Debug, Default)]
pub(crate) struct ReplicaComparison {
    /// The generation of the state that `verdicts` and `rebuild` are about.
    pub generation: u64,
    pub verdicts: ReplicaVerdicts,
    pub rebuild: RebuildProgress,
    /// Why safe mode must be entered, until the cluster has committed that.
    pub alarm: Option<String>,
    /// Disagreements that this process has found.
    pub disagreements: u64,
    /// The last full check that could not read this node's state.
    pub unreadable_at: Option<u64>,
    /// How often the state of this process was outvoted or corrupt.
    pub rebuilds: u32,
    /// The lineage of the state whose snapshot last broke invariants, and when that was.
    pub refused: Option<(Option<u64>, Instant)>,
    /// When this node last proposed a full check.
    pub proposed_check: Option<Instant>,
    /// The nodes that this one is sending a requested snapshot to.
    pub sending_to: BTreeSet<u64>,
}

impl ReplicaComparison {
    /// Logs a disagreement and requests safe mode.
    pub(super) fn raise(&mut self, detail: String) {
        tracing::error!("{detail}. Safe mode stops all deletions: see `ringmaster safe-mode status`");
        self.disagreements += 1;
        self.alarm.get_or_insert(detail);
    }
}

/// The progress of fetching a snapshot for a damaged state.
#[derive(Debug, Default)]
pub(crate) struct RebuildProgress {
    /// When the state was found to be corrupt.
    pub corrupt_since: Option<Instant>,
    /// The nodes that may send the snapshot.
    pub sources: BTreeSet<u64>,
    /// The node from which the snapshot is currently requested.
    pub source: Option<u64>,
    /// When the transfer last advanced, and the receiver's byte count then.
    pub progress: Option<(Instant, u64)>,
}
