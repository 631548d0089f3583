//! Stops a member whose disk was rolled back to an earlier state, because it may have lost votes and entries that it
//! had acknowledged. A position is a Raft vote together with a log index; see `acknowledged.rs`.
//!
//! Before a node exchanges votes or acknowledgements with a member, it asks for the highest position that it has
//! acknowledged to that member. Most members are asked before openraft starts, the rest when they come up. The response
//! thus predates this node's start, and is compared with its position at the start. A node that is behind stores the
//! lost position, so that later starts fail too. It then notifies the other members, which show the error in their
//! status, and stops.
//!
//! The node does not wait for members that are down, because a quorum must be able to restart alone. A rollback is
//! therefore missed while the only member that could reveal it is down. Two of three members have failed then, which
//! Raft does not promise to survive. The check is also weaker with a member that joined after the time to which the
//! disk was rolled back. The node can ask it only after learning its address, and then compares the response with its
//! current position, which may have advanced since the start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::super::acknowledged::AckPosition;
use super::super::formation::{HelloResponse, NodeIdentity};
use super::super::hooks::{ConsensusBug, ConsensusRarePath};
use super::super::transport::{PeerCallError, PeerCallKind, PeerTarget, RollbackChecker, decode, encode};
use super::generation;
use super::node::ConsensusNode;
use ringmaster_domain::NodeId;

const RETRY_DELAY: Duration = Duration::from_millis(100);
/// How long a stopping node tries to notify the other members.
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Sent by a starting node. `held` is its stored position.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct RollbackCheckRequest {
    pub held: AckPosition,
    /// A higher position that the sender had acknowledged, according to some member.
    #[serde(default)]
    pub owed: Option<AckPosition>,
}

/// The highest position that the caller has acknowledged to the responding node.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RollbackCheckResponse {
    pub acknowledged: Option<AckPosition>,
}

impl RollbackChecker for ConsensusNode {
    fn has_checked(&self, to: NodeId) -> bool {
        self.rollback_checks.is_done(to)
    }

    fn check_with(self: Arc<Self>, to: PeerTarget) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let response = match self.request_rollback_check(&to).await {
                Ok(response) => response,
                // The peer does not know this cluster, or does not support this call.
                Err(PeerCallError::Refused(_)) => RollbackCheckResponse::default(),
                Err(error) => return Err(format!("the rollback check with that node failed: {error}")),
            };
            // A concurrent check may have completed, so the response may include acknowledgements from after the start.
            if self.has_checked(to.id) {
                return Ok(());
            }
            if self.verify_position(to.id, self.rollback_checks.start_position(), response.acknowledged).await {
                self.rollback_checks.add(to.id);
                return Ok(());
            }
            Err("the disk of this node was rolled back".to_owned())
        })
    }
}

impl ConsensusNode {
    /// As [`RollbackChecker::check_with`], for a member that calls this node.
    ///
    /// A member that joined while this node was away has no known address yet, and cannot be asked. The check counts as
    /// done, because a later response would include acknowledgements from after this node's start and falsely indicate
    /// a rollback. The periodic status exchange compares those with the current position instead.
    pub(super) async fn check_with_caller(self: &Arc<Self>, to: NodeId) -> Result<(), String> {
        let Some(target) = self.target(to) else {
            self.rollback_checks.add(to);
            return Ok(());
        };
        Arc::clone(self).check_with(target).await
    }

    /// Responds to another member's rollback check.
    pub(super) fn serve_rollback_check(&self, from: NodeId, request: &RollbackCheckRequest) -> RollbackCheckResponse {
        let acknowledged = self.storage.peer_acks.get(from);
        // Rely only on the caller's own report: a delayed request must not be compared with later acknowledgements.
        let error = request.owed.filter(|lost| request.held < *lost).map(|known| {
            format!(
                "its disk was rolled back: it has {}, but had acknowledged {known}. It no longer participates: remove \
                 it (`ringmaster cluster remove {from}`), move its data_dir aside and add it under a new id",
                request.held
            )
        });
        if let Some(error) = &error
            && self.peer_statuses.error(from).as_ref() != Some(error)
        {
            tracing::error!(member = %from, "the disk of node {from} was rolled back: {error}");
        }
        self.peer_statuses.set_error(from, error);
        RollbackCheckResponse { acknowledged }
    }

    /// Returns false and stops this node, also at later starts, if `stored` is below `acknowledged`. `stored` must have
    /// been read after that acknowledgement.
    pub(super) async fn verify_position(
        self: &Arc<Self>,
        witness: NodeId,
        stored: AckPosition,
        acknowledged: Option<AckPosition>,
    ) -> bool {
        let Some(lost) = acknowledged.filter(|known| stored < *known && !ConsensusBug::NoRollbackCheck.is_injected())
        else {
            return true;
        };
        ConsensusRarePath::RollbackDetected.reached();
        let saver = Arc::clone(self);
        let save = move || {
            saver
                .identity
                .change(|identity| Ok(NodeIdentity { lost_ack: identity.lost_ack.max(Some(lost)), ..identity.clone() }))
        };
        // If the position cannot be stored, the other nodes report it again after the next start.
        if let Ok(Err(error)) = self.environment.tasks.blocking(save).await {
            tracing::warn!(%error, "cannot record that the disk of this node was rolled back");
        }
        self.stop_after_rollback(stored, lost, &format!("node {witness} reports")).await;
        false
    }

