//! Polls all directory nodes about a file server, so that it is not declared down when only the leader cannot reach it.
//!
//! Each node checks the address in its own state. It replies that the server is reachable, that it is unreachable, or
//! that the node does not know it with the given epoch (the server's registration counter). The server is down only if
//! a majority of **all** voters, counting this node, cannot reach it. A missing reply is not a vote.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::health::monitor::{HealthMonitor, ReachCall, ReachReply};
use crate::membership::peers::{self, PeerCall, PeerReply};
use ringmaster_consensus::ConsensusHandle;
use ringmaster_domain::{Epoch, NodeId, ServerId};

/// The deadline for all replies. A probe takes at most a second, and this node's own runs concurrently.
const DEADLINE: Duration = Duration::from_secs(2);

/// The reply of each node, or `None` if the call failed.
#[derive(Debug)]
pub(super) struct ReachabilityPoll {
    voters: usize,
    replies: BTreeMap<NodeId, Option<ReachReply>>,
}

impl ReachabilityPoll {
    fn new(voters: usize) -> Self {
        Self { voters, replies: BTreeMap::new() }
    }

    /// Whether a majority of all voters does not reach the server.
    pub(super) fn is_down(&self) -> bool {
        let is_unreachable = |reply: &&Option<ReachReply>| matches!(reply, Some(ReachReply::NotReached { .. }));
        self.voters > 0 && self.replies.values().filter(is_unreachable).count() > self.voters / 2
    }
}

impl fmt::Display for ReachabilityPoll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (node, reply)) in self.replies.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            match reply {
                Some(ReachReply::Reached) => write!(f, "{comma}node {node} reaches it")?,
                Some(ReachReply::NotReached { cause }) => write!(f, "{comma}node {node} does not reach it ({cause})")?,
                Some(ReachReply::CannotTell) => write!(f, "{comma}node {node} does not know")?,
                None => write!(f, "{comma}node {node} does not respond")?,
            }
        }
        write!(f, " ({} voters)", self.voters)
    }
}

/// Polls all voters until a quorum finds the server unreachable, all have replied, or the deadline passes.
pub(super) async fn consult(
    handle: &ConsensusHandle,
    health_monitor: &HealthMonitor,
    server_id: ServerId,
    epoch: Epoch,
) -> ReachabilityPoll {
    let status = handle.status();
    let voters: Vec<NodeId> = status.members.iter().filter(|member| member.voter).map(|member| member.id).collect();
    let call = ReachCall { server_id, epoch };
    let mut requests: FuturesUnordered<_> = voters
        .iter()
        .map(async |node| {
            if *node == status.node_id {
                return (*node, Some(health_monitor.check_reachability(handle, call).await));
            }
            match peers::call_node(handle, *node, &PeerCall::Reach(call)).await {
                Ok(PeerReply::Reach(reply)) => (*node, Some(reply)),
                _ => (*node, None),
            }
        })
        .collect();
    let mut poll = ReachabilityPoll::new(voters.len());
    let _ = tokio::time::timeout(DEADLINE, async {
        while let Some((node, reply)) = requests.next().await {
            poll.replies.insert(node, reply);
            if poll.is_down() {
                return;
            }
        }
    })
    .await;
    poll
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(voters: usize, replies: &[Option<ReachReply>]) -> ReachabilityPoll {
        let replies =
            replies.iter().enumerate().map(|(at, replies)| (NodeId(at as u64 + 1), replies.clone())).collect();
        ReachabilityPoll { voters, replies }
    }

    #[test]
    fn declaring_down_needs_a_quorum_of_all_voters() {
        let yes = Some(ReachReply::Reached);
        let no = Some(ReachReply::NotReached { cause: "refused".to_owned() });
        let unsure = Some(ReachReply::CannotTell);
        for (voters, replies, is_down) in [
            (0, vec![], false),
            (1, vec![no.clone()], true),
            (1, vec![yes.clone()], false),
            (2, vec![no.clone(), None], false),
            (2, vec![no.clone(), no.clone()], true),
            (3, vec![no.clone()], false),
            (3, vec![no.clone(), None, None], false),
            (3, vec![no.clone(), unsure.clone(), unsure], false),
            (3, vec![no.clone(), yes.clone(), yes.clone()], false),
            (3, vec![yes.clone(), no.clone(), no.clone()], true),
            (3, vec![no.clone(), no.clone(), None], true),
            (5, vec![no.clone(), no.clone(), None, None, None], false),
            (5, vec![no.clone(), no.clone(), no, yes.clone(), yes], true),
        ] {
            let poll = poll(voters, &replies);
            assert_eq!(poll.is_down(), is_down, "{poll}");
        }
    }
}
