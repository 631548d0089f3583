//! Stops a member whose disk was rolled back. `acknowledged.rs` explains why, and how a rollback is detected.
//!
//! Before a node exchanges votes or acknowledgements with a member, it asks for the highest position that it has
//! acknowledged to that member. Most members are asked before openraft starts, the rest when they come up. The response
//! thus predates this node's start, and is compared with its position at the start. A node that is behind stores the
//! lost position, so that later starts fail too. It then notifies the other members, which show the error in their
//! status, and stops.
//!
//! The node does not wait for members that are down, because a quorum must be able to restart alone. A rollback is
//! therefore missed while the only member that could reveal it is down. Two of three members have failed then, which
//! Raft does not promise to survive. A member that joined after the restored state is a weaker witness: its record is
//! compared only with the position that the node has once it has learned that member's address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::super::acknowledged::Acknowledged;
use super::super::formation::{Hello, Identity};
use super::super::hooks::{Bug, RarePath};
use super::super::transport::{Call, CallError, Introduction, Target, decode, encode};
use super::generation;
use super::node::Node;
use ringmaster_domain::NodeId;

const PAUSE: Duration = Duration::from_millis(100);
/// How long a stopping node tries to notify the other members.
const TELL: Duration = Duration::from_secs(1);

/// Sent by a starting node. `held` is its stored position.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Recall {
    pub held: Acknowledged,
    /// A higher position that the sender had acknowledged, according to some member.
    #[serde(default)]
    pub owed: Option<Acknowledged>,
}

/// The highest position that the caller has acknowledged to the responding node.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Recalled {
    pub acknowledged: Option<Acknowledged>,
}

impl Introduction for Node {
    fn is_introduced(&self, to: NodeId) -> bool {
        self.introductions.is_done(to)
    }

    fn introduce(self: Arc<Self>, to: Target) -> BoxFuture<'static, Result<(), String>> {
        Box::pin(async move {
            let recalled = match self.ask_what_it_recalls(&to).await {
                Ok(recalled) => recalled,
                // The peer does not know this cluster, or does not support this call.
                Err(CallError::Refused(_)) => Recalled::default(),
                Err(error) => return Err(format!("the rollback check with that node failed: {error}")),
            };
            // A concurrent check may have completed, so the response may include acknowledgements from after the start.
            if self.is_introduced(to.id) {
                return Ok(());
            }
            if self.compare(to.id, self.introductions.held(), recalled.acknowledged).await {
                self.introductions.add(to.id);
                return Ok(());
            }
            Err("the disk of this node was rolled back".to_owned())
        })
    }
}

impl Node {
    /// As [`RollbackChecker::check_with`], for a member that calls this node.
    ///
    /// A member that joined while this node was away has no known address yet, and cannot be asked. It must not be
    /// asked later either, because it then remembers acknowledgements from after this node's start. The status exchange
    /// compares those.
    pub(super) async fn introduce_to(self: &Arc<Self>, to: NodeId) -> Result<(), String> {
        let Some(target) = self.target(to) else {
            self.introductions.add(to);
            return Ok(());
        };
        Arc::clone(self).introduce(target).await
    }

    /// Responds to another member's rollback check.
    pub(super) fn recall(&self, from: NodeId, asked: &Recall) -> Recalled {
        let acknowledged = self.storage.recollections.of(from);
        // Rely only on the caller's own report: a delayed request must not be compared with later acknowledgements.
        let trouble = asked.owed.filter(|owed| asked.held < *owed).map(|known| {
            format!(
                "its disk was rolled back: it has {}, but had acknowledged {known}. It no longer participates: remove \
                 it (`ringmaster cluster remove {from}`), move its data_dir aside and add it under a new id",
                asked.held
            )
        });
        if let Some(trouble) = &trouble
            && self.words.trouble(from).as_ref() != Some(trouble)
        {
            tracing::error!(member = %from, "the disk of node {from} was rolled back: {trouble}");
        }
        self.words.set_trouble(from, trouble);
        Recalled { acknowledged }
    }

