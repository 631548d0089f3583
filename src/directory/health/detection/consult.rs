//! Polls all directory nodes about a file server, so that it is not declared down when only the leader cannot reach it.
//!
//! Each node checks the address in its own state. It replies that the server is reachable, unreachable, or unknown in
//! that epoch. The server is down only if a majority of **all** voters, counting this node, cannot reach it. A missing
//! reply is not a vote.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use crate::health::monitor::{HealthMonitor, ReachCall, ReachReply};
use crate::membership::peers::{self, PeerCall, PeerReply};
use ringmaster_consensus::Handle;
use ringmaster_domain::{Epoch, NodeId, ServerId};

/// The deadline for all replies. A probe takes at most a second, and this node's own runs concurrently.
const DEADLINE: Duration = Duration::from_secs(2);

/// The reply of each node, or `None` if the call failed.
#[derive(Debug)]
pub(super) struct Poll {
    voters: usize,
    said: BTreeMap<NodeId, Option<ReachReply>>,
}

impl Poll {
    fn of(voters: usize) -> Self {
        Self { voters, said: BTreeMap::new() }
    }

    /// Whether a majority of all voters does not reach the server.
    pub(super) fn condemns(&self) -> bool {
        let against = |said: &&Option<ReachReply>| matches!(said, Some(ReachReply::NotReached { .. }));
        self.voters > 0 && self.said.values().filter(against).count() > self.voters / 2
    }
}

impl fmt::Display for Poll {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (node, said)) in self.said.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            match said {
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
pub(super) async fn consult(handle: &Handle, lookout: &HealthMonitor, server_id: ServerId, epoch: Epoch) -> Poll {
    let status = handle.status();
    let voters: Vec<NodeId> = status.members.iter().filter(|member| member.voter).map(|member| member.id).collect();
    let call = ReachCall { server_id, epoch };
    let mut asked: FuturesUnordered<_> = voters
        .iter()
        .map(async |node| {
            if *node == status.node_id {
                return (*node, Some(lookout.answer(handle, call).await));
            }
            match peers::ask(handle, *node, &PeerCall::Reach(call)).await {
                Ok(PeerReply::Reach(said)) => (*node, Some(said)),
                _ => (*node, None),
            }
        })
        .collect();
    let mut poll = Poll::of(voters.len());
    let _ = tokio::time::timeout(DEADLINE, async {
        while let Some((node, said)) = asked.next().await {
            poll.said.insert(node, said);
            if poll.condemns() {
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

    fn poll(voters: usize, said: &[Option<ReachReply>]) -> Poll {
        let said = said.iter().enumerate().map(|(at, said)| (NodeId(at as u64 + 1), said.clone())).collect();
        Poll { voters, said }
    }

    #[test]
    fn a_majority_of_all_voters_condemns_and_silence_is_no_vote() {
        let yes = Some(ReachReply::Reached);
        let no = Some(ReachReply::NotReached { cause: "refused".to_owned() });
        let unsure = Some(ReachReply::CannotTell);
        for (voters, said, condemns) in [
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
            let poll = poll(voters, &said);
            assert_eq!(poll.condemns(), condemns, "{poll}");
        }
    }
}
