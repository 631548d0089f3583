//! The response of `GET /health`: which failures the cluster survives now, and what the operator should do.

use serde::{Deserialize, Serialize};

/// Why a node does not know the health yet. `GET /replication` reports it in `held_up`.
pub const MEASURING: &str = "the copies of all files are being counted";

/// From the best state to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum HealthLevel {
    /// Everything that is configured works.
    #[default]
    Healthy,
    /// A process is down, files lack copies or are not counted yet, writes are refused, or safe mode is on.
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
    /// Recommended actions for the operator, the most urgent first.
    pub actions: Vec<String>,
    /// The responding node has no leader or lags behind, so its view of the files may be out of date.
    pub stale: bool,
    /// Absent if the responding node is older than release 0.3.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data: Option<DataHealth>,
}

/// The state of the stored data, measured from the records of its copies. Sizes count one copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct DataHealth {
    /// The node has not yet measured all data under the present conditions, so the counts may be too low.
    pub measuring: bool,
    /// Files with data of which no running file server has a valid copy.
    pub unreadable_files: u64,
    /// The size of the unreadable data.
    pub unreadable_bytes: u64,
    /// Readable files that are on fewer disks, machines or zones than the policy requires.
    pub endangered_files: u64,
    /// The size of the endangered data.
    pub endangered_bytes: u64,
    /// The endangered files that have only one copy left.
    pub last_copy_files: u64,
    /// Files with lost data that an admin has written off. They do not count as unreadable.
    pub written_off_files: u64,
    /// The size of the data that was written off.
    pub written_off_bytes: u64,
    /// The time to repair the endangered data at the current rate; null while nothing is being copied.
    pub repair_seconds_left: Option<u64>,
    /// The size of the files that still fit with all their copies; null until the file servers have reported.
    pub usable_free_bytes: Option<u64>,
}
