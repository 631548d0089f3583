//! Membership changes. The leader runs one at a time, in a task that outlives the request. The caller repeats the
//! request to see the progress.
//!
//! Only the membership itself is stored. If the leader fails, the same request to the next leader resumes from there: a
//! learner is promoted, or a former leader is removed. The next leader completes a joint configuration automatically.
//!
//! A new node receives the cluster id before it enters the membership. If the leader fails in between, the node waits
//! until the request is repeated.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::super::formation::{FormRequest, HelloResponse, StoredMember};
use super::super::hooks::ConsensusRarePath;
use super::super::membership::{
    ChangeAttemptError, ChangeAttemptResult, MembershipChange, MembershipError, MembershipProgress, MembershipStage,
};
use super::super::status::StepDownReason;
use super::super::transport::{PeerCallError, PeerCallKind, PeerTarget, decode, encode};
use super::super::types::{Membership, NodeAddresses, TypeConfig};
use super::RaftNode;
use super::changes::MembershipChangeState;
use super::leaders::LeaderStatus;
use super::node::ConsensusNode;
use super::transfer;
use ringmaster_domain::{NodeId, Schema};
use ringmaster_types::simulation::tuned;

/// How long a request waits for the change to end before it returns the progress.
const PROGRESS_WAIT: Duration = Duration::from_millis(800);
/// How long the whole search for a leader may take.
const DEADLINE: Duration = Duration::from_secs(6);
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// A learner that lacks at most this many entries is promoted; under load they take a few hundred milliseconds. A
/// larger lag would block commits that need the new voter.
const MAX_PROMOTION_LAG: u64 = 1_000;
/// The change fails if the learner makes no progress for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a change may wait for its quorums.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) fn refused<T>(text: impl Into<String>) -> Result<T, ChangeAttemptError> {
    Err(ChangeAttemptError::Refused(text.into()))
}

impl ConsensusNode {
    /// Asks the leader to start the change or report its progress.
    pub(crate) async fn change(
        self: Arc<Self>,
        change: MembershipChange,
    ) -> Result<MembershipProgress, MembershipError> {
        let deadline = Instant::now() + DEADLINE;
        let (mut first_leader, mut uncertain) = (None, false);
        loop {
            if let Some(message) = self.stopped_message() {
                return Err(MembershipError::Stopped(message));
            }
            let leader = self.leaders.leader();
            let id = match &leader {
                LeaderStatus::Local => Some(self.id()),
                LeaderStatus::Remote(target) => Some(target.id),
                LeaderStatus::Unknown(_) | LeaderStatus::Lost(_) => None,
            };
            // Repeating the request would make the successor transfer leadership again.
            match (first_leader, id) {
                (None, _) => first_leader = id,
                (Some(first), Some(now)) if first != now && change == (MembershipChange::Transfer { to: None }) => {
                    return Ok(MembershipProgress::at(now.0, MembershipStage::Leads));
                }
                _ => {}
            }
            let attempt = match leader {
                LeaderStatus::Local => self.change_locally(change.clone()).await,
                LeaderStatus::Remote(target) => self.forward_change(&target, &change).await,
                LeaderStatus::Unknown(reason) | LeaderStatus::Lost(reason) => {
                    Err(ChangeAttemptError::NotLeader(reason))
                }
            };
            uncertain |= matches!(attempt, Err(ChangeAttemptError::Unknown(_)));
            match attempt {
                Ok(progress) => return Ok(progress),
                Err(ChangeAttemptError::Refused(text)) => return Err(MembershipError::Refused(text)),
                Err(ChangeAttemptError::Busy(text)) => return Err(MembershipError::Busy(text)),
                Err(ChangeAttemptError::NotLeader(reason) | ChangeAttemptError::Unknown(reason)) => {
                    if !self.wait_for_retry(deadline).await {
                        let error = if uncertain { MembershipError::Unknown } else { MembershipError::NoLeader };
                        return Err(error(reason));
                    }
                }
            }
        }
    }

