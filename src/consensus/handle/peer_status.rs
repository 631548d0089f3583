//! The status that nodes report to one another, and its cache.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::super::acknowledged::Acknowledged;
use super::super::status::Room;
use super::verdicts::Report;
use ringmaster_domain::{ClusterTime, NodeId};

/// A node that has responded within this time counts as reachable, so two polls may be lost.
pub(crate) const REACHABLE: Duration = Duration::from_millis(3_000);

/// A node's report about itself. Fields that an older release omits have their default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct PeerStatus {
    pub last_log_index: Option<u64>,
    pub applied_index: Option<u64>,
    pub committed_index: Option<u64>,
    pub snapshot_index: Option<u64>,
    pub disk_free: Option<u64>,
    pub room: Room,
    /// The median duration of its recent log syncs, in microseconds.
    pub sync_us: Option<u64>,
    pub version: String,
    /// The newest schema that the node supports.
    pub supports: u64,
    /// The node leads, but has had no contact with a quorum for a while.
    pub hears_no_majority: bool,
    /// The cluster time in milliseconds, if the node leads.
    pub cluster_time: Option<u64>,
    /// If the node is or was the latest leader, the position up to which it counts itself towards the quorum.
    pub leads_up_to: Option<Acknowledged>,
    /// The highest position that the caller has acknowledged to this node.
    pub you_acknowledged: Option<Acknowledged>,
    /// This node has applied the caller's removal from the cluster.
    pub you_were_removed: bool,
    /// The input for the comparison of replicas.
    pub replica: Report,
}

/// A status and the time of its arrival.
#[derive(Clone, Debug)]
pub(crate) struct Word {
    pub at: Instant,
    pub status: PeerStatus,
}

impl Word {
    pub(crate) fn is_fresh(&self) -> bool {
        self.at.elapsed() < REACHABLE
    }
}

/// The last status of each other node, and any permanent error.
#[derive(Debug, Default)]
pub(crate) struct Words {
    words: Mutex<BTreeMap<NodeId, Word>>,
    troubles: Mutex<BTreeMap<NodeId, String>>,
}

impl Words {
    pub(crate) fn hear(&self, from: NodeId, status: PeerStatus) {
        let word = Word { at: Instant::now(), status };
        self.words.lock().insert(from, word);
    }

    pub(crate) fn all(&self) -> BTreeMap<NodeId, Word> {
        self.words.lock().clone()
    }

    /// The cluster time that a current or recent leader last reported, plus the time since.
    pub(crate) fn cluster_time(&self) -> Option<ClusterTime> {
        let words = self.words.lock();
        let told = words.values().filter(|word| word.is_fresh()).filter_map(|word| {
            let since = u64::try_from(word.at.elapsed().as_millis()).unwrap_or(u64::MAX);
            Some(ClusterTime(word.status.cluster_time?).plus_ms(since))
        });
        told.max()
    }

    /// The error that permanently excludes a member, with advice for the operator.
    pub(crate) fn trouble(&self, of: NodeId) -> Option<String> {
        self.troubles.lock().get(&of).cloned()
    }

    pub(crate) fn set_trouble(&self, of: NodeId, trouble: Option<String>) {
        let mut troubles = self.troubles.lock();
        match trouble {
            Some(trouble) => troubles.insert(of, trouble),
            None => troubles.remove(&of),
        };
    }
}
