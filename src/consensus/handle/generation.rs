//! Stops a node whose cluster was recovered without it. Each disaster recovery raises the cluster's generation, so such
//! a node has an outdated one.
//!
//! Calls between nodes of different generations are refused (`serve.rs`). A node also asks every peer that it knows, at
//! its start and periodically, because the recovered cluster has no reason to call it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::super::formation::{HelloResponse, NodeIdentity, RecoveryLineage, superseded_message};
use super::super::hooks::ConsensusRarePath;
use super::super::transport::{PeerCallKind, PeerTarget, SharedClusterId, decode, encode};
use super::ConsensusHandle;
use super::node::ConsensusNode;
use ringmaster_domain::NodeId;
use ringmaster_types::{Generation, GenerationRelation};

/// The interval between polls. In the meantime, file servers already refuse an outdated node.
const INTERVAL: Duration = Duration::from_secs(3);

impl ConsensusHandle {
    /// The generation of the cluster that this node belongs to.
    pub fn generation(&self) -> Generation {
        self.node.identity.generation()
    }

    /// This node's cluster and generation, for holders that must not keep the node alive.
    pub fn known_cluster(&self) -> SharedClusterId {
        self.node.environment.cluster.clone()
    }

    /// Stops this node, now and at every later start, because generation `other` has taken over its cluster.
    pub async fn supersede(&self, other: Generation, witness: &str) {
        supersede(&self.node, other, witness).await;
    }
}

async fn supersede(node: &Arc<ConsensusNode>, other: Generation, witness: &str) {
    let saver = Arc::clone(node);
    let save = move || {
        saver.identity.change(|identity| {
            let met = identity.lineage.superseded_by.into_iter().chain([other]);
            let lineage =
                RecoveryLineage { superseded_by: met.max_by_key(|met| met.counter()), ..identity.lineage.clone() };
            Ok(NodeIdentity { lineage, ..identity.clone() })
        })
    };
    // If this cannot be stored, the node learns of the other generation again after its next start.
    if let Ok(Err(error)) = node.environment.tasks.blocking(save).await {
        tracing::warn!(%error, "cannot record that the cluster was recovered without this node");
    }
    ConsensusRarePath::NodeSuperseded.reached();
    node.stopper.stop(format!("according to {witness}, {}", superseded_message(node.identity.generation(), other)));
}

/// Stops this node if `peer`, a node of the same cluster, is of a newer generation. A generation from a competing
/// recovery does not stop it: the file servers decide between those, so that a stray node cannot take down a working
/// cluster.
pub(super) async fn check_peer(node: &Arc<ConsensusNode>, peer: NodeId, theirs: Generation) {
    if theirs.relative_to(node.identity.generation()) == GenerationRelation::Newer {
        supersede(node, theirs, &format!("node {peer}")).await;
    }
}

/// Asks the peers for their generation, except those that have just accepted a call and so have the same.
pub(super) async fn poll_peers(node: &Arc<ConsensusNode>) {
    let identity = node.identity.get();
    let Some(formed) = &identity.cluster else { return };
    let listed = node.settings.members.iter().chain(&formed.members);
    let mut peers: BTreeSet<(NodeId, String)> = listed.map(|member| (member.id, member.peer.clone())).collect();
    if let Ok((_, applied)) = node.storage.state.db().applied_state() {
        peers.extend(applied.membership().nodes().map(|(id, peer)| (NodeId(*id), peer.peer.clone())));
    }
    let statuses = node.peer_statuses.all();
    peers.retain(|(id, _)| *id != node.id() && !statuses.get(id).is_some_and(|peer| peer.is_fresh()));
    let cluster_id = formed.id.to_string();
    let requests = peers.into_iter().map(async |(id, address)| {
        let timeout = node.settings.tuning.election_max * 2;
        let response =
            node.environment.peers.call(&PeerTarget { id, address }, PeerCallKind::Hello, encode(&()), timeout).await;
        if let Ok(Ok(hello)) = response.map(|body| decode::<HelloResponse>(&body))
            && hello.cluster_id.as_ref() == Some(&cluster_id)
        {
            check_peer(node, id, hello.generation).await;
        }
    });
    futures_util::future::join_all(requests.collect::<Vec<_>>()).await;
}

/// Repeats [`poll_peers`] until the node stops.
pub(super) async fn watch(node: Arc<ConsensusNode>) {
    while node.unless_stopped(tokio::time::sleep(INTERVAL)).await.is_ok() {
        poll_peers(&node).await;
    }
}