    async fn forward_change(&self, target: &PeerTarget, change: &MembershipChange) -> ChangeAttemptResult {
        let call = self.environment.peers.call(target, PeerCallKind::Change, encode(change), DEADLINE);
        let response = match self.leaders.while_leader(target, call).await {
            Some(Ok(body)) => decode::<ChangeAttemptResult>(&body),
            // Repeating it is harmless, whether it arrived or not.
            Some(Err(error)) => Err(format!("node {}: {error}", target.id)),
            None => Err(format!("node {} lost leadership", target.id)),
        };
        response.unwrap_or_else(|text| Err(ChangeAttemptError::NotLeader(text)))
    }

    /// Starts a change or reports its progress. This node must be the leader.
    pub(crate) async fn change_locally(self: &Arc<Self>, change: MembershipChange) -> ChangeAttemptResult {
        let Some(raft) = self.raft.get().cloned().filter(|_| self.submissions.leads()) else {
            return Err(ChangeAttemptError::NotLeader(format!("node {} is not the leader", self.id())));
        };
        if let LeaderStatus::Lost(reason) = self.leaders.leader() {
            // The next leader reports on any change that is running here, and may resume it.
            return Err(ChangeAttemptError::NotLeader(reason));
        }
        // Slightly longer than the transfer's own timeout, which starts later.
        let hand_over = transfer::TIMEOUT + Duration::from_millis(500);
        let wait = if matches!(change, MembershipChange::Transfer { .. }) { hand_over } else { PROGRESS_WAIT };
        let mut state = self.begin_change(change, raft)?;
        // Most changes complete or are refused within this time.
        let end = async { state.wait_for(|state| matches!(state, MembershipChangeState::Ended(..))).await.is_err() };
        if let Ok(true) = timeout(wait, end).await {
            return Err(ChangeAttemptError::NotLeader("the leader is stopping".into()));
        }
        let now = state.borrow().clone();
        match now {
            MembershipChangeState::Running(progress) => Ok(progress),
            MembershipChangeState::Ended(result, _) => {
                self.changes.clear(&state);
                result
            }
        }
    }

    /// Returns the state of the change, and starts a task for it unless it is already running.
    pub(super) fn begin_change(
        self: &Arc<Self>,
        change: MembershipChange,
        raft: RaftNode,
    ) -> Result<watch::Receiver<MembershipChangeState>, ChangeAttemptError> {
        let (state, sender) = self.changes.begin(&change)?;
        if let Some(sender) = sender {
            let node = Arc::clone(self);
            self.environment.tasks.spawn(async move {
                let task = MembershipTask { node: &node, raft: &raft, sender: &sender };
                let result = task.run(&change).await;
                match &result {
                    Ok(_) => tracing::info!(%change, "cluster change completed"),
                    Err(why) => tracing::info!(%change, ?why, "cluster change failed"),
                }
                sender.send_replace(MembershipChangeState::Ended(result, Instant::now()));
            });
        }
        Ok(state)
    }

    /// Completes a joint configuration that a former leader has left, or promotes the learners whose votes would make
    /// the cluster fault-tolerant. Called periodically.
    pub(super) fn reconcile_membership(self: &Arc<Self>, raft: &RaftNode) {
        if !self.submissions.leads() || self.changes.is_running() {
            return;
        }
        if !is_joint(raft) {
            return self.promote_due_learners(raft);
        }
        ConsensusRarePath::JointMembershipInherited.reached();
        let raft = raft.clone();
        self.environment.tasks.spawn(async move {
            let nothing = ChangeMembers::AddVoterIds(BTreeSet::new());
            match timeout(COMMIT_TIMEOUT, raft.change_membership(nothing, false)).await {
                Ok(Ok(_)) => tracing::info!("completed a membership change that a previous leader started"),
                Ok(Err(error)) => tracing::debug!(%error, "a membership change is still pending"),
                Err(_) => tracing::warn!("a membership change is waiting for a quorum of the old or the new members"),
            }
        });
    }
}

pub(super) fn membership(raft: &RaftNode) -> Membership {
    raft.metrics().borrow_watched().membership_config.membership().clone()
}

pub(super) fn is_joint(raft: &RaftNode) -> bool {
    membership(raft).get_joint_config().len() > 1
}

