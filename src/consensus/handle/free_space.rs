//! Keeps the disks of the directory nodes from filling up.
//!
//! All nodes store the same data, so their disks fill together, and a full disk stops a node. Without a reserve they
//! would all stop within minutes, and nothing could be deleted. Below the reserve, the leader accepts only commands
//! that free space, and refuses others before they enter the log.
//!
//! **A quorum decides.** One node with a small disk is no reason to refuse writes, because the others continue without
//! it. The leader refuses while fewer than a quorum of the voters, itself included, are reachable and have free space.
//!
//! The reserve is an amount of disk space that is kept free. It serves the purpose of a ballast file (a large file to
//! delete in an emergency), but needs no operator to log in to the machines.

use std::sync::atomic::{AtomicU64, Ordering};

use super::super::hooks::ConsensusRarePath;
use super::super::status::{FreeSpaceLevel, MemberStatus};
use super::node::ConsensusNode;

/// The default reserve is the disk's size divided by this, within the bounds below. Without the upper bound, a large
/// disk would reserve more space than the data grows by in weeks.
const RESERVE_DIVISOR: u64 = 20;
const MIN_RESERVE: u64 = 1 << 30;
const MAX_RESERVE: u64 = 16 << 30;
/// The first warning is logged when the free space falls below this multiple of the reserve.
const WARNING_FACTOR: u64 = 2;

/// The bytes to keep free on a disk of this size, if no reserve is configured.
fn default_reserve(disk: u64) -> u64 {
    (disk / RESERVE_DIVISOR).clamp(MIN_RESERVE, MAX_RESERVE)
}

fn space_level(free: u64, reserve: u64) -> FreeSpaceLevel {
    if free < reserve {
        FreeSpaceLevel::Full
    } else if free < reserve.saturating_mul(WARNING_FACTOR) {
        FreeSpaceLevel::Low
    } else {
        FreeSpaceLevel::Ample
    }
}

impl ConsensusNode {
    /// The level of free space on this node's disk, as last measured.
    pub(super) fn space_level(&self) -> FreeSpaceLevel {
        space_level(self.gauges.disk_free.load(Ordering::Relaxed), self.gauges.disk_reserve.load(Ordering::Relaxed))
    }

    /// Whether only commands that free space are accepted.
    pub(super) fn is_full(&self) -> bool {
        self.gauges.full.load(Ordering::Relaxed)
    }

    /// Lists the nodes whose disks are below their reserve, for messages.
    pub(super) fn full_nodes(&self) -> String {
        let status = self.gauges.status.borrow();
        let full = status.members.iter().filter(|member| member.room == FreeSpaceLevel::Full);
        full.map(|member| format!("node {}", member.id)).collect::<Vec<_>>().join(", ")
    }
}

/// Measures this node's disk. On failure, the previous values remain.
pub(super) fn measure(node: &ConsensusNode) {
    if let Some(space) = node.identity.space() {
        let reserve = node.settings.tuning.disk_reserve.unwrap_or_else(|| default_reserve(space.total));
        node.gauges.disk_reserve.store(reserve, Ordering::Relaxed);
        node.gauges.disk_free.store(space.free, Ordering::Relaxed);
    }
}

/// Decides whether only commands that free space are accepted, and logs a change.
pub(super) fn update_full(node: &ConsensusNode) {
    let members = node.compute_status().members;
    let full = is_full(&members);
    if node.gauges.full.swap(full, Ordering::Relaxed) == full {
        return;
    }
    node.gauges.full_changes.fetch_add(1, Ordering::Relaxed);
    let nodes = members.iter().filter(|member| member.room == FreeSpaceLevel::Full).map(|member| member.id.to_string());
    let nodes = nodes.collect::<Vec<_>>().join(", ");
    if full {
        ConsensusRarePath::DirectoryFull.reached();
        tracing::error!(
            nodes = nodes,
            "the directory is full: too few directory nodes are up with free disk space to form a quorum, so only \
             deletions are accepted. Delete files, or give those nodes larger disks"
        );
    } else {
        tracing::info!(
            nodes = nodes,
            "the directory is no longer full: a quorum of nodes has free disk space, and all writes are accepted"
        );
    }
}