    /// Notifies the other members of the rollback, and then stops this node.
    async fn stop_after_rollback(&self, stored: AckPosition, lost: AckPosition, source: &str) {
        let body = encode(&RollbackCheckRequest { held: stored, owed: Some(lost) });
        let others = self.others();
        let notifications = others.iter().map(|target| {
            self.environment.peers.call(target, PeerCallKind::RollbackCheck, body.clone(), NOTIFY_TIMEOUT)
        });
        // Members that are down are notified at a later start of this node.
        futures_util::future::join_all(notifications).await;
        self.stopper.stop(rollback_message(self.id(), stored, lost, source));
    }

    /// Every other member's address, as far as this node knows of it.
    fn others(&self) -> Vec<PeerTarget> {
        let mut known: BTreeMap<u64, String> = BTreeMap::new();
        let formed = self.identity.get().cluster;
        for member in self.settings.members.iter().chain(formed.iter().flat_map(|formed| &formed.members)) {
            known.insert(member.id.0, member.peer.clone());
        }
        if let Ok((_, applied)) = self.storage.state.db().applied_state()
            && applied.membership().nodes().next().is_some()
        {
            // The applied membership is more current than the configuration.
            known = applied.membership().nodes().map(|(id, node)| (*id, node.peer.clone())).collect();
        }
        known.remove(&self.id().0);
        known.into_iter().map(|(id, address)| PeerTarget { id: NodeId(id), address }).collect()
    }

    async fn request_rollback_check(&self, target: &PeerTarget) -> Result<RollbackCheckResponse, PeerCallError> {
        let body = encode(&RollbackCheckRequest { held: self.rollback_checks.start_position(), owed: None });
        let response =
            self.environment.peers.call(target, PeerCallKind::RollbackCheck, body, self.check_timeout()).await?;
        decode(&response).map_err(PeerCallError::Broken)
    }

    /// How long a starting node waits for members that do not respond. They may be starting too.
    fn check_timeout(&self) -> Duration {
        self.settings.tuning.election_max * 2
    }
}

/// Runs the startup checks with the other members. Returns false if this node must not participate and is stopping.
pub(super) async fn may_participate(node: &Arc<ConsensusNode>) -> bool {
    if !is_only_process(node).await {
        return false;
    }
    let (stored, lost) = (node.rollback_checks.start_position(), node.identity.get().lost_ack);
    if let Some(lost) = lost.filter(|lost| stored < *lost) {
        node.stop_after_rollback(stored, lost, "another node has reported").await;
        return false;
    }
    let deadline = Instant::now() + node.check_timeout();
    let checks = node.others().into_iter().map(|target| async move {
        while Arc::clone(node).check_with(target.clone()).await.is_err() {
            if node.stopped_message().is_some() || Instant::now() + RETRY_DELAY >= deadline {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    });
    futures_util::future::join(futures_util::future::join_all(checks), generation::poll_peers(node)).await;
    node.environment.tasks.spawn(generation::watch(Arc::clone(node)));
    node.stopped_message().is_none()
}

/// Checks that no other process responds at this node's addresses. A running copy of its folder would vote a second
/// time.
async fn is_only_process(node: &Arc<ConsensusNode>) -> bool {
    let known = node.storage.state.db().applied_state().ok();
    let registered =
        known.and_then(|(_, applied)| applied.membership().get_node(&node.id().0).map(|own| own.peer.clone()));
    let mut addresses = vec![node.settings.peer_url.clone()];
    addresses.extend(registered.filter(|address| *address != node.settings.peer_url));
    for address in addresses {
        let target = PeerTarget { id: node.id(), address };
        let response =
            node.environment.peers.call(&target, PeerCallKind::Hello, encode(&()), node.check_timeout()).await;
        let Ok(Ok(hello)) = response.map(|body| decode::<HelloResponse>(&body)) else { continue };
        if hello.process.is_some_and(|process| process != node.process) {
            node.stopper.stop(format!(
                "another process is running as node {} at {}: a copy of a data_dir must not run alongside the \
                 original. Stop one of the two permanently. To add a node, move the copied data_dir aside and start \
                 the node with a new id and join = true",
                node.id(),
                target.address
            ));
            return false;
        }
    }
    true
}

fn rollback_message(node: NodeId, stored: AckPosition, lost: AckPosition, source: &str) -> String {
    format!(
        "the disk of this node was rolled back: it has {stored}, but {source} that it had acknowledged {lost}. It may have \
         lost votes and acknowledged entries, so it must not participate. If data_dir was replaced by an older copy \
         and the newer one still exists, restore the newer one. Otherwise run `ringmaster cluster remove {node}` on \
         the cluster, move this data_dir aside, configure a new id and join = true, start the node, and run \
         `ringmaster cluster add ID --url URL --peer PEER`. No acknowledged write is lost while a quorum of members is \
         intact. If the quorum is lost, run `ringmaster cluster recover` on the node with the newest log \
         (docs/operate/recovery.md)"
    )
}
