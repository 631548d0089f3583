//! The results (verdicts) of comparing this node's state with the other nodes'. Nodes compare a running hash of all row
//! changes, and the digest from a full check, which reads the whole state at one log entry. This module does no I/O;
//! `replicas.rs` acts on the results.
//!
//! Only equal log indexes are compared, so lag and silence are never a disagreement. A verdict holds until either node
//! replaces its state.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::super::state::FullCheckResult;

/// A node's report about its state in the status exchange.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct ReplicaReport {
    /// Changes when the process restarts or replaces its state.
    pub lineage: u64,
    /// The index of its last applied entry and the running hash there; `None` before schema 2.
    pub hash: Option<(u64, u64)>,
    /// The nodes that it agrees with, each with the last index at which their running hashes were equal.
    pub agrees: Vec<(u64, u64)>,
    pub check: Option<FullCheckResult>,
    /// The index of the full check in progress.
    pub checking: Option<u64>,
    /// The node has no result for the full check at this index (0 if there was none), and asks for a new one.
    pub lacks_check: Option<u64>,
    /// Its state came from a snapshot and may have inherited the sender's damage.
    pub unverified: bool,
    /// The node does not serve, and waits for a snapshot.
    pub damaged: bool,
    /// Its state has a checksum error.
    pub corrupt: bool,
    pub wants: Option<SnapshotRequest>,
    pub purged_index: Option<u64>,
}

impl ReplicaReport {
    /// Whether the node is a witness: its state is verified and undamaged, so it counts as independent evidence in a
    /// disagreement.
    pub(crate) const fn is_witness(&self) -> bool {
        !self.unverified && !self.damaged && !self.corrupt
    }
}

/// A request for a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotRequest {
    pub from: u64,
    /// The snapshot must cover this entry, because the requester's log begins after it.
    pub at_least: Option<u64>,
}

/// Where two states were found to differ.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReplicaMismatch {
    RunningHash(u64),
    FullCheck(u64),
}

impl fmt::Display for ReplicaMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RunningHash(index) => write!(f, "the running hashes differ at log entry {index}"),
            Self::FullCheck(index) => write!(f, "the full check at log entry {index} gave different results"),
        }
    }
}

/// This node's side of a comparison.
pub(crate) struct LocalReplica<'a> {
    pub applied: Option<u64>,
    pub hash_at: &'a dyn Fn(u64) -> Option<u64>,
    pub check: Option<&'a FullCheckResult>,
}

#[derive(Debug, Default)]
struct PeerVerdict {
    report: ReplicaReport,
    /// A hash of an entry that this node has not applied yet.
    pending: Option<(u64, u64)>,
    equal_at: Option<u64>,
    differs_at: Option<u64>,
    /// The last full check that both have a result for, and whether the results match.
    checked: Option<(u64, bool)>,
}

impl PeerVerdict {
    fn mismatch(&self) -> Option<ReplicaMismatch> {
        let check = self.checked.filter(|(_, matches)| !matches).map(|(index, _)| ReplicaMismatch::FullCheck(index));
        self.differs_at.map(ReplicaMismatch::RunningHash).or(check)
    }

    /// Whether this peer is known to have had this node's state at the mismatch.
    fn confirms(&self, mismatch: ReplicaMismatch) -> bool {
        let equal = match mismatch {
            ReplicaMismatch::RunningHash(index) => self.equal_at >= Some(index),
            ReplicaMismatch::FullCheck(index) => self.checked.is_some_and(|(at, _)| at >= index),
        };
        equal && self.mismatch().is_none()
    }

    /// Whether this peer is known to have had the state of node `id` at the mismatch.
    fn sides_with(&self, (id, other): (u64, &Self), mismatch: ReplicaMismatch) -> bool {
        match (mismatch, &self.report.check, &other.report.check) {
            (ReplicaMismatch::RunningHash(index), ..) => {
                self.report.agrees.iter().any(|(with, at)| *with == id && *at >= index)
            }
            (ReplicaMismatch::FullCheck(index), Some(one), Some(other)) => one.index == index && one.matches(other),
            (ReplicaMismatch::FullCheck(_), ..) => false,
        }
    }
}

/// The verdicts on the other members. They are valid until this node replaces its state.
#[derive(Debug, Default)]
pub(crate) struct ReplicaVerdicts {
    peers: BTreeMap<u64, PeerVerdict>,
}

