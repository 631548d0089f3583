//! Handles the calls from a node's peers.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::EntryPayload;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, AppendError};

use super::super::acknowledged::AckPosition;
use super::super::damage;
use super::super::formation::{self, FormRequest, HelloResponse};
use super::super::snapshot::RaftSnapshot;
use super::super::transport::messages::{
    WireAppendRequest, WireAppendResponse, WireSnapshotRequest, WireSnapshotResponse, WireTransferError,
    WireTransferRequest, WireVoteRequest, WireVoteResponse,
};
use super::super::transport::{IncomingCall, PeerCallHandler, PeerCallKind, RollbackChecker, decode, encode};
use super::super::types::{TypeConfig, Vote, WireBytes};
use super::leaders::LeaderStatus;
use super::node::ConsensusNode;
use super::peer_status::PeerStatus;
use super::propose::ProposeReply;
use super::{RaftNode, generation, gossip};
use ringmaster_domain::{NodeId, Schema};

impl ConsensusNode {
    fn hello(&self) -> HelloResponse {
        let identity = self.identity.get();
        let begun = !self.storage.log.is_pristine();
        let mut members: Vec<u64> = identity
            .cluster
            .iter()
            .flat_map(|formed| formed.members.iter().map(|member| member.id.0))
            .chain(self.raft_metrics().iter().flat_map(|m| m.membership_config.nodes().map(|(id, _)| *id)))
            .collect();
        // Include former members, because their ids must not be reused.
        if let Ok(roster) = self.storage.state.db().roster() {
            members.extend(roster.used);
        }
        members.sort_unstable();
        members.dedup();
        HelloResponse {
            node: self.id().0,
            cluster_name: self.settings.cluster_name.clone(),
            cluster_id: identity.cluster.map(|formed| formed.id.to_string()),
            listed: if self.settings.join { Vec::new() } else { formation::listed(&self.settings.members) },
            begun,
            members,
            supports: self.machine.newest_schema().0,
            process: Some(self.process),
            url: Some(self.settings.url.clone()),
            peer: Some(self.settings.peer_url.clone()),
            generation: identity.lineage.generation,
        }
    }

    /// Whether this node can read the entries that a leader sends. It stops before it stores one that it cannot.
    fn check_entries(&self, request: &AppendRequest) -> Result<(), String> {
        let commands = request.entries.iter().filter_map(|entry| match &entry.payload {
            EntryPayload::Normal(command) => Some(&command.0),
            EntryPayload::Blank | EntryPayload::Membership(_) => None,
        });
        for command in commands {
            self.machine.check_frame(command).map_err(|fault| {
                self.stopper.stop(fault.0.clone());
                fault.0
            })?;
        }
        Ok(())
    }

    /// Records the vote of a candidate or leader, which has stored a vote for itself.
    fn record_peer_vote(&self, member: NodeId, vote: &Vote) {
        self.storage.peer_acks.record(member, AckPosition::new(vote, None));
    }

    fn accept_form(&self, form: FormRequest) -> Result<(), String> {
        self.identity.change(|identity| formation::accept(identity, form))
    }

    /// Returns the message for a failure to receive a snapshot. A disk failure also stops this node, because the
    /// snapshot would otherwise be resent endlessly without explanation.
    fn on_receive_error(&self, error: &anyhow::Error) -> String {
        let text = format!("{error:#}");
        let message = damage::with_remedy(format!("cannot receive a snapshot: {text}"));
        if message.ends_with(&text) {
            return text;
        }
        self.stopper.stop(message);
        text
    }
}

type AppendRequest = AppendEntriesRequest<TypeConfig>;

/// Passes incoming calls from the transport to the node.
pub(crate) struct NodeCallHandler(pub Arc<ConsensusNode>);

impl PeerCallHandler for NodeCallHandler {
    fn serve(&self, incoming: IncomingCall) -> BoxFuture<'static, Result<Bytes, String>> {
        let node = Arc::clone(&self.0);
        Box::pin(async move { serve(node, incoming).await })
    }
}

