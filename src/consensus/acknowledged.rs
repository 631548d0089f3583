//! Records the other members' acknowledgements, to detect rolled-back disks.
//!
//! Raft assumes that disks retain acknowledged data. A rollback (a restored folder, a snapshot of a virtual machine, a
//! volume that ignores syncs) silently breaks this: the node may vote twice in a term, or elect a leader that lacks
//! entries that the node had acknowledged. The node cannot detect this, because all of its data was rolled back
//! together. Each member therefore records the highest position that every other member has acknowledged to it.
//!
//! Positions are ordered by vote, then by the last entry acknowledged under that vote. A node's position never falls
//! below one that it has acknowledged: its vote only grows, and a leader's entries are not truncated while the vote is
//! for that leader. Any state of the disk from before an acknowledgement has a lower vote, or the same vote and fewer
//! entries. So a node has lost acknowledged data exactly if it restarts with a lower position.
//!
//! A position is recorded before openraft sees the acknowledgement, so openraft never counts an unrecorded one.

use std::collections::BTreeMap;
use std::fmt;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::types::Vote;
use ringmaster_domain::NodeId;

/// A vote and log index that a member has acknowledged or stored. Positions are compared in the order of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct AckPosition {
    pub term: u64,
    /// The leader or candidate of that term.
    pub leader: u64,
    /// The member's last entry of that leader's log.
    pub index: Option<u64>,
}

impl AckPosition {
    pub(crate) const fn new(vote: &Vote, index: Option<u64>) -> Self {
        Self { term: vote.leader_id.term, leader: vote.leader_id.node_id, index }
    }
}

impl fmt::Display for AckPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            Some(index) => write!(f, "entry {index} (leader {}, term {})", self.leader, self.term),
            None => write!(f, "a vote for node {} in term {}", self.leader, self.term),
        }
    }
}

/// The highest position that each other member has acknowledged to this node.
#[derive(Debug, Default)]
pub(crate) struct PeerAcks(Mutex<PeerAcksState>);

#[derive(Debug, Default)]
struct PeerAcksState {
    positions: BTreeMap<NodeId, AckPosition>,
    /// A position has changed since the last save.
    changed: bool,
}

impl PeerAcks {
    pub(crate) fn new(positions: BTreeMap<NodeId, AckPosition>) -> Self {
        Self(Mutex::new(PeerAcksState { positions, changed: false }))
    }

    pub(crate) fn record(&self, member: NodeId, position: AckPosition) {
        let mut state = self.0.lock();
        if state.positions.get(&member).is_none_or(|known| *known < position) {
            state.positions.insert(member, position);
            state.changed = true;
        }
    }

    pub(crate) fn get(&self, member: NodeId) -> Option<AckPosition> {
        self.0.lock().positions.get(&member).copied()
    }

    /// Returns all positions if any has changed since the last call.
    pub(crate) fn take_unsaved(&self) -> Option<BTreeMap<NodeId, AckPosition>> {
        let mut state = self.0.lock();
        std::mem::take(&mut state.changed).then(|| state.positions.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_positions_by_vote_then_index() {
        let position = |term, leader, index| AckPosition { term, leader, index };
        let acks = PeerAcks::default();
        let node = NodeId(2);
        acks.record(node, position(3, 1, Some(9)));
        acks.record(node, position(3, 1, Some(7)));
        assert_eq!(acks.get(node), Some(position(3, 1, Some(9))));
        // A later leader may have truncated the entries of its predecessor.
        acks.record(node, position(4, 3, None));
        assert_eq!(acks.get(node), Some(position(4, 3, None)));
        assert!(position(4, 3, None) < position(4, 3, Some(0)) && position(3, 1, Some(9)) < position(4, 3, None));
        assert_eq!(acks.take_unsaved().map(|positions| positions.len()), Some(1));
        assert_eq!(acks.take_unsaved(), None);
        acks.record(node, position(4, 3, None));
        assert_eq!(acks.take_unsaved(), None, "nothing is new");
    }
}