pub(super) struct MembershipTask<'a> {
    pub(super) node: &'a Arc<ConsensusNode>,
    pub(super) raft: &'a RaftNode,
    sender: &'a watch::Sender<MembershipChangeState>,
}

impl MembershipTask<'_> {
    async fn run(&self, change: &MembershipChange) -> ChangeAttemptResult {
        match change {
            MembershipChange::Add { node, url, peer } => {
                self.add_learner(*node, &NodeAddresses { url: url.clone(), peer: peer.clone() }).await?;
                self.report(MembershipProgress::at(*node, MembershipStage::Promoting));
                self.promote(self.due_learners().into_iter().chain([*node])).await?;
                Ok(MembershipProgress::at(*node, MembershipStage::Voter))
            }
            MembershipChange::Join { node, url, peer } => {
                self.add_learner(*node, &NodeAddresses { url: url.clone(), peer: peer.clone() }).await?;
                let has_peers = membership(self.raft).voter_ids().count() > 1;
                self.promote(self.due_learners().into_iter().chain(has_peers.then_some(*node))).await?;
                let votes = transfer::is_voter(self.raft, *node);
                Ok(MembershipProgress::at(*node, if votes { MembershipStage::Voter } else { MembershipStage::Learner }))
            }
            MembershipChange::Remove { node, force } => {
                self.remove(*node, *force).await?;
                Ok(MembershipProgress::at(*node, MembershipStage::Removed))
            }
            MembershipChange::SetAddress { node, url, peer } => {
                self.set_address(*node, &NodeAddresses { url: url.clone(), peer: peer.clone() }).await?;
                Ok(MembershipProgress::at(*node, MembershipStage::Moved))
            }
            MembershipChange::Rise { schema } => {
                self.upgrade_schema(Schema(*schema)).await?;
                Ok(MembershipProgress::at(0, MembershipStage::Risen))
            }
            MembershipChange::Transfer { to } => {
                self.promote_successor(*to).await?;
                let leader = transfer::hand_over(self.node, self.raft, *to, StepDownReason::Asked).await;
                let leader = leader.map_err(|error| ChangeAttemptError::Refused(format!("{error:#}")))?;
                match to {
                    Some(to) if *to != leader => {
                        refused(format!("node {leader} was elected before node {to} could take over: try again"))
                    }
                    _ => Ok(MembershipProgress::at(leader, MembershipStage::Leads)),
                }
            }
        }
    }

    fn report(&self, progress: MembershipProgress) {
        self.sender.send_replace(MembershipChangeState::Running(progress));
    }

    /// Makes a node a member, and returns when it has caught up.
    async fn add_learner(&self, id: u64, new: &NodeAddresses) -> Result<(), ChangeAttemptError> {
        let members = membership(self.raft);
        match members.get_node(&id) {
            Some(existing) if existing != new => {
                return refused(format!(
                    "node {id} is already a member, with the client address {} and the peer address {}: give the new \
                     node an unused id",
                    existing.url, existing.peer
                ));
            }
            Some(_) if members.voter_ids().any(|voter| voter == id) => return Ok(()),
            Some(_) => {}
            None => {
                self.enroll(id, new, &members).await?;
                self.commit("adding the new node", || self.raft.add_learner(id, new.clone(), false)).await?;
            }
        }
        self.catch_up(id).await
    }

    /// Checks that the new node is the expected one and is empty, and sends it the cluster id.
    async fn enroll(&self, id: u64, new: &NodeAddresses, members: &Membership) -> Result<(), ChangeAttemptError> {
        let roster =
            self.node.storage.state.db().roster().map_err(|fault| ChangeAttemptError::Refused(fault.to_string()))?;
        if roster.used.contains(&id) {
            return refused(format!(
                "the id {id} was used before and cannot be reused, because the old node could return with its old \
                 data. Give the new node an unused id, such as {}",
                roster.used.last().map_or(1, |last| last + 1)
            ));
        }
        if let Some((other, _)) = members.nodes().find(|(_, node)| node.peer == new.peer || node.url == new.url) {
            return refused(format!("node {other} already uses that address: each node needs its own addresses"));
        }
        let target = PeerTarget { id: NodeId(id), address: new.peer.clone() };
        let hello: HelloResponse = self.call(&target, PeerCallKind::Hello, encode(&())).await?;
        let ours = self.node.identity.cluster_id().map(|id| id.to_string()).unwrap_or_default();
        if hello.cluster_name != self.node.settings.cluster_name {
            return refused(format!(
                "node {id} is configured for the cluster {:?}, but this is {:?}: correct cluster.name in its \
                 configuration",
                hello.cluster_name, self.node.settings.cluster_name
            ));
        }
        match &hello.cluster_id {
            Some(theirs) if *theirs == ours && hello.generation == self.node.identity.generation() => return Ok(()),
            Some(theirs) if *theirs == ours => {
                return refused(format!(
                    "node {id} belongs to another generation of this cluster: move its data_dir aside"
                ));
            }
            Some(theirs) => {
                return refused(format!("node {id} belongs to the cluster {theirs}: move its data_dir aside"));
            }
            None => {}
        }
        let schema = self.node.storage.state.applied().schema;
        if hello.supports < schema.0 {
            return refused(format!(
                "node {id} runs a release that supports only schema {}, but the cluster uses schema {schema}: upgrade \
                 it to the release that the other directory nodes run, or a newer one",
                hello.supports
            ));
        }
        if !hello.listed.is_empty() || hello.begun {
            return refused(format!(
                "node {id} is not waiting to join: start it with an empty data_dir and join = true under [cluster]"
            ));
        }
        let known = members.nodes().map(|(id, node)| (*id, node));
        let members = known.chain([(id, new)]);
        let members = members.map(|(id, node)| StoredMember { id, url: node.url.clone(), peer: node.peer.clone() });
        let cluster_name = self.node.settings.cluster_name.clone();
        let generation = self.node.identity.generation();
        let form =
            FormRequest { cluster_id: ours, cluster_name, members: members.collect(), schema: schema.0, generation };
        self.call::<()>(&target, PeerCallKind::Form, encode(&form)).await
    }

    pub(super) async fn call<T: serde::de::DeserializeOwned>(
        &self,
        target: &PeerTarget,
        call: PeerCallKind,
        body: bytes::Bytes,
    ) -> Result<T, ChangeAttemptError> {
        let response = self.node.environment.peers.call(target, call, body, CALL_TIMEOUT).await;
        let body = response.map_err(|error| match error {
            PeerCallError::Refused(text) => ChangeAttemptError::Refused(text),
            PeerCallError::Unreachable(text) | PeerCallError::Broken(text) => ChangeAttemptError::Refused(format!(
                "node {} does not respond at {} ({text}): start it with join = true, and set --peer to its peer \
                 address",
                target.id, target.address
            )),
        })?;
        decode(&body).map_err(ChangeAttemptError::Refused)
    }

    /// Returns when a learner is close enough to the end of the log.
    async fn catch_up(&self, id: u64) -> Result<(), ChangeAttemptError> {
        let mut best: Option<(u64, u64)> = None;
        let mut progressed_at = Instant::now();
        loop {
            let (last, matched) = {
                let receiver = self.raft.metrics();
                let metrics = receiver.borrow_watched();
                let Some(replication) = &metrics.replication else {
                    return Err(ChangeAttemptError::NotLeader("leadership has changed".into()));
                };
                let matched = replication.iter().find(|(node, _)| **node == id).and_then(|(_, at)| *at);
                (metrics.last_log_index.unwrap_or_default(), matched.map(|at| at.index))
            };
            let lag = matched.map(|at| last.saturating_sub(at));
            // The learner must also be up: promoting a node that has just died could cost the cluster its quorum.
            if lag.is_some_and(|lag| lag <= tuned("lag of a new voter", MAX_PROMOTION_LAG, 2..=100)) && self.is_up(id) {
                return Ok(());
            }
            let snapshot = self.node.storage.transfers.progress(NodeId(id));
            self.report(MembershipProgress { node: id, stage: MembershipStage::CatchingUp, lag, snapshot });
            let now = Some((matched.unwrap_or_default(), snapshot.map_or(0, |(sent, _)| sent)));
            if now != best {
                (best, progressed_at) = (now, Instant::now());
            }
            if progressed_at.elapsed() > STALL_TIMEOUT {
                return refused(format!(
                    "node {id} was added as a non-voting member, but has made no progress for {} s: check that it is \
                     running, then run `ringmaster cluster add` again",
                    STALL_TIMEOUT.as_secs()
                ));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn remove(&self, id: u64, force: bool) -> Result<(), ChangeAttemptError> {
        if id == self.node.id().0 {
            self.promote_successor(None).await?;
        }
        let members = membership(self.raft);
        if members.get_node(&id).is_none() {
            let roster = self
                .node
                .storage
                .state
                .db()
                .roster()
                .map_err(|fault| ChangeAttemptError::Refused(fault.to_string()))?;
            if roster.was_removed(id) {
                return Ok(());
            }
            return refused(format!("there is no node {id}: see `ringmaster cluster status`"));
        }
        let voters: BTreeSet<u64> = members.voter_ids().collect();
        if !voters.contains(&id) {
            let removal = || self.raft.change_membership(ChangeMembers::RemoveNodes(BTreeSet::from([id])), false);
            return self.commit("removing the node", removal).await;
        }
        let left: Vec<u64> = voters.iter().copied().filter(|voter| *voter != id).collect();
        if left.is_empty() {
            return refused(format!("node {id} is the last voter: add another node before you remove it"));
        }
        let up = left.iter().filter(|voter| self.is_up(**voter)).count();
        if up * 2 <= left.len() && !force {
            return refused(format!(
                "without node {id}, {up} of the {} voters would be reachable, which is not a quorum, so the cluster \
                 would be unavailable: start the other nodes first, or use --force if you are sure that they will \
                 return",
                left.len()
            ));
        }
        if id == self.node.id().0 {
            // The successor performs the removal, because a node must not count the votes for its own removal.
            let to = transfer::hand_over(self.node, self.raft, None, StepDownReason::Removal).await;
            return match to {
                Ok(to) => {
                    Err(ChangeAttemptError::NotLeader(format!("node {to} is now the leader and continues the removal")))
                }
                Err(error) => refused(format!("node {id} is the leader and cannot transfer leadership: {error:#}")),
            };
        }
        let target = self.node.target(NodeId(id));
        self.change_voters("removing the node", ChangeMembers::RemoveVoters(BTreeSet::from([id])), false).await?;
        if let Some(target) = target {
            // Otherwise the removed node would keep its clients waiting for up to a second, until the next status
            // exchange.
            let notification =
                self.node.environment.peers.call(&target, PeerCallKind::Removed, encode(&()), CALL_TIMEOUT);
            self.node.environment.tasks.spawn(async move {
                if let Err(error) = notification.await {
                    tracing::debug!(%error, "cannot notify the removed node yet");
                }
            });
        }
        Ok(())
    }

    /// Whether a member is this leader or has recently responded to it.
    fn is_up(&self, member: u64) -> bool {
        member == self.node.id().0 || transfer::is_responsive(self.node, self.raft, member)
    }

    /// Writes a change to the log and waits until it is committed.
    pub(super) async fn commit<T, F>(&self, what: &str, write: impl Fn() -> F) -> Result<(), ChangeAttemptError>
    where
        F: Future<Output = Result<T, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>>,
    {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(written) = timeout(left, write()).await else {
                return Err(ChangeAttemptError::Unknown(format!("{what} is waiting for a quorum")));
            };
            let error = match written {
                Ok(_) => return Ok(()),
                Err(RaftError::APIError(error)) => error,
                Err(RaftError::Fatal(fatal)) => return Err(ChangeAttemptError::Unknown(fatal.to_string())),
            };
            match error {
                ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_) | ChangeMembershipError::UncommittedLeaderLog(_),
                )
                | ClientWriteError::PreconditionFailed(_) => sleep(POLL_INTERVAL).await,
                ClientWriteError::ChangeMembershipError(error) => return refused(error.to_string()),
                // This error occurs before anything is written.
                error @ ClientWriteError::ForwardToLeader(_) => {
                    return Err(ChangeAttemptError::NotLeader(error.to_string()));
                }
                // The entry was written before an election, so a later leader may commit it.
                error => return Err(ChangeAttemptError::Unknown(error.to_string())),
            }
        }
    }
}
