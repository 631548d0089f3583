//! Automatic promotion of learners.
//!
//! The second node of a growing cluster waits as a learner. It is promoted together with the third, or when the only
//! voter needs a successor.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::membership::{RaftMembership, RaftMembershipEdit};
use openraft::raft::Precondition;
use openraft::{ChangeMembers, EntryPayload};

use super::super::hooks::ConsensusBug;
use super::super::membership::{ChangeAttemptError, MembershipChange};
use super::super::types::NodeAddresses;
use super::membership::{MembershipTask, membership};
use super::node::ConsensusNode;
use super::{RaftNode, transfer};

/// The fewest voters that survive the loss of one.
const MIN_FAULT_TOLERANT_VOTERS: usize = 3;

/// The learners that respond to this leader and have caught up, the most advanced first.
fn ready(node: &ConsensusNode, raft: &RaftNode) -> Vec<u64> {
    let has_caught_up =
        |id: &u64| transfer::lag(raft, *id).is_some_and(|entries| entries <= transfer::MAX_SUCCESSOR_LAG);
    let learners: Vec<u64> = membership(raft).non_write_voter_ids().collect();
    let mut ready: Vec<u64> =
        learners.into_iter().filter(|id| transfer::is_responsive(node, raft, *id) && has_caught_up(id)).collect();
    ready.sort_by_cached_key(|id| transfer::lag(raft, *id));
    ready
}

/// The learners whose votes would together make a cluster of one or two voters fault-tolerant.
fn due(node: &ConsensusNode, raft: &RaftNode) -> Vec<u64> {
    let voters = membership(raft).voter_ids().count();
    let ready = if voters < MIN_FAULT_TOLERANT_VOTERS { ready(node, raft) } else { Vec::new() };
    if voters + ready.len() >= MIN_FAULT_TOLERANT_VOTERS { ready } else { Vec::new() }
}

impl ConsensusNode {
    /// Starts promoting the learners if their votes would make the cluster fault-tolerant. This is needed when a
    /// learner was unreachable while the third node joined.
    pub(super) fn promote_due_learners(self: &Arc<Self>, raft: &RaftNode) {
        let Some(&node) = due(self, raft).first() else { return };
        if let Some(known) = membership(raft).get_node(&node) {
            let change = MembershipChange::Join { node, url: known.url.clone(), peer: known.peer.clone() };
            // The result is logged, and a failure is retried with the next call.
            drop(self.begin_change(change, raft.clone()));
        }
    }
}

impl MembershipTask<'_> {
    pub(super) fn due_learners(&self) -> Vec<u64> {
        due(self.node, self.raft)
    }

    /// Makes voters of those of `ids` that are learners, in one change.
    pub(super) async fn promote(&self, ids: impl IntoIterator<Item = u64>) -> Result<(), ChangeAttemptError> {
        let (voters, ids): (BTreeSet<u64>, BTreeSet<u64>) =
            ids.into_iter().partition(|id| transfer::is_voter(self.raft, *id));
        if ids.is_empty()
            && (voters.is_empty() || self.membership_is_final() || ConsensusBug::AddReturnsWhileJoint.is_injected())
        {
            return Ok(());
        }
        // An election may have interrupted an earlier promotion. The node is then listed as a voter, but the membership
        // is still joint and also needs a quorum of the old voters. A change with an empty `ids` completes that
        // promotion.
        self.change_voters("promoting the node to a voter", ChangeMembers::AddVoterIds(ids), true).await
    }

    /// Changes the voters through a joint membership. With `retain`, former voters stay as learners.
    ///
    /// openraft alone would add or remove a single voter in one step. A node would then vanish from the membership as
    /// soon as its removal is proposed, even if that never commits, and only rare changes would exercise the joint
    /// path.
    pub(super) async fn change_voters(
        &self,
        what: &str,
        change: ChangeMembers<u64, NodeAddresses>,
        retain: bool,
    ) -> Result<(), ChangeAttemptError> {
        let write = || async {
            let stored = Arc::clone(&self.raft.metrics().borrow_watched().membership_config);
            let current = stored.membership();
            // The first step appends the joint membership. It is skipped if the membership is already joint, or if the
            // change is invalid, which the second step (`change_membership`) reports.
            if current.get_joint_config().len() == 1
                && let Ok(goal) = change.clone().apply(current, retain)
                && goal != *current
            {
                let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *stored.log_id() };
                self.raft.append_membership(current.joint_with(&goal), EntryPayload::Blank, [unchanged]).await?;
            }
            self.raft.change_membership(change.clone(), retain).await
        };
        self.commit(what, write).await
    }

    /// Whether the membership is committed and not joint.
    fn membership_is_final(&self) -> bool {
        let receiver = self.raft.metrics();
        let metrics = receiver.borrow_watched();
        metrics.membership_config == metrics.committed_membership_config
            && metrics.membership_config.membership().get_joint_config().len() == 1
    }

    /// Promotes a ready learner if this leader is the only voter: `wanted`, or the most advanced one.
    pub(super) async fn promote_successor(&self, wanted: Option<u64>) -> Result<(), ChangeAttemptError> {
        if membership(self.raft).voter_ids().count() > 1 {
            return Ok(());
        }
        let successor = ready(self.node, self.raft).into_iter().find(|id| wanted.is_none_or(|wanted| wanted == *id));
        self.promote(successor).await
    }
}