    /// Returns false and stops this node, also at later starts, if `stored` is below `acknowledged`. `stored` must have
    /// been read after that acknowledgement.
    pub(super) async fn compare(
        self: &Arc<Self>,
        witness: NodeId,
        held: Acknowledged,
        acknowledged: Option<Acknowledged>,
    ) -> bool {
        let Some(owed) = acknowledged.filter(|known| held < *known && !Bug::NoRollbackCheck.is_injected()) else {
            return true;
        };
        RarePath::RollbackDetected.reached();
        let saver = Arc::clone(self);
        let save = move || {
            saver.identity.change(|identity| Ok(Identity { owed: identity.owed.max(Some(owed)), ..identity.clone() }))
        };
        // If the position cannot be stored, the other nodes report it again after the next start.
        if let Ok(Err(error)) = self.environment.tasks.blocking(save).await {
            tracing::warn!(%error, "cannot record that the disk of this node was rolled back");
        }
        self.give_up(held, owed, &format!("node {witness} reports")).await;
        false
    }

    /// Notifies the other members of the rollback, and then stops this node.
    async fn give_up(&self, held: Acknowledged, owed: Acknowledged, who: &str) {
        let body = encode(&Recall { held, owed: Some(owed) });
        let others = self.others();
        let told = others.iter().map(|target| self.environment.peers.call(target, Call::Recall, body.clone(), TELL));
        // Members that are down are notified at a later start of this node.
        futures_util::future::join_all(told).await;
        self.stopper.stop(went_back(self.id(), held, owed, who));
    }

    /// Every other member's address, as far as this node knows of it.
    fn others(&self) -> Vec<Target> {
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
        known.into_iter().map(|(id, address)| Target { id: NodeId(id), address }).collect()
    }

    async fn ask_what_it_recalls(&self, target: &Target) -> Result<Recalled, CallError> {
        let body = encode(&Recall { held: self.introductions.held(), owed: None });
        let answer = self.environment.peers.call(target, Call::Recall, body, self.patience()).await?;
        decode(&answer).map_err(CallError::Broken)
    }

    /// How long a starting node waits for members that do not respond. They may be starting too.
    fn patience(&self) -> Duration {
        self.settings.tuning.election_max * 2
    }
}

/// Runs the startup checks with the other members. Returns false if this node must not participate and is stopping.
pub(super) async fn may_take_part(node: &Arc<Node>) -> bool {
    if !is_alone(node).await {
        return false;
    }
    let (held, owed) = (node.introductions.held(), node.identity.get().owed);
    if let Some(owed) = owed.filter(|owed| held < *owed) {
        node.give_up(held, owed, "another node has reported").await;
        return false;
    }
    let deadline = Instant::now() + node.patience();
    let questions = node.others().into_iter().map(|target| async move {
        while Arc::clone(node).introduce(target.clone()).await.is_err() {
            if node.stopped_message().is_some() || Instant::now() + PAUSE >= deadline {
                return;
            }
            sleep(PAUSE).await;
        }
    });
    futures_util::future::join(futures_util::future::join_all(questions), generation::ask_peers(node)).await;
    node.environment.tasks.spawn(generation::watch(Arc::clone(node)));
    node.stopped_message().is_none()
}

/// Checks that no other process responds at this node's addresses. A running copy of its folder would vote a second
/// time.
async fn is_alone(node: &Arc<Node>) -> bool {
    let known = node.storage.state.db().applied_state().ok();
    let registered =
        known.and_then(|(_, applied)| applied.membership().get_node(&node.id().0).map(|own| own.peer.clone()));
    let mut addresses = vec![node.settings.peer_url.clone()];
    addresses.extend(registered.filter(|address| *address != node.settings.peer_url));
    for address in addresses {
        let target = Target { id: node.id(), address };
        let answer = node.environment.peers.call(&target, Call::Hello, encode(&()), node.patience()).await;
        let Ok(Ok(hello)) = answer.map(|body| decode::<Hello>(&body)) else { continue };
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

fn went_back(node: NodeId, held: Acknowledged, owed: Acknowledged, who: &str) -> String {
    format!(
        "the disk of this node was rolled back: it has {held}, but {who} that it had acknowledged {owed}. It may have \
         lost votes and acknowledged entries, so it must not participate. If data_dir was replaced by an older copy \
         and the newer one still exists, restore the newer one. Otherwise run `ringmaster cluster remove {node}` on \
         the cluster, move this data_dir aside, configure a new id and join = true, start the node, and run \
         `ringmaster cluster add ID --url URL --peer PEER`. No acknowledged write is lost while a quorum of members is \
         intact. If the quorum is lost, run `ringmaster cluster recover` on the node with the newest log \
         (docs/operate/recovery.md)"
    )
}
