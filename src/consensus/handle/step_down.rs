//! A leader with a slow disk transfers its leadership.
//!
//! Commits wait only for the fastest quorum, so one slow disk costs little while all nodes are up. But the leader's
//! disk also delays its snapshots and votes, and with one follower down it delays every commit. A disk that needs 200
//! ms where others need a few is probably failing.
//!
//! The successor must report a clearly faster disk. If all disks are slow, as on one overloaded machine, transfers
//! would only cause outages.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::Instant;

use super::super::hooks::ConsensusRarePath;
use super::super::log::SyncLatency;
use super::super::status::StepDownReason;
use super::RaftNode;
use super::node::ConsensusNode;
use super::transfer;
use ringmaster_domain::NodeId;
use ringmaster_types::simulation::tuned;

/// The disk must be slow in this many consecutive checks, a second apart. This is estimated to outlast a burst of
/// write-back.
const SLOW_CHECKS: u32 = 3;
/// With fewer recent syncs, a slow median may be an outlier.
const MIN_SYNCS: usize = 3;
/// One sync that takes this long is enough: the disk hangs.
const HUNG_SYNC: Duration = Duration::from_secs(2);
/// The time between attempts, so that a wrong decision costs at most one short outage a minute.
const COOLDOWN: Duration = Duration::from_secs(60);
/// The successor's syncs must be at least this many times faster.
const MIN_SPEEDUP: u32 = 4;

/// Watches the sync latency of the leader's own disk.
#[derive(Default)]
pub(super) struct SlowDiskMonitor {
    slow_checks: u32,
    attempted_at: Option<Instant>,
    warned_at: Option<Instant>,
}

impl SlowDiskMonitor {
    /// Checks the disk, and transfers leadership if necessary. Call this about once a second.
    pub(super) fn check(&mut self, node: &Arc<ConsensusNode>, raft: &RaftNode) {
        let bound = node.settings.tuning.slow_sync;
        let is_conclusive = |latency: &SyncLatency| latency.syncs >= MIN_SYNCS || latency.median >= HUNG_SYNC;
        let latency =
            node.storage.log.sync_latency().filter(|latency| latency.median > bound && is_conclusive(latency));
        let Some(SyncLatency { median, .. }) = latency.filter(|_| node.submissions.leads()) else {
            self.slow_checks = 0;
            return;
        };
        self.slow_checks += 1;
        let paused = self.attempted_at.is_some_and(|at| at.elapsed() < COOLDOWN);
        if u64::from(self.slow_checks) < tuned("looks at a slow disk", SLOW_CHECKS.into(), 1..=2)
            || paused
            || node.changes.is_running()
        {
            return;
        }
        let Some((to, theirs)) = successor(node, raft, median) else {
            if self.warned_at.is_some_and(|at| at.elapsed() < COOLDOWN) {
                return;
            }
            self.warned_at = Some(Instant::now());
            tracing::warn!(
                sync = ?median,
                "Raft log syncs are very slow on this node, which is the leader, and no other node is clearly faster: \
                 check the disk (iostat, dmesg)"
            );
            return;
        };
        self.attempted_at = Some(Instant::now());
        ConsensusRarePath::SlowLeaderStepsDown.reached();
        let (node, raft) = (Arc::clone(node), raft.clone());
        node.environment.tasks.clone().spawn(async move {
            match transfer::hand_over(&node, &raft, Some(to), StepDownReason::SlowDisk).await {
                // `succession.rs` logs the change of leader at a higher level.
                Ok(leader) => tracing::debug!(
                    sync = ?median,
                    to = leader,
                    its_sync = ?theirs,
                    "transferred leadership"
                ),
                Err(error) => tracing::warn!(
                    sync = ?median, to,
                    "Raft log syncs are very slow on this node, and the leadership transfer failed: {error:#}"
                ),
            }
        });
    }
}

/// The voter with the quickest disk, if that is clearly better than ours, and how long its syncs take.
fn successor(node: &ConsensusNode, raft: &RaftNode, ours: Duration) -> Option<(u64, Duration)> {
    let statuses = node.peer_statuses.all();
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched().clone();
    let clearly_better = |id: u64| {
        let peer = statuses.get(&NodeId(id)).filter(|peer| peer.is_fresh())?;
        let sync = Duration::from_micros(peer.status.sync_us?);
        let caught_up = transfer::lag(raft, id)? <= transfer::MAX_SUCCESSOR_LAG;
        (caught_up && sync * MIN_SPEEDUP <= ours).then_some((id, sync))
    };
    let voters = metrics.membership_config.voter_ids().filter(|id| *id != node.id().0);
    voters.filter_map(clearly_better).min_by_key(|(_, sync)| *sync)
}
