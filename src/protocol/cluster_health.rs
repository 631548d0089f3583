//! The response of `GET /health`: which failures the cluster survives now, and what the operator should do.

use serde::{Deserialize, Serialize};

/// From the best state to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthLevel {
    /// Everything that is configured works.
    #[default]
    Healthy,
    /// A process is down, files lack copies, writes are refused, or safe mode is on.
    Degraded,
    /// The directory has no leader, or some files cannot be read.
    Unavailable,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ClusterHealth {
    pub level: HealthLevel,
    /// One sentence.
    pub summary: String,
    /// How many more directory nodes may fail without stopping the directory.
    pub tolerated_node_failures: u32,
    /// How many more machines with file servers may fail without making a file unreadable. A lower bound.
    pub tolerated_machine_failures: u32,
    /// What the operator should do, the most urgent first.
    pub actions: Vec<String>,
    /// The responding node has no leader or lags behind, so its view of the files may be out of date.
    pub stale: bool,
}
