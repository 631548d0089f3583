//! Upgrades the cluster's schema automatically, once all members run a release that supports the next one.
//!
//! Until then, any node can return to an older release. The upgrade has two steps. First each member stores a promise
//! to support the schema, which makes older releases refuse its directory. Then the upgrade goes through the log. It
//! runs as a membership change, so the members cannot change in between.

use std::sync::Arc;

use super::super::membership::{ChangeAttemptError, MembershipChange};
use super::super::transport::{PeerCallKind, encode};
use super::RaftNode;
use super::membership::{MembershipTask, is_joint, membership, refused};
use super::node::ConsensusNode;
use super::submission::ProposeOutcome;
use ringmaster_domain::{NodeId, Schema};

impl ConsensusNode {
    /// Starts the upgrade to the next schema if this node leads and all members support it. Called periodically.
    pub(super) fn upgrade_schema_if_ready(self: &Arc<Self>, raft: &RaftNode) {
        let next = self.storage.state.applied().schema.next();
        let idle = self.submissions.leads() && !self.changes.is_running() && !is_joint(raft);
        if next > self.machine.newest_schema() || !idle {
            return;
        }
        let statuses = self.peer_statuses.all();
        let supports = |id: &u64| {
            let peer = statuses.get(&NodeId(*id)).filter(|peer| peer.is_fresh());
            *id == self.id().0 || peer.is_some_and(|peer| peer.status.supports >= next.0)
        };
        if membership(raft).nodes().all(|(id, _)| supports(id)) {
            // The result is logged, and a failure is retried in a second.
            drop(self.begin_change(MembershipChange::Rise { schema: next.0 }, raft.clone()));
        }
    }
}

impl MembershipTask<'_> {
    /// Collects every member's promise, and then commits the upgrade.
    pub(super) async fn upgrade_schema(&self, to: Schema) -> Result<(), ChangeAttemptError> {
        let node = self.node;
        if to > node.machine.newest_schema() {
            return refused(format!("this release does not support schema {to}"));
        }
        let saver = Arc::clone(node);
        let promise = move || saver.identity.change(|identity| super::super::formation::promise(identity, to));
        let promised = node.environment.tasks.blocking(promise).await.unwrap_or_else(|ended| Err(ended.to_string()));
        promised.map_err(ChangeAttemptError::Refused)?;
        for (id, _) in membership(self.raft).nodes().filter(|(id, _)| **id != node.id().0) {
            let Some(target) = node.target(NodeId(*id)) else { return refused(format!("node {id} has no address")) };
            self.call::<()>(&target, PeerCallKind::Promise, encode(&to.0)).await?;
        }
        match node.propose_locally(node.machine.upgrade_proposal(to).into()).await {
            ProposeOutcome::Applied(_) => Ok(()),
            ProposeOutcome::NotLeader(text) => Err(ChangeAttemptError::NotLeader(text)),
            ProposeOutcome::Unknown(text) => Err(ChangeAttemptError::Unknown(text)),
            ProposeOutcome::Refused(text) | ProposeOutcome::Full(text) => Err(ChangeAttemptError::Refused(text)),
        }
    }
}
