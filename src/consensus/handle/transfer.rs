//! Leadership transfer.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;

use super::super::hooks::ConsensusRarePath;
use super::super::status::StepDownReason;
use super::RaftNode;
use super::node::ConsensusNode;

/// How long a successor may take to be elected.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);
/// A successor may lack at most this many entries, because it must receive them first. They take an estimated tenth of
/// a second.
pub(super) const MAX_SUCCESSOR_LAG: u64 = 1_000;

/// Transfers leadership to the most caught-up voter, if this node leads.
pub(super) async fn before_shutdown(node: &Arc<ConsensusNode>) -> anyhow::Result<()> {
    let Some(raft) = node.raft.get() else { return Ok(()) };
    if !node.submissions.leads() {
        return Ok(());
    }
    hand_over(node, raft, None, StepDownReason::Shutdown).await.map(drop)
}

/// Transfers leadership to `to`, or by default to the most caught-up voter. Returns the new leader, which may be a
/// different node.
///
/// # Errors
/// When there is no successor, or none takes over in time. A lagging voter is refused, because writes would stall until
/// it catches up or another node is elected.
pub(super) async fn hand_over(
    node: &Arc<ConsensusNode>,
    raft: &RaftNode,
    to: Option<u64>,
    reason: StepDownReason,
) -> anyhow::Result<u64> {
    let successor = match to {
        Some(to) if to == node.id().0 => return Ok(to),
        Some(to) => {
            ensure!(is_voter(raft, to), "node {to} is not a voter: `ringmaster cluster status` lists the voters");
            ensure!(
                is_responsive(node, raft, to),
                "node {to} does not respond: start it first, or choose another node"
            );
            let lag = lag(raft, to);
            ensure!(
                lag.is_some_and(|entries| entries <= MAX_SUCCESSOR_LAG),
                "node {to} is missing {} of the log: choose another node, or wait until it has caught up",
                lag.map_or_else(|| "an unknown part".to_owned(), |entries| format!("{entries} entries"))
            );
            to
        }
        None => most_caught_up(node, raft).context("no other voter is up to take over leadership")?,
    };
    node.journal.expect_step_down(reason);
    raft.trigger().transfer_leader(successor).await.context("consensus has stopped")?;
    let mut metrics = raft.metrics();
    let handed_over = async {
        loop {
            let leader = metrics.borrow_watched().current_leader;
            if let Some(leader) = leader.filter(|leader| *leader != node.id().0) {
                ConsensusRarePath::LeadershipTransferred.reached();
                return Ok(leader);
            }
            metrics.changed().await.context("consensus has stopped")?;
        }
    };
    let handed_over = tokio::time::timeout(TIMEOUT, handed_over).await;
    handed_over.unwrap_or_else(|_| bail!("node {successor} did not take over leadership in time"))
}

pub(super) fn is_voter(raft: &RaftNode, id: u64) -> bool {
    raft.metrics().borrow_watched().membership_config.voter_ids().any(|voter| voter == id)
}

/// Whether a member has recently responded to this leader.
pub(super) fn is_responsive(node: &ConsensusNode, raft: &RaftNode, id: u64) -> bool {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let heartbeat = metrics.heartbeat.as_ref().and_then(|all| all.iter().find(|(other, _)| **other == id));
    heartbeat.and_then(|(_, at)| at.as_ref()).is_some_and(|at| at.elapsed() < node.leaders.timeout())
}

/// How many entries of this leader's log a member has not confirmed, where that is known.
pub(super) fn lag(raft: &RaftNode, id: u64) -> Option<u64> {
    let receiver = raft.metrics();
    let metrics = receiver.borrow_watched();
    let (_, matched) = metrics.replication.as_ref()?.iter().find(|(other, _)| **other == id)?;
    Some(metrics.last_log_index?.saturating_sub((*matched)?.index))
}

fn most_caught_up(node: &ConsensusNode, raft: &RaftNode) -> Option<u64> {
    let voters: Vec<u64> = raft.metrics().borrow_watched().membership_config.voter_ids().collect();
    let alive = voters.into_iter().filter(|id| *id != node.id().0 && is_responsive(node, raft, *id));
    alive.min_by_key(|id| lag(raft, *id).unwrap_or(u64::MAX))
}
