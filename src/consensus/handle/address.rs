//! Address changes. If a node's configured addresses differ from those in the membership, it reports them to the
//! leader.
//!
//! As in every call, the node presents its certificate and the cluster id. The leader then verifies that the node
//! responds at the new address and advertises it. The membership thus always follows the node's configuration, and
//! correcting that file undoes a mistake.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ChangeMembers;
use tokio::time::Instant;

use super::super::formation::HelloResponse;
use super::super::membership::{ChangeAttemptError, ChangeAttemptResult, MembershipChange};
use super::super::status::MemberStatus;
use super::super::transport::{PeerCallKind, PeerTarget, decode, encode};
use super::super::types::NodeAddresses;
use super::RaftNode;
use super::leaders::LeaderStatus;
use super::membership::{MembershipTask, membership, refused};
use super::node::ConsensusNode;
use ringmaster_domain::NodeId;

const TIMEOUT: Duration = Duration::from_secs(3);
/// How often a node without a leader logs the reason.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

impl ConsensusNode {
    /// Registers this node's configured addresses with the cluster if they have changed. Called once a second.
    pub(super) fn announce_address(self: &Arc<Self>, raft: &RaftNode) {
        let members = membership(raft);
        let own = NodeAddresses { url: self.settings.url.clone(), peer: self.settings.peer_url.clone() };
        let Some(known) = members.get_node(&self.id().0).filter(|known| **known != own) else { return };
        // If this node is the only voter, wait until it has elected itself, because no other node could make the
        // change.
        if members.voter_ids().eq([self.id().0]) && !self.submissions.leads() {
            return;
        }
        if self.gauges.moving.swap(true, Ordering::Relaxed) {
            return;
        }
        let change = MembershipChange::SetAddress { node: self.id().0, url: own.url.clone(), peer: own.peer.clone() };
        let others = members.nodes().filter(|(id, _)| **id != self.id().0);
        let others: Vec<PeerTarget> =
            others.map(|(id, node)| PeerTarget { id: NodeId(*id), address: node.peer.clone() }).collect();
        let (node, known) = (Arc::clone(self), known.clone());
        self.environment.tasks.spawn(async move {
            match node.request_change(&change, &others).await {
                Ok(()) => tracing::info!(
                    old_url = known.url,
                    old_peer = known.peer,
                    url = own.url,
                    peer = own.peer,
                    "registered the new addresses of this node with the cluster"
                ),
                Err(reason) => tracing::warn!(
                    known_url = known.url,
                    known_peer = known.peer,
                    url = own.url,
                    peer = own.peer,
                    "the configured addresses of this node differ from those registered with the cluster, and the \
                     update failed: {reason}. Retrying"
                ),
            }
            node.gauges.moving.store(false, Ordering::Relaxed);
        });
    }

    /// Copies the members' addresses from the current membership.
    pub(super) fn refresh_addresses(&self, raft: &RaftNode) {
        let members = membership(raft);
        self.addresses.set(members.nodes().map(|(id, node)| (NodeId(*id), node.peer.clone())).collect());
    }

