//! Tracks running reads, so that urgently needed space can be freed before `garbage.linger` ends.
//!
//! Deleted data stays for `garbage.linger`, because a running read may have to reopen it after a broken connection or a
//! long pause. When a file server is full, the leader asks every node for the cluster time of the state that its oldest
//! read uses. No read needs garbage listed before that time. Cluster time is replicated, so clocks do not matter.
//! Tracking reads per blob would need a message per copy, while an unrelated slow read delays erasure by at most
//! `linger`.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

use ringmaster_domain::ClusterTime;

/// The minimum time that garbage stays. It covers reads that have looked up their file but are not registered yet, or
/// that use a lagging node. No request takes longer to start.
pub(crate) const MIN_LINGER_MS: u64 = 10_000;
/// The minimum while a node does not respond. Its reads continue on their open connections, and fail only if they must
/// reopen the file. An estimate that exceeds most reads.
const UNRESPONSIVE_LINGER_MS: u64 = 120_000;

/// The running reads of one node. A clone shares them.
#[derive(Clone, Debug, Default)]
pub(crate) struct ActiveReads(Arc<Mutex<BTreeMap<ClusterTime, usize>>>);

/// Keeps a read registered until it is dropped.
#[derive(Debug)]
pub(crate) struct RunningRead {
    reads: ActiveReads,
    seen_at: ClusterTime,
}

impl ActiveReads {
    /// A read of a file that was looked up in the state of `seen_at`.
    pub(crate) fn begin(&self, seen_at: ClusterTime) -> RunningRead {
        *self.lock().entry(seen_at).or_default() += 1;
        RunningRead { reads: self.clone(), seen_at }
    }

    /// The cluster time of the state that the oldest running read uses.
    pub(crate) fn oldest(&self) -> Option<ClusterTime> {
        self.lock().keys().next().copied()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<ClusterTime, usize>> {
        self.0.lock()
    }
}

impl Drop for RunningRead {
    fn drop(&mut self) {
        let mut running = self.reads.lock();
        if let Some(count) = running.get_mut(&self.seen_at) {
            *count -= 1;
            if *count == 0 {
                running.remove(&self.seen_at);
            }
        }
    }
}

/// The time before which no read needs garbage, given each node's oldest read. An outer `None` is a node that did not
/// respond.
pub(crate) fn unread_before(now: ClusterTime, responses: &[Option<Option<ClusterTime>>]) -> ClusterTime {
    let linger_ms = if responses.iter().all(Option::is_some) { MIN_LINGER_MS } else { UNRESPONSIVE_LINGER_MS };
    let oldest = responses.iter().flatten().flatten().min().copied();
    let cutoff = ClusterTime(now.0.saturating_sub(linger_ms));
    oldest.map_or(cutoff, |oldest| oldest.min(cutoff))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_running_read_is_known_until_it_ends() {
        let reads = ActiveReads::default();
        assert_eq!(reads.oldest(), None);
        let (second, first) = (reads.begin(ClusterTime(2)), reads.begin(ClusterTime(1)));
        let another = reads.begin(ClusterTime(1));
        assert_eq!(reads.oldest(), Some(ClusterTime(1)));
        drop(first);
        assert_eq!(reads.oldest(), Some(ClusterTime(1)));
        drop(another);
        assert_eq!(reads.oldest(), Some(ClusterTime(2)));
        drop(second);
        assert_eq!(reads.oldest(), None);
    }

    #[test]
    fn cutoff_respects_all_nodes_including_unresponsive_ones() {
        let now = ClusterTime(1_000_000);
        let (none, read) = (Some(None), |at: u64| Some(Some(ClusterTime(at))));
        assert_eq!(unread_before(now, &[none, none]), ClusterTime(now.0 - MIN_LINGER_MS));
        assert_eq!(unread_before(now, &[none, read(999_999)]), ClusterTime(now.0 - MIN_LINGER_MS));
        assert_eq!(unread_before(now, &[read(5), read(999_999), none]), ClusterTime(5));
        assert_eq!(unread_before(now, &[none, None]), ClusterTime(now.0 - UNRESPONSIVE_LINGER_MS));
        assert_eq!(unread_before(now, &[read(5), None]), ClusterTime(5));
    }
}
