//! Keeps the disks of the directory nodes from filling up.
//!
//! All nodes store the same data, so their disks fill together, and a full disk stops a node. Without a reserve they
//! would all stop within minutes, and nothing could be deleted. Below the reserve, the leader accepts only commands
//! that free space, and refuses others before they enter the log.
//!
//! **A quorum decides.** One node with a small disk is no reason to refuse writes, because the others continue without
//! it. The leader refuses while fewer than a quorum of the voters, itself included, are reachable and have free space.
//!
//! The reserve replaces a ballast file, and can be used without logging in to the machines.

use std::sync::atomic::{AtomicU64, Ordering};

use super::super::hooks::RarePath;
use super::super::status::{MemberStatus, Room};
use super::node::Node;

/// The default reserve is the disk's size divided by this, within the bounds below. On a large disk, the fraction would
/// exceed weeks of growth.
const PART: u64 = 20;
const LEAST: u64 = 1 << 30;
const MOST: u64 = 16 << 30;
/// The first warning is logged when the free space falls below this multiple of the reserve.
const EARLY: u64 = 2;

/// The bytes to keep free on a disk of this size, if no reserve is configured.
fn floor_of(disk: u64) -> u64 {
    (disk / PART).clamp(LEAST, MOST)
}

fn room(free: u64, floor: u64) -> Room {
    if free < floor {
        Room::Full
    } else if free < floor.saturating_mul(EARLY) {
        Room::Low
    } else {
        Room::Ample
    }
}

impl Node {
    /// The level of free space on this node's disk, as last measured.
    pub(super) fn room(&self) -> Room {
        room(self.board.disk_free.load(Ordering::Relaxed), self.board.disk_floor.load(Ordering::Relaxed))
    }

    /// Whether only commands that free space are accepted.
    pub(super) fn is_full(&self) -> bool {
        self.board.full.load(Ordering::Relaxed)
    }

    /// Lists the nodes whose disks are below their reserve, for messages.
    pub(super) fn which_are_full(&self) -> String {
        let status = self.board.status.borrow();
        let full = status.members.iter().filter(|member| member.room == Room::Full);
        full.map(|member| format!("node {}", member.id)).collect::<Vec<_>>().join(", ")
    }
}

/// Measures this node's disk. On failure, the previous values remain.
pub(super) fn measure(node: &Node) {
    if let Some(space) = node.identity.space() {
        let floor = node.settings.tuning.disk_reserve.unwrap_or_else(|| floor_of(space.total));
        node.board.disk_floor.store(floor, Ordering::Relaxed);
        node.board.disk_free.store(space.free, Ordering::Relaxed);
    }
}

/// Decides whether only commands that free space are accepted, and logs a change.
pub(super) fn judge(node: &Node) {
    let members = node.compute_status().members;
    let full = is_full(&members);
    if node.board.full.swap(full, Ordering::Relaxed) == full {
        return;
    }
    node.board.full_changes.fetch_add(1, Ordering::Relaxed);
    let short = members.iter().filter(|member| member.room == Room::Full).map(|member| member.id.to_string());
    let short = short.collect::<Vec<_>>().join(", ");
    if full {
        RarePath::DirectoryFull.reached();
        tracing::error!(
            nodes = short,
            "the directory is full: too few directory nodes are up with free disk space to form a quorum, so only \
             deletions are accepted. Delete files, or give those nodes larger disks"
        );
    } else {
        tracing::info!(
            nodes = short,
            "the directory is no longer full: a quorum of nodes has free disk space, and all writes are accepted"
        );
    }
}

/// Returns this node's level of free space, and logs it if it differs from `before`.
pub(super) fn tell(node: &Node, before: Room) -> Room {
    let now = node.room();
    let mebibytes = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed) >> 20;
    let (free, floor) = (mebibytes(&node.board.disk_free), mebibytes(&node.board.disk_floor));
    let dir = node.identity.path().display();
    match now {
        _ if now == before => {}
        Room::Ample => tracing::info!("the disk of {dir} has enough free space again: {free} MiB"),
        Room::Low => tracing::warn!(
            "the disk of {dir} has {free} MiB left: free some space or enlarge it. When most nodes have less than \
             {floor} MiB, only deletions are accepted"
        ),
        Room::Full => tracing::error!(
            "the disk of {dir} has {free} MiB left, less than its reserve of {floor} MiB: free some space or enlarge \
             it now. While most nodes are below their reserve, only deletions are accepted"
        ),
    }
    now
}

/// Whether a voter is full, and the reachable voters with free space are no quorum.
pub(super) fn is_full(members: &[MemberStatus]) -> bool {
    let voters = || members.iter().filter(|member| member.voter);
    let has_room = |member: &&MemberStatus| {
        // A new leader has no reports from the other nodes yet.
        member.room != Room::Full && (member.reachable || member.silent.is_none())
    };
    let full = voters().any(|member| member.room == Room::Full);
    full && voters().filter(has_room).count() <= voters().count() / 2
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use ringmaster_domain::NodeId;

    #[test]
    fn the_floor_is_a_twentieth_of_the_disk_within_bounds() {
        let gibibytes = |number: u64| number << 30;
        for (disk, floor) in [(4, 1), (20, 1), (100, 5), (320, 16), (10_000, 16)] {
            assert_eq!(floor_of(gibibytes(disk)), gibibytes(floor), "{disk}");
        }
        assert_eq!([5, 10, 19, 20].map(|free| room(free, 10)), [Room::Full, Room::Low, Room::Low, Room::Ample]);
    }

    #[test]
    fn a_majority_with_room_is_enough() {
        let member = |id: u64, room: Room, silent: Option<u64>| MemberStatus {
            id: NodeId(id),
            url: String::new(),
            peer: String::new(),
            voter: id <= 3,
            reachable: silent == Some(0),
            silent: silent.map(Duration::from_secs),
            last_log_index: None,
            applied_index: None,
            lag: None,
            snapshot_index: None,
            trouble: None,
            disk_free: None,
            room,
            sync: None,
            version: String::new(),
        };
        let (here, gone, unheard) = (Some(0), Some(60), None);
        let full = |rooms: [(Room, Option<u64>); 3]| {
            let voters = rooms.into_iter().zip(1..).map(|((room, silent), id)| member(id, room, silent));
            // A learner's disk does not count.
            is_full(&voters.chain([member(4, Room::Full, here)]).collect::<Vec<_>>())
        };
        assert!(!full([(Room::Ample, here), (Room::Low, here), (Room::Low, here)]));
        assert!(!full([(Room::Full, here), (Room::Low, here), (Room::Ample, here)]));
        assert!(!full([(Room::Full, here), (Room::Ample, here), (Room::Ample, unheard)]));
        assert!(full([(Room::Full, here), (Room::Ample, here), (Room::Full, here)]));
        assert!(full([(Room::Full, here), (Room::Ample, here), (Room::Ample, gone)]), "nobody is left if it ends");
        assert!(!full([(Room::Ample, here), (Room::Ample, here), (Room::Ample, gone)]));
        assert!(!full([(Room::Ample, here), (Room::Ample, gone), (Room::Ample, gone)]), "that is another trouble");
    }
}