impl ReplicaVerdicts {
    /// Compares a member's report with this node's state. Returns a mismatch when it is first found.
    pub(crate) fn compare(
        &mut self,
        id: u64,
        report: ReplicaReport,
        own: &LocalReplica<'_>,
    ) -> Option<ReplicaMismatch> {
        let peer = self.peers.entry(id).or_default();
        if peer.report.lineage != report.lineage {
            *peer = PeerVerdict::default();
        }
        let before = peer.mismatch();
        for (index, hash) in [peer.pending.take(), report.hash].into_iter().flatten() {
            match (own.hash_at)(index) {
                Some(ours) if ours == hash => peer.equal_at = peer.equal_at.max(Some(index)),
                Some(_) => peer.differs_at = peer.differs_at.or(Some(index)),
                // Keep the oldest pending hash. If newer ones replaced it, a node that always lags would never reach
                // one to compare.
                None if Some(index) > own.applied => peer.pending = peer.pending.or(Some((index, hash))),
                None => {}
            }
        }
        if let (Some(ours), Some(theirs)) = (own.check, &report.check)
            && ours.index == theirs.index
            && !report.corrupt
        {
            peer.checked = Some((ours.index, ours.matches(theirs)));
        }
        peer.report = report;
        peer.mismatch().filter(|now| Some(*now) != before)
    }

    /// Forgets nodes that have left the cluster.
    pub(crate) fn retain(&mut self, members: &BTreeSet<u64>) {
        self.peers.retain(|id, _| members.contains(id));
    }

    /// Returns the value of [`ReplicaReport::agrees`].
    pub(crate) fn agreements(&self) -> Vec<(u64, u64)> {
        let agreeing = self.peers.iter().filter(|(_, peer)| peer.mismatch().is_none());
        agreeing.filter_map(|(id, peer)| Some((*id, peer.equal_at?))).collect()
    }

    pub(crate) fn mismatch(&self, id: u64) -> Option<ReplicaMismatch> {
        self.peers.get(&id)?.mismatch()
    }

    pub(crate) fn any_mismatch(&self) -> bool {
        self.peers.values().any(|peer| peer.mismatch().is_some())
    }

    /// A quorum of witnesses that agree with one another and not with this node. `voters` has two sets while the
    /// membership changes.
    pub(crate) fn outvoted_by(&self, voters: &[BTreeSet<u64>]) -> Option<(BTreeSet<u64>, ReplicaMismatch)> {
        let witnesses = || self.peers.iter().filter(|(_, peer)| peer.report.is_witness());
        witnesses().find_map(|(id, peer)| {
            let mismatch = peer.mismatch()?;
            let others = witnesses().filter(|(other, its)| peer.sides_with((**other, its), mismatch));
            let side = others.map(|(other, _)| *other).chain([*id]).collect();
            decides(&side, voters).then_some((side, mismatch))
        })
    }

    /// Whether this node, `own`, disagrees with a member that has not given up its state, and has no quorum on its
    /// side.
    pub(crate) fn is_disputed(&self, own: u64, voters: &[BTreeSet<u64>]) -> bool {
        let mut open = self.peers.values().filter(|peer| !peer.report.damaged).filter_map(PeerVerdict::mismatch);
        open.any(|mismatch| {
            let others = self.peers.iter().filter(|(_, peer)| peer.report.is_witness() && peer.confirms(mismatch));
            !decides(&others.map(|(id, _)| *id).chain([own]).collect(), voters)
        })
    }

    /// Whether this node's state, which came from a snapshot, is now verified. Its full check must have matched all
    /// `others`, or a verified member other than the snapshot's `sender`. Two unverified states may have the same
    /// origin, so their agreement proves nothing.
    pub(crate) fn verifies(&self, others: &BTreeSet<u64>, sender: Option<u64>) -> bool {
        let matched = |id: &u64| self.peers.get(id).is_some_and(|peer| matches!(peer.checked, Some((_, true))));
        let is_verified = |id: &u64| self.peers.get(id).is_some_and(|peer| !peer.report.unverified);
        others.iter().all(matched) || others.iter().any(|id| Some(*id) != sender && is_verified(id) && matched(id))
    }
}

/// Whether these nodes decide a disagreement. One node never does, even if it is the only voter.
fn decides(side: &BTreeSet<u64>, voters: &[BTreeSet<u64>]) -> bool {
    let is_quorum = |voters: &BTreeSet<u64>| 2 * voters.intersection(side).count() > voters.len();
    side.len() > 1 && !voters.is_empty() && voters.iter().all(is_quorum)
}
