//! A leadership term: the leader stamps proposals with the cluster's time and puts them in the log (`batches.rs`).
//!
//! A leadership begins when the first entry of its term is applied. Only then has the node applied the last timestamp
//! of the former leaders, from which it continues the cluster's clock. In a new cluster, the bootstrap command is
//! applied first.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::oneshot;

use super::super::types::{CallbackResponder, LeaderId, WireBytes};
use super::RaftNode;
use super::node::ConsensusNode;
use super::submission::Leadership;
use ringmaster_domain::{ClusterTime, Schema, WallTime};

/// The timeout for a new cluster's bootstrap command.
const SET_UP_TIMEOUT: Duration = Duration::from_secs(2);
const SET_UP_RETRY_DELAY: Duration = Duration::from_millis(50);

impl ConsensusNode {
    pub(crate) fn cluster_time(&self) -> ClusterTime {
        let applied = self.storage.state.applied().time;
        let leadership = self.submissions.leadership();
        leadership.as_ref().as_ref().map_or(applied, |now| now.time(self.environment.clock.monotonic()).max(applied))
    }

    pub(crate) fn estimated_time(&self) -> Option<ClusterTime> {
        if self.submissions.leads() { Some(self.cluster_time()) } else { self.peer_statuses.cluster_time() }
    }
}

/// Publishes the start and end of each leadership of this node, and initializes a new cluster.
pub(super) async fn run(node: Arc<ConsensusNode>, raft: RaftNode) {
    let mut metrics = raft.metrics();
    loop {
        let leads = {
            let metrics = metrics.borrow_watched();
            let own = LeaderId { term: metrics.current_term, node_id: node.id().0 };
            let elected = metrics.state == ServerState::Leader && metrics.vote.committed;
            let begun = metrics.last_applied.is_some_and(|id| *id.committed_leader_id() == own);
            (elected && begun).then_some(own)
        };
        let publish = |next| node.submissions.published().publish(next);
        let current = node.submissions.leadership().as_ref().as_ref().map(|leadership| leadership.leader);
        if leads != current {
            let ready = match leads {
                Some(leader) => set_up(&node, &raft, leader).await,
                None => true,
            };
            if ready {
                // The store publishes its applied state before openraft does, so this time is up to date.
                let base = node.storage.state.applied().time;
                publish(leads.map(|leader| Leadership { leader, base, since: node.environment.clock.monotonic() }));
            } else {
                publish(None);
                tokio::time::sleep(SET_UP_RETRY_DELAY).await;
                continue;
            }
        }
        if metrics.changed().await.is_err() {
            publish(None);
            return;
        }
    }
}

/// Applies the bootstrap command before any other, unless it is already applied. Returns false if this attempt failed.
async fn set_up(node: &Arc<ConsensusNode>, raft: &RaftNode, leader: LeaderId) -> bool {
    let Some(cluster) = node.identity.cluster_id() else { return false };
    let entry = {
        let (node, at) = (Arc::clone(node), node.storage.state.applied().time);
        let wall = WallTime(node.environment.clock.agreed_ms());
        let tasks = node.environment.tasks.clone();
        let bootstrap = move || {
            let name = &node.settings.cluster_name;
            let Some(first) = node.machine.bootstrap(&node.storage.state.db().view(), cluster, name)? else {
                return Ok(None);
            };
            // Every founding member has promised to support this schema. The bootstrap entry upgrades to it at once, so
            // that the cluster serves no request at an older one.
            let schema = node.identity.get().promised;
            // The configured policy may use a schema that some founding member does not know.
            node.machine.admit(&first, schema)?;
            let raises = (Schema::SECOND.0..=schema.0).map(|to| node.machine.upgrade_proposal(Schema(to)));
            let proposals: Vec<_> = std::iter::once(first).chain(raises).collect();
            node.machine.stamp(at, wall, &mut proposals.iter().map(Vec::as_slice), schema).map(Some)
        };
        tasks.blocking(bootstrap).await
    };
    let entry = match entry {
        Ok(Ok(Some(entry))) => entry,
        Ok(Ok(None)) => return true,
        Ok(Err(fault)) => {
            node.stopper.stop(fault.to_string());
            return false;
        }
        // The runtime is ending.
        Err(_) => return false,
    };
    let (written, is_written) = oneshot::channel();
    let responder = CallbackResponder::new(|result| drop(written.send(result)));
    let write = raft.write(WireBytes::from(entry)).with_leader(leader).responder(responder).await;
    let done = write.is_ok() && matches!(tokio::time::timeout(SET_UP_TIMEOUT, is_written).await, Ok(Ok(Ok(_))));
    if done {
        tracing::info!(%cluster, "initialized a new cluster");
    }
    done
}
