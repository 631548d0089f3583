//! The mutable state of `replicas.rs` and `rebuild.rs`.

use std::collections::BTreeSet;

use tokio::time::Instant;

use super::verdicts::Verdicts;

/// What a node remembers about the comparison of replicas and the rebuilding of its state.
#[derive(Debug, Default)]
pub(crate) struct Comparison {
    /// The generation of the state that `verdicts` and `rebuild` are about.
    pub generation: u64,
    pub verdicts: Verdicts,
    pub rebuild: Rebuild,
    /// Why safe mode must be entered, until the cluster has committed that.
    pub alarm: Option<String>,
    /// Disagreements that this process has found.
    pub disagreements: u64,
    /// The last full check that could not read this node's state.
    pub unreadable_at: Option<u64>,
    /// How often a quorum has outvoted this process.
    pub outvoted: u32,
    /// When this node last proposed a full check.
    pub proposed_check: Option<Instant>,
    /// The nodes that this one is sending a requested snapshot to.
    pub sending_to: BTreeSet<u64>,
}

/// The progress of fetching a snapshot for a damaged state.
#[derive(Debug, Default)]
pub(crate) struct Rebuild {
    /// The nodes that may send it.
    pub sources: BTreeSet<u64>,
    /// The one that is asked.
    pub source: Option<u64>,
    /// When the transfer last advanced, and the receiver's byte count then.
    pub progress: Option<(Instant, u64)>,
}
