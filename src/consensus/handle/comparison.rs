//! The mutable state of `replicas.rs`, `corruption.rs` and `rebuild.rs`. These modules compare this node's state
//! database with those of the other nodes, and rebuild it from a snapshot if it is wrong.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::verdicts::ReplicaVerdicts;

/// A process that needs more rebuilds has a lasting fault, and would fill its disk with the states that it moves aside.
pub(super) const MAX_REBUILDS: u32 = 3;

/// The state of the replica comparison, and of rebuilding this node's replica.
#[derive(Debug, Default)]
pub(crate) struct ReplicaComparison {
    /// The number of the state database that `verdicts` and `rebuild` refer to. It changes when a snapshot replaces the
    /// database.
    pub generation: u64,
    pub verdicts: ReplicaVerdicts,
    pub rebuild: RebuildProgress,
    /// The reason for entering safe mode, in which no stored data is erased. It is kept until the cluster has committed
    /// that change.
    pub alarm: Option<String>,
    /// Disagreements that this process has found.
    pub disagreements: u64,
    /// The log index of the last full check (a scan of the whole state) that could not read this node's state.
    pub unreadable_at: Option<u64>,
    /// How often this process has found its state to be corrupt, or different from that of a quorum.
    pub rebuilds: u32,
    /// The sender's state whose snapshot was last refused for breaking invariants, and the time of the refusal. The
    /// state is identified by the `lineage` in the sender's report, which changes when the sender restarts or replaces
    /// its state.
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
