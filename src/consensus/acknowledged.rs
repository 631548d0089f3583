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
pub(crate) struct Acknowledged {
    pub term: u64,
    /// The leader or candidate of that term.
    pub leader: u64,
    /// The member's last entry of that leader's log.
    pub index: Option<u64>,
}

impl Acknowledged {
    pub(crate) const fn new(vote: &Vote, index: Option<u64>) -> Self {
        Self { term: vote.leader_id.term, leader: vote.leader_id.node_id, index }
    }
}

impl fmt::Display for Acknowledged {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.index {
            Some(index) => write!(f, "entry {index} (leader {}, term {})", self.leader, self.term),
            None => write!(f, "a vote for node {} in term {}", self.leader, self.term),
        }
    }
}

/// The highest position that each other member has acknowledged to this node.
#[derive(Debug, Default)]
pub(crate) struct Recollections(Mutex<Points>);

#[derive(Debug, Default)]
struct Points {
    of: BTreeMap<NodeId, Acknowledged>,
    /// A position has changed since the last save.
    changed: bool,
}

impl Recollections {
    pub(crate) fn new(of: BTreeMap<NodeId, Acknowledged>) -> Self {
        Self(Mutex::new(Points { of, changed: false }))
    }

    pub(crate) fn note(&self, member: NodeId, point: Acknowledged) {
        let mut points = self.0.lock();
        if points.of.get(&member).is_none_or(|known| *known < point) {
            points.of.insert(member, point);
            points.changed = true;
        }
    }

    pub(crate) fn of(&self, member: NodeId) -> Option<Acknowledged> {
        self.0.lock().of.get(&member).copied()
    }

    /// Returns all positions if any has changed since the last call.
    pub(crate) fn unwritten(&self) -> Option<BTreeMap<NodeId, Acknowledged>> {
        let mut points = self.0.lock();
        std::mem::take(&mut points.changed).then(|| points.of.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_is_of_a_leader_first_and_of_its_log_second() {
        let point = |term, leader, index| Acknowledged { term, leader, index };
        let recollections = Recollections::default();
        let node = NodeId(2);
        recollections.note(node, point(3, 1, Some(9)));
        recollections.note(node, point(3, 1, Some(7)));
        assert_eq!(recollections.of(node), Some(point(3, 1, Some(9))));
        // A later leader may have truncated the entries of its predecessor.
        recollections.note(node, point(4, 3, None));
        assert_eq!(recollections.of(node), Some(point(4, 3, None)));
        assert!(point(4, 3, None) < point(4, 3, Some(0)) && point(3, 1, Some(9)) < point(4, 3, None));
        assert_eq!(recollections.unwritten().map(|of| of.len()), Some(1));
        assert_eq!(recollections.unwritten(), None);
        recollections.note(node, point(4, 3, None));
        assert_eq!(recollections.unwritten(), None, "nothing is new");
    }
}