/// Returns this node's level of free space, and logs it if it differs from `before`.
pub(super) fn log_change(node: &ConsensusNode, before: FreeSpaceLevel) -> FreeSpaceLevel {
    let now = node.space_level();
    let mebibytes = |bytes: &AtomicU64| bytes.load(Ordering::Relaxed) >> 20;
    let (free, reserve) = (mebibytes(&node.gauges.disk_free), mebibytes(&node.gauges.disk_reserve));
    let dir = node.identity.path().display();
    match now {
        _ if now == before => {}
        FreeSpaceLevel::Ample => tracing::info!("the disk of {dir} has enough free space again: {free} MiB"),
        FreeSpaceLevel::Low => tracing::warn!(
            "the disk of {dir} has {free} MiB left: free some space or enlarge it. When most nodes have less than \
             {reserve} MiB, only deletions are accepted"
        ),
        FreeSpaceLevel::Full => tracing::error!(
            "the disk of {dir} has {free} MiB left, less than its reserve of {reserve} MiB: free some space or enlarge \
             it now. While most nodes are below their reserve, only deletions are accepted"
        ),
    }
    now
}

/// Whether a voter is full, and the reachable voters with free space are no quorum.
pub(super) fn is_full(members: &[MemberStatus]) -> bool {
    let voters = || members.iter().filter(|member| member.voter);
    let has_space = |member: &&MemberStatus| {
        // A member that has never reported is assumed to be reachable, because a new leader has no reports from the
        // other nodes yet.
        member.room != FreeSpaceLevel::Full && (member.reachable || member.silent.is_none())
    };
    let full = voters().any(|member| member.room == FreeSpaceLevel::Full);
    full && voters().filter(has_space).count() <= voters().count() / 2
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use ringmaster_domain::NodeId;

    #[test]
    fn reserve_is_a_twentieth_of_the_disk_within_bounds() {
        let gibibytes = |number: u64| number << 30;
        for (disk, reserve) in [(4, 1), (20, 1), (100, 5), (320, 16), (10_000, 16)] {
            assert_eq!(default_reserve(gibibytes(disk)), gibibytes(reserve), "{disk}");
        }
        assert_eq!(
            [5, 10, 19, 20].map(|free| space_level(free, 10)),
            [FreeSpaceLevel::Full, FreeSpaceLevel::Low, FreeSpaceLevel::Low, FreeSpaceLevel::Ample]
        );
    }

    #[test]
    fn quorum_with_free_space_is_enough() {
        let member = |id: u64, space_level: FreeSpaceLevel, silent: Option<u64>| MemberStatus {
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
            room: space_level,
            sync: None,
            version: String::new(),
        };
        let (here, gone, unheard) = (Some(0), Some(60), None);
        let full = |rooms: [(FreeSpaceLevel, Option<u64>); 3]| {
            let voters = rooms.into_iter().zip(1..).map(|((space_level, silent), id)| member(id, space_level, silent));
            // A learner's disk does not count.
            is_full(&voters.chain([member(4, FreeSpaceLevel::Full, here)]).collect::<Vec<_>>())
        };
        assert!(!full([(FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Low, here), (FreeSpaceLevel::Low, here)]));
        assert!(!full([(FreeSpaceLevel::Full, here), (FreeSpaceLevel::Low, here), (FreeSpaceLevel::Ample, here)]));
        assert!(!full([(FreeSpaceLevel::Full, here), (FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Ample, unheard)]));
        assert!(full([(FreeSpaceLevel::Full, here), (FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Full, here)]));
        assert!(
            full([(FreeSpaceLevel::Full, here), (FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Ample, gone)]),
            "nobody is left if it ends"
        );
        assert!(!full([(FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Ample, gone)]));
        assert!(
            !full([(FreeSpaceLevel::Ample, here), (FreeSpaceLevel::Ample, gone), (FreeSpaceLevel::Ample, gone)]),
            "that is another trouble"
        );
    }
}
