//! Upgrades the cluster's schema automatically, once all members run a release that supports the next one.
//!
//! Until then, any node can return to an older release. The upgrade has two steps. First each member stores a promise
//! to support the schema, which makes older releases refuse its directory. Then the upgrade goes through the log. It
//! runs as a membership change, so the members cannot change in between.

use std::sync::Arc;

use super::super::membership::{MembershipChange, Obstacle};
use super::super::transport::{Call, encode};
use super::RaftNode;
use super::membership::{Task, is_joint, membership, refused};
use super::node::Node;
use super::submission::ProposeOutcome;
use ringmaster_domain::{NodeId, Schema};

impl Node {
    /// Starts the upgrade to the next schema if this node leads and all members support it. Called periodically.
    pub(super) fn settle_schema(self: &Arc<Self>, raft: &RaftNode) {
        let next = self.storage.state.applied().schema.next();
        let idle = self.submissions.leads() && !self.changes.is_running() && !is_joint(raft);
        if next > self.machine.newest() || !idle {
            return;
        }
        let words = self.words.all();
        let knows = |id: &u64| {
            let word = words.get(&NodeId(*id)).filter(|word| word.is_fresh());
            *id == self.id().0 || word.is_some_and(|word| word.status.supports >= next.0)
        };
        if membership(raft).nodes().all(|(id, _)| knows(id)) {
            // The result is logged, and a failure is retried in a second.
            drop(self.begin(MembershipChange::Rise { schema: next.0 }, raft.clone()));
        }
    }
}

impl Task<'_> {
    /// Collects every member's promise, and then commits the upgrade.
    pub(super) async fn rise(&self, to: Schema) -> Result<(), Obstacle> {
        let node = self.node;
        if to > node.machine.newest() {
            return refused(format!("this release does not support schema {to}"));
        }
        let saver = Arc::clone(node);
        let promise = move || saver.identity.change(|identity| super::super::formation::promise(identity, to));
        let promised = node.environment.tasks.blocking(promise).await.unwrap_or_else(|ended| Err(ended.to_string()));
        promised.map_err(Obstacle::Refused)?;
        for (id, _) in membership(self.raft).nodes().filter(|(id, _)| **id != node.id().0) {
            let Some(target) = node.target(NodeId(*id)) else { return refused(format!("node {id} has no address")) };
            self.ask::<()>(&target, Call::Promise, encode(&to.0)).await?;
        }
        match node.propose_here(node.machine.rise(to).into()).await {
            ProposeOutcome::Answer(_) => Ok(()),
            ProposeOutcome::NotLeader(text) => Err(Obstacle::NotLeader(text)),
            ProposeOutcome::Unknown(text) => Err(Obstacle::Unknown(text)),
            ProposeOutcome::Refused(text) | ProposeOutcome::Full(text) => Err(Obstacle::Refused(text)),
        }
    }
}