    /// Sends a change to the leader. Every member is tried, because the leader may be unable to reach a node that has
    /// moved, which then knows no leader.
    async fn request_change(self: &Arc<Self>, change: &MembershipChange, others: &[PeerTarget]) -> Result<(), String> {
        if self.submissions.leads() {
            return self.change_locally(change.clone()).await.map(drop).map_err(|failure| failure.to_string());
        }
        let mut reason = "no other node responds".to_owned();
        for target in others {
            let response = self.environment.peers.call(target, PeerCallKind::Change, encode(change), TIMEOUT).await;
            match response.map_err(|error| error.to_string()).and_then(|body| decode::<ChangeAttemptResult>(&body)) {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(ChangeAttemptError::NotLeader(text))) if reason.starts_with("no ") => {
                    reason = format!("no leader: {text}")
                }
                Ok(Err(ChangeAttemptError::NotLeader(_))) => {}
                Ok(Err(failure)) => reason = failure.to_string(),
                Err(error) => reason = format!("node {}: {error}", target.id),
            }
        }
        Err(reason)
    }

    /// Describes the unreachable voters, if they prevent an election.
    pub(super) fn missing_quorum(&self, members: &[MemberStatus]) -> Option<String> {
        if !matches!(self.leaders.leader(), LeaderStatus::Lost(_)) {
            return None;
        }
        let voters: Vec<&MemberStatus> = members.iter().filter(|member| member.voter).collect();
        let silent: Vec<String> = voters
            .iter()
            .filter(|member| !member.reachable)
            .map(|member| format!("node {} at {}", member.id, member.peer))
            .collect();
        (silent.len() * 2 >= voters.len() && !silent.is_empty()).then(|| {
            format!(
                "a quorum of directory nodes: no response from {}. Start them. If one has moved, set its new url and \
                 peer under [[cluster.members]] in this node's configuration and restart this node. If they are lost \
                 permanently, stop this node and run `ringmaster cluster recover` on it (docs/operate/recovery.md)",
                silent.join(", ")
            )
        })
    }

    /// Periodically logs why this node has no leader.
    pub(super) fn log_waiting(&self, logged_at: &mut Option<Instant>) {
        let status = self.compute_status();
        let slow_disks = status.slow_disks.map(|cause| format!("a leader, but {cause}"));
        let Some(waits) = slow_disks.or_else(|| self.missing_quorum(&status.members)) else { return };
        if logged_at.is_none_or(|at| at.elapsed() > LOG_INTERVAL) {
            tracing::warn!(node = %self.id(), "this node is waiting for {waits}");
            *logged_at = Some(Instant::now());
        }
    }
}

impl MembershipTask<'_> {
    /// Changes a member's addresses in the membership.
    pub(super) async fn set_address(&self, id: u64, new: &NodeAddresses) -> Result<(), ChangeAttemptError> {
        let members = membership(self.raft);
        let Some(known) = members.get_node(&id) else {
            return refused(format!("there is no node {id}: see `ringmaster cluster status`"));
        };
        if known == new {
            return Ok(());
        }
        let taken = |node: &NodeAddresses| [&node.peer, &node.url].iter().any(|at| **at == new.peer || **at == new.url);
        if let Some((other, _)) = members.nodes().find(|(other, node)| **other != id && taken(node)) {
            return refused(format!(
                "node {other} already uses that address: each node needs its own addresses. To swap the addresses of \
                 two nodes, first move one of them to a third address"
            ));
        }
        let target = PeerTarget { id: NodeId(id), address: new.peer.clone() };
        let hello: HelloResponse = self.call(&target, PeerCallKind::Hello, encode(&())).await.map_err(|failure| match failure {
            ChangeAttemptError::Refused(text) => ChangeAttemptError::Refused(format!(
                "node {id} must be running at its new address first ({text}): set the address in its configuration and \
                 start it; it then updates the cluster automatically"
            )),
            other => other,
        })?;
        let ours = self.node.identity.cluster_id().map(|id| id.to_string());
        if hello.node != id || hello.cluster_id != ours {
            return refused(format!(
                "the process at {} is not node {id} of this cluster: correct the address",
                new.peer
            ));
        }
        if hello.url.as_ref() != Some(&new.url) || hello.peer.as_ref() != Some(&new.peer) {
            return refused(format!(
                "node {id} advertises the client address {} and the peer address {}: correct node.advertise and \
                 node.peer_advertise in its configuration and restart it; it then updates the cluster automatically",
                hello.url.unwrap_or_default(),
                hello.peer.unwrap_or_default()
            ));
        }
        let moved = || {
            let node = BTreeMap::from([(id, new.clone())]);
            self.raft.change_membership(ChangeMembers::SetNodes(node), true)
        };
        self.commit("the address change", moved).await?;
        self.node.refresh_addresses(self.raft);
        Ok(())
    }
}