async fn serve(node: Arc<ConsensusNode>, incoming: IncomingCall) -> Result<Bytes, String> {
    if incoming.cluster.is_some() && incoming.cluster == node.identity.cluster_id() {
        generation::check_peer(&node, incoming.from, incoming.generation).await;
    }
    match incoming.call {
        PeerCallKind::Hello => return Ok(encode(&node.hello())),
        PeerCallKind::Form => {
            let form = decode(&incoming.body)?;
            let accepting = Arc::clone(&node);
            return blocking(&node, move || accepting.accept_form(form)).await.map(|()| encode(&()));
        }
        _ => {}
    }
    debug_assert!(!incoming.call.before_forming());
    let ours = node.identity.cluster_id().ok_or_else(|| format!("node {} is not part of a cluster yet", node.id()))?;
    if incoming.cluster != Some(ours) {
        return Err(match incoming.cluster {
            Some(theirs) => format!("node {} belongs to cluster {ours}, and the caller to cluster {theirs}", node.id()),
            None => format!("node {} belongs to cluster {ours}, but the caller belongs to no cluster", node.id()),
        });
    }
    let (own, theirs) = (node.identity.generation(), incoming.generation);
    if own != theirs {
        return Err(format!("node {} has generation {own}, but the caller has generation {theirs}", node.id()));
    }
    // A starting peer uses this call to check that its disk was not rolled back. It must work before Raft has started.
    if incoming.call == PeerCallKind::RollbackCheck {
        return Ok(encode(&node.serve_rollback_check(incoming.from, &decode(&incoming.body)?)));
    }
    let raft = node.raft.get().cloned().ok_or_else(|| format!("node {} is starting", node.id()))?;
    serve_member(node, &raft, incoming).await
}

