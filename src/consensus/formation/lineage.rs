//! A node's record of its cluster's disaster recoveries. Each recovery starts a new generation of the cluster, which
//! excludes the nodes that did not take part.

use serde::{Deserialize, Serialize};

use ringmaster_types::Generation;

/// The folder, in a data directory, in which a recovery builds the new log and state.
pub(crate) const STAGING: &str = "recovery.tmp";

/// Part of `node.json`. It is absent there until the node takes part in a recovery or learns of one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecoveryLineage {
    pub generation: Generation,
    /// A generation that this node has seen and that is newer than its own, or comes from a competing recovery. If set,
    /// the node refuses to start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub superseded_by: Option<Generation>,
    /// A recovery is committed, and has yet to move its log and state into place.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unfinished: bool,
    /// The SHA-256 of the backup index from which this generation was restored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
}

impl RecoveryLineage {
    pub(crate) fn of(generation: Generation) -> Self {
        Self { generation, ..Self::default() }
    }
}

/// The message of a node of generation `own` that has met generation `other`.
pub(crate) fn superseded_message(own: Generation, other: Generation) -> String {
    format!(
        "the cluster was recovered without this node: its generation is {own}, but it has seen generation {other}. The \
         node is stopping and has deleted nothing. Its data_dir may hold changes that the recovered cluster lacks. To \
         use this machine again, move its data_dir aside and add it under a new id. To continue from this node's data \
         instead, stop all other directory nodes and run `ringmaster cluster recover` on it (docs/operate/recovery.md)"
    )
}
