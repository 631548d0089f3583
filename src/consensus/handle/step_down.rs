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

use super::super::hooks::RarePath;
use super::super::log::SyncPace;
use super::super::status::StepDownReason;
use super::RaftNode;
use super::node::Node;
use super::transfer;
use ringmaster_domain::NodeId;
use ringmaster_types::simulation::tuned;

/// The disk must be slow in this many consecutive checks, a second apart. This is estimated to outlast a burst of
/// write-back.
const LOOKS: u32 = 3;
/// With fewer recent syncs, a slow median may be an outlier.
const LEAST_SYNCS: usize = 3;
/// One sync that takes this long is enough: the disk hangs.
const HANGS: Duration = Duration::from_secs(2);
/// The time between attempts, so that a wrong decision costs at most one short outage a minute.
const PAUSE: Duration = Duration::from_secs(60);
/// The successor's syncs must be at least this many times faster.
const CLEARLY: u32 = 4;

/// Watches the sync latency of the leader's own disk.
#[derive(Default)]
pub(super) struct StepDown {
    crawling: u32,
    tried: Option<Instant>,
    complained: Option<Instant>,
}

impl StepDown {
    /// Checks the disk, and transfers leadership if necessary. Call this about once a second.
    pub(super) fn look(&mut self, node: &Arc<Node>, raft: &RaftNode) {
        let bound = node.settings.tuning.slow_sync;
        let sure = |pace: &SyncPace| pace.syncs >= LEAST_SYNCS || pace.median >= HANGS;
        let pace = node.storage.log.sync_pace().filter(|pace| pace.median > bound && sure(pace));
        let Some(SyncPace { median, .. }) = pace.filter(|_| node.submissions.leads()) else {
            self.crawling = 0;
            return;
        };
        self.crawling += 1;
        let paused = self.tried.is_some_and(|at| at.elapsed() < PAUSE);
        if u64::from(self.crawling) < tuned("looks at a slow disk", LOOKS.into(), 1..=2)
            || paused
            || node.changes.is_running()
        {
            return;
        }
        let Some((to, theirs)) = successor(node, raft, median) else {
            if self.complained.is_some_and(|at| at.elapsed() < PAUSE) {
                return;
            }
            self.complained = Some(Instant::now());
            tracing::warn!(
                sync = ?median,
                "Raft log syncs are very slow on this node, which is the leader, and no other node is clearly faster: \
                 check the disk (iostat, dmesg)"
            );
            return;
        };
        self.tried = Some(Instant::now());
        RarePath::SlowLeaderStepsDown.reached();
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
fn successor(node: &Node, raft: &RaftNode, ours: Duration) -> Option<(u64, Duration)> {
    let words = node.words.all();
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched().clone();
    let clearly_better = |id: u64| {
        let word = words.get(&NodeId(id)).filter(|word| word.is_fresh())?;
        let sync = Duration::from_micros(word.status.sync_us?);
        let caught_up = transfer::lacks(raft, id)? <= transfer::CAUGHT_UP;
        (caught_up && sync * CLEARLY <= ours).then_some((id, sync))
    };
    let voters = metrics.membership_config.voter_ids().filter(|id| *id != node.id().0);
    voters.filter_map(clearly_better).min_by_key(|(_, sync)| *sync)
}
