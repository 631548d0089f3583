//! The status that nodes report to one another, and its cache.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::acknowledged::AckPosition;
use super::super::status::FreeSpaceLevel;
use super::verdicts::ReplicaReport;
use ringmaster_domain::{ClusterTime, NodeId};

/// A node that has responded within this time counts as reachable, so two polls may be lost.
pub(crate) const REACHABLE_TIMEOUT: Duration = Duration::from_millis(3_000);

/// A node's report about itself. Fields that an older release omits have their default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PeerStatus {
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    pub committed_index: Option<u64>,
    pub snapshot_index: Option<u64>,
    pub disk_free: Option<u64>,
    pub room: FreeSpaceLevel,
    /// The median duration of its recent log syncs, in microseconds.
    pub sync_us: Option<u64>,
    pub version: String,
    /// The newest schema that the node supports.
    pub supports: u64,
    /// The node leads, but has had no contact with a quorum for a while.
    pub hears_no_majority: bool,
    /// The cluster time in milliseconds, if the node leads.
    pub cluster_time: Option<u64>,
    /// If the node is or was the latest leader, its vote and the last log entry that it has synced and thus counts
    /// towards the quorum. Peers record this to detect a later rollback of its disk.
    pub leads_up_to: Option<AckPosition>,
    /// The highest position that the caller has acknowledged to this node.
    pub you_acknowledged: Option<AckPosition>,
    /// This node has applied the caller's removal from the cluster.
    pub you_were_removed: bool,
    /// The hashes and health of the node's state, which the other nodes compare with their own.
    pub replica: ReplicaReport,
}

/// A status and the time of its arrival.
#[derive(Clone, Debug)]
pub(crate) struct ReceivedPeerStatus {
    pub at: Instant,
    pub status: PeerStatus,
}

impl ReceivedPeerStatus {
    pub(crate) fn is_fresh(&self) -> bool {
        self.at.elapsed() < REACHABLE_TIMEOUT
    }
}

/// The last status of each other node, and any permanent error.
#[derive(Debug, Default)]
pub(crate) struct PeerStatusCache {
    statuses: Mutex<BTreeMap<NodeId, ReceivedPeerStatus>>,
    errors: Mutex<BTreeMap<NodeId, String>>,
}

impl PeerStatusCache {
    pub(crate) fn record(&self, from: NodeId, status: PeerStatus) {
        let received = ReceivedPeerStatus { at: Instant::now(), status };
        self.statuses.lock().insert(from, received);
    }

    pub(crate) fn all(&self) -> BTreeMap<NodeId, ReceivedPeerStatus> {
        self.statuses.lock().clone()
    }

    /// The cluster time that a current or recent leader last reported, plus the time since.
    pub(crate) fn cluster_time(&self) -> Option<ClusterTime> {
        let statuses = self.statuses.lock();
        let estimates = statuses.values().filter(|received| received.is_fresh()).filter_map(|received| {
            let since = u64::try_from(received.at.elapsed().as_millis()).unwrap_or(u64::MAX);
            Some(ClusterTime(received.status.cluster_time?).plus_ms(since))
        });
        estimates.max()
    }

    /// The error that permanently excludes a member, with advice for the operator.
    pub(crate) fn error(&self, member: NodeId) -> Option<String> {
        self.errors.lock().get(&member).cloned()
    }

    pub(crate) fn set_error(&self, member: NodeId, error: Option<String>) {
        let mut errors = self.errors.lock();
        match error {
            Some(error) => errors.insert(member, error),
            None => errors.remove(&member),
        };
    }
}