async fn serve_member(node: Arc<ConsensusNode>, raft: &RaftNode, incoming: IncomingCall) -> Result<Bytes, String> {
    let (from, body) = (incoming.from, incoming.body);
    // These calls acknowledge a vote or entries, so this node must first check with the caller that its own disk was
    // not rolled back. A pre-vote is not binding.
    let is_binding = matches!(
        incoming.call,
        PeerCallKind::Append
            | PeerCallKind::Heartbeat
            | PeerCallKind::Vote
            | PeerCallKind::Transfer
            | PeerCallKind::SnapshotFinish
    );
    if is_binding && !node.has_checked(from) {
        node.check_with_caller(from).await?;
    }
    match incoming.call {
        PeerCallKind::Append | PeerCallKind::Heartbeat => {
            let request: AppendRequest = decode::<WireAppendRequest>(&body)?.into();
            node.record_peer_vote(from, &request.vote);
            node.check_entries(&request)?;
            let result = raft.append_entries(request).await.map_err(|error| error.to_string())?;
            if !matches!(result, Err(AppendError::HigherVote(_))) {
                node.leaders.record_contact();
            }
            Ok(encode(&WireAppendResponse::from(result)))
        }
        PeerCallKind::Vote | PeerCallKind::PreVote => {
            let own_vote = raft.server_metrics().borrow_watched().vote;
            let request = decode::<WireVoteRequest>(&body)?.into_request(own_vote);
            let response = if incoming.call == PeerCallKind::Vote {
                node.record_peer_vote(from, &request.vote);
                raft.vote(request).await
            } else {
                raft.pre_vote(request).await
            };
            Ok(encode(&WireVoteResponse::from(response.map_err(|error| error.to_string())?)))
        }
        PeerCallKind::Transfer => {
            let request = decode::<WireTransferRequest>(&body)?.into();
            let response = raft.handle_transfer_leader(request).await.map_err(|error| error.to_string())?;
            Ok(encode(&response.map_err(WireTransferError::from)))
        }
        PeerCallKind::ReadIndex => {
            if node.leaders.leader() != LeaderStatus::Local {
                return Err(format!("node {} is not the leader", node.id()));
            }
            node.pacer.record_read(from);
            node.reads.join().await.map(|index| encode(&index))
        }
        PeerCallKind::SnapshotBegin if node.has_refused(from) => {
            Err("the last snapshot of this state broke invariants".into())
        }
        PeerCallKind::SnapshotBegin => {
            let offer = decode(&body)?;
            let receiving = Arc::clone(&node);
            let begin = move || {
                receiving.storage.receiver.begin(from.0, offer).map_err(|error| receiving.on_receive_error(&error))
            };
            let offsets = blocking(&node, begin).await?;
            Ok(encode(&offsets))
        }
        PeerCallKind::SnapshotChunk => {
            let chunk = decode(&body)?;
            let receiving = Arc::clone(&node);
            let write = move || {
                receiving.storage.receiver.write(from.0, &chunk).map_err(|error| receiving.on_receive_error(&error))
            };
            blocking(&node, write).await?;
            Ok(encode(&()))
        }
        PeerCallKind::SnapshotFinish => finish_snapshot(node, raft, from, &body).await,
        PeerCallKind::Propose => Ok(encode(&ProposeReply::from(node.propose_locally(body).await))),
        PeerCallKind::Service => {
            let response = node.environment.tasks.serve(node.service.serve(from, body)).await;
            let response: Result<WireBytes, String> = match response {
                Ok(response) => response.map(WireBytes),
                Err(error) => Err(format!("the call failed: {error}")),
            };
            Ok(encode(&response))
        }
        PeerCallKind::Status => {
            let state = Arc::clone(&node.storage.state);
            let removed = move || state.db().roster().map(|roster| roster.was_removed(from.0));
            let removed = blocking(&node, move || removed().map_err(|fault| fault.to_string())).await?;
            let you_acknowledged = node.storage.peer_acks.get(from);
            let mut own = node.own_status();
            if !node.has_checked(from) {
                // The caller would record this position as acknowledged. The pending rollback check would then find it
                // above this node's position at startup, and report a rollback that did not happen.
                own.leads_up_to = None;
            }
            Ok(encode(&PeerStatus { you_were_removed: removed, you_acknowledged, ..own }))
        }
        // The notification is not trusted; it only triggers the status exchange early.
        PeerCallKind::Removed => {
            gossip::poll_all(&node);
            Ok(encode(&()))
        }
        PeerCallKind::Promise => {
            let schema = Schema(decode(&body)?);
            let promising = Arc::clone(&node);
            let promise = move || promising.identity.change(|identity| formation::promise(identity, schema));
            blocking(&node, promise).await.map(|()| encode(&()))
        }
        PeerCallKind::Change => Ok(encode(&node.change_locally(decode(&body)?).await)),
        PeerCallKind::Hello | PeerCallKind::Form | PeerCallKind::RollbackCheck => {
            Err("the call should have been handled earlier".into())
        }
    }
}

async fn finish_snapshot(
    node: Arc<ConsensusNode>,
    raft: &RaftNode,
    from: NodeId,
    body: &[u8],
) -> Result<Bytes, String> {
    let finish: WireSnapshotRequest = decode(body)?;
    let (receiving, name) = (Arc::clone(&node), finish.name);
    let complete =
        move || receiving.storage.receiver.finish(from.0, &name).map_err(|error| receiving.on_receive_error(&error));
    let files = blocking(&node, complete).await?;
    let snapshot = RaftSnapshot { meta: finish.meta.into(), snapshot: files };
    let verified = node.blocking(move |node| node.verify_incoming(from, &snapshot).map(|()| snapshot)).await;
    let snapshot = verified.map_err(|error| format!("{error:#}"))?;
    let response = raft.install_full_snapshot(finish.vote.into(), snapshot).await.map_err(|error| error.to_string())?;
    Ok(encode(&WireSnapshotResponse { vote: response.vote.into() }))
}

async fn blocking<T: Send + 'static>(
    node: &ConsensusNode,
    work: impl FnOnce() -> Result<T, String> + Send + 'static,
) -> Result<T, String> {
    node.environment.tasks.blocking(work).await.unwrap_or_else(|ended| Err(format!("the call failed: {ended}")))
}
