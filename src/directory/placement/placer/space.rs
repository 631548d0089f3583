//! Finds the servers with enough free space for a file, using their last heartbeats. The index is not enough, because
//! disks also hold garbage and unrelated data.

use std::collections::BTreeSet;

use ringmaster_domain::ServerId;

/// The free space that is always considered enough for a body of unknown length.
const ASSUMED_BYTES: u64 = 1024 * 1024 * 1024;
/// A server below `ASSUMED_BYTES` is skipped if another has this many times its free space, because it could fill up
/// during the upload.
const FREE_SPACE_RATIO: u64 = 2;

/// The eligible servers with their free bytes; `None` without a recent heartbeat.
pub(crate) type FreeSpaceByServer = Vec<(ServerId, Option<u64>)>;

/// The servers with too little space for a file of `size` bytes (0 if unknown). Returns `None` if too few remain for
/// `copies`, so that the file is rejected before it is transferred.
pub(crate) fn too_small(space: &FreeSpaceByServer, size: u64, copies: usize) -> Option<BTreeSet<ServerId>> {
    let below = |min_free: u64| -> BTreeSet<ServerId> {
        space.iter().filter(|(_, free)| free.is_some_and(|free| free < min_free)).map(|(id, _)| *id).collect()
    };
    let suffices = |small: &BTreeSet<ServerId>| space.len() - small.len() >= copies.min(space.len());
    if size > 0 {
        return Some(below(size)).filter(suffices);
    }
    let largest = space.iter().filter_map(|(_, free)| *free).max().unwrap_or_default();
    Some(below(ASSUMED_BYTES.min(largest / FREE_SPACE_RATIO))).filter(suffices).or_else(|| Some(BTreeSet::new()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    fn small(free_mib: &[Option<u64>], size: u64) -> Option<Vec<u64>> {
        let space = free_mib.iter().zip(1..).map(|(free, id)| (ServerId(id), free.map(|free| free * MIB))).collect();
        too_small(&space, size * MIB, 2).map(|small| small.into_iter().map(|id| id.0).collect())
    }

    #[test]
    fn known_size_needs_enough_servers_with_space() {
        assert_eq!(small(&[Some(40), Some(400), Some(40), Some(400)], 60), Some(vec![1, 3]));
        assert_eq!(small(&[Some(40), Some(400), Some(40)], 60), None);
        assert_eq!(small(&[Some(40), Some(400)], 30), Some(vec![]));
        assert_eq!(small(&[Some(40), None, None], 60), Some(vec![1]), "one that has not said may have room");
        assert_eq!(small(&[Some(40)], 60), None);
        assert_eq!(small(&[Some(60)], 60), Some(vec![]), "one copy is all that one server can have");
        assert_eq!(small(&[], 60), Some(vec![]), "that there is no server is said elsewhere");
    }

    #[test]
    fn unknown_size_prefers_servers_with_most_space() {
        assert_eq!(small(&[Some(40), Some(400), Some(40), Some(400)], 0), Some(vec![1, 3]));
        assert_eq!(small(&[Some(200), Some(400), Some(300)], 0), Some(vec![]));
        assert_eq!(small(&[Some(40), Some(400)], 0), Some(vec![]), "both are needed");
        assert_eq!(
            small(&[Some(1500), Some(400_000), Some(400_000)], 0),
            Some(vec![]),
            "much more makes no difference"
        );
        assert_eq!(small(&[Some(900), Some(400_000), Some(400_000)], 0), Some(vec![1]));
        assert_eq!(small(&[None, None, None], 0), Some(vec![]));
    }
}
