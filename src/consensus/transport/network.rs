//! openraft's network over [`PeerTransport`].

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::{Arc, Weak};
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, Stream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::RPCOption;
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use parking_lot::{Mutex, MutexGuard};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::super::acknowledged::{AckPosition, PeerAcks};
use super::super::log::LogStore;
use super::super::snapshot::{
    RaftSnapshot, SnapshotChunk, SnapshotChunking, SnapshotDestination, SnapshotFiles, SnapshotOffer, install_timeout,
    send,
};
use super::super::tasks::TaskSpawner;
use super::super::types::{NodeAddresses, TypeConfig, Vote};
use super::heartbeat_schedule::{HeartbeatSchedule, HeartbeatSlot};
use super::messages::{
    WireAppendRequest, WireAppendResponse, WireSnapshotRequest, WireSnapshotResponse, WireTransferRequest,
    WireTransferResponse, WireVoteRequest, WireVoteResponse,
};
use super::pipeline::{self, AppendResultStream};
use super::{
    KnownAddresses, PeerCallError, PeerCallKind, PeerTarget, PeerTransport, ReplicationPacer, RoundTripTimes, decode,
    encode,
};
use ringmaster_domain::NodeId;

/// An append waits for the follower's disk, so it gets much longer than a heartbeat; a follower that is gone is
/// noticed by the heartbeats.
const APPEND_TIMEOUT: Duration = Duration::from_secs(3);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);

type C = TypeConfig;

/// The progress of outgoing snapshots, by receiver.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotTransfers(Arc<Mutex<SnapshotTransfersState>>);

/// How long an interrupted transfer may take to resume. A killed process has restarted by then.
const RESUME_GRACE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct SnapshotTransfersState {
    active: BTreeMap<NodeId, SnapshotTransferProgress>,
    /// For each ended transfer, the end of its grace period and its total bytes.
    ended: BTreeMap<NodeId, (Instant, u64)>,
}

#[derive(Debug)]
struct SnapshotTransferProgress {
    began: Instant,
    sent: u64,
    total: u64,
}

impl SnapshotTransfers {
    pub(crate) fn progress(&self, node: NodeId) -> Option<(u64, u64)> {
        self.lock().active.get(&node).map(|transfer| (transfer.sent, transfer.total))
    }

    /// The size of the largest snapshot still in use: it is being sent, its transfer may resume, or its receiver is
    /// still catching up with the log.
    pub(crate) fn largest_recent(&self) -> Option<u64> {
        let mut transfers = self.lock();
        transfers.ended.retain(|_, (until, _)| *until > Instant::now());
        let active = transfers.active.values().map(|transfer| transfer.total);
        active.chain(transfers.ended.values().map(|(_, total)| *total)).max()
    }

    pub(crate) fn begin(&self, node: NodeId, sent: u64, total: u64) {
        self.lock().active.insert(node, SnapshotTransferProgress { began: Instant::now(), sent, total });
    }

    fn advance(&self, node: NodeId, bytes: u64) {
        if let Some(transfer) = self.lock().active.get_mut(&node) {
            transfer.sent += bytes;
        }
    }

    pub(crate) fn end(&self, node: NodeId, succeeded: bool) {
        let mut transfers = self.lock();
        if let Some(SnapshotTransferProgress { began, total, .. }) = transfers.active.remove(&node) {
            // Catching up with the entries written during the transfer takes at most as long as the transfer.
            let grace = if succeeded { began.elapsed() } else { RESUME_GRACE };
            transfers.ended.insert(node, (Instant::now() + grace, total));
        }
    }

    fn lock(&self) -> MutexGuard<'_, SnapshotTransfersState> {
        self.0.lock()
    }
}

/// Ends a transfer in [`SnapshotTransfers`] when dropped. openraft drops the sending future if the leader loses its
/// quorum, and a transfer that stayed listed would keep deferring new snapshots.
struct SnapshotSendGuard<'a> {
    transfers: &'a SnapshotTransfers,
    node: NodeId,
    succeeded: bool,
}

impl Drop for SnapshotSendGuard<'_> {
    fn drop(&mut self) {
        self.transfers.end(self.node, self.succeeded);
    }
}

/// Checks with a peer that this node's disk was not rolled back, before the two exchange votes or entries.
pub(crate) trait RollbackChecker: Send + Sync + 'static {
    fn has_checked(&self, to: NodeId) -> bool;

    /// An `Err` says why no call may be sent to the peer yet.
    fn check_with(self: Arc<Self>, to: PeerTarget) -> BoxFuture<'static, Result<(), String>>;
}

/// Decides whether a snapshot may leave this node.
pub(crate) trait SnapshotGuard: Send + Sync + 'static {
    fn may_send(self: Arc<Self>, to: PeerTarget, snapshot: RaftSnapshot) -> BoxFuture<'static, anyhow::Result<()>>;
}

/// Makes openraft's clients.
pub(crate) struct RaftClientFactory {
    pub peers: Arc<dyn PeerTransport>,
    pub addresses: Arc<KnownAddresses>,
    /// Weak, because the node owns openraft, which owns this factory.
    pub rollback_checker: Weak<dyn RollbackChecker>,
    pub guard: Weak<dyn SnapshotGuard>,
    pub tasks: TaskSpawner,
    pub transfers: SnapshotTransfers,
    /// Records the peers' acknowledgements.
    pub peer_acks: Arc<PeerAcks>,
    pub snapshot_chunking: SnapshotChunking,
    pub heartbeats: Arc<HeartbeatSchedule>,
    pub pacing: Arc<ReplicationPacer>,
    pub round_trips: Arc<RoundTripTimes>,
    pub log: LogStore,
}

/// openraft's client to one node for one purpose.
pub(crate) struct RaftPeerClient {
    peers: Arc<dyn PeerTransport>,
    addresses: Arc<KnownAddresses>,
    rollback_checker: Weak<dyn RollbackChecker>,
    guard: Weak<dyn SnapshotGuard>,
    tasks: TaskSpawner,
    transfers: SnapshotTransfers,
    peer_acks: Arc<PeerAcks>,
    target: PeerTarget,
    /// Set only in a client for heartbeats.
    heartbeat_slot: Option<HeartbeatSlot>,
    pacing: Arc<ReplicationPacer>,
    round_trips: Arc<RoundTripTimes>,
    log: LogStore,
    snapshot_chunking: SnapshotChunking,
}

impl RaftClientFactory {
    fn client(&self, target: u64, node: &NodeAddresses, heartbeat_slot: Option<HeartbeatSlot>) -> RaftPeerClient {
        RaftPeerClient {
            peers: Arc::clone(&self.peers),
            addresses: Arc::clone(&self.addresses),
            rollback_checker: Weak::clone(&self.rollback_checker),
            guard: Weak::clone(&self.guard),
            tasks: self.tasks.clone(),
            transfers: self.transfers.clone(),
            peer_acks: Arc::clone(&self.peer_acks),
            target: PeerTarget { id: NodeId(target), address: node.peer.clone() },
            heartbeat_slot,
            pacing: Arc::clone(&self.pacing),
            round_trips: Arc::clone(&self.round_trips),
            log: self.log.clone(),
            snapshot_chunking: self.snapshot_chunking,
        }
    }
}

impl RaftNetworkFactory<C> for RaftClientFactory {
    type Network = RaftPeerClient;

    async fn new_client(&mut self, target: u64, node: &NodeAddresses) -> RaftPeerClient {
        self.client(target, node, None)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &NodeAddresses) -> RaftPeerClient {
        self.client(target, node, Some(self.heartbeats.join(NodeId(target))))
    }
}

impl RaftPeerClient {
    /// Looks up the current address, because the peer may have moved since this client was created.
    fn target(&self) -> PeerTarget {
        let address = self.addresses.get(self.target.id);
        PeerTarget { id: self.target.id, address: address.unwrap_or_else(|| self.target.address.clone()) }
    }

    async fn call<T: DeserializeOwned>(
        &self,
        call: PeerCallKind,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, RPCError<C>> {
        let target = self.target();
        // A pre-vote is not binding, so it needs no rollback check.
        if call != PeerCallKind::PreVote
            && let Some(node) = self.rollback_checker.upgrade()
            && !node.has_checked(target.id)
            && let Err(reason) = node.check_with(target.clone()).await
        {
            return Err(RPCError::Unreachable(Unreachable::from_string(format!("node {}: {reason}", target.id))));
        }
        let response = self.peers.call(&target, call, encode(request), timeout).await;
        let body = response.map_err(|error| match error {
            // openraft backs off after `Unreachable`, and retries a network error immediately.
            PeerCallError::Unreachable(_) | PeerCallError::Refused(_) => {
                RPCError::Unreachable(Unreachable::from_string(format!("node {}: {error}", self.target.id)))
            }
            PeerCallError::Broken(_) => network_error(&format!("node {}: {error}", self.target.id)),
        })?;
        decode(&body).map_err(|text| network_error(&format!("node {}: {text}", self.target.id)))
    }

    /// Sends an append or a heartbeat. `interval` is the heartbeat interval.
    async fn append(&self, rpc: AppendEntriesRequest<C>, interval: Duration) -> Result<AppendResult<C>, RPCError<C>> {
        let (vote, prev, last) = (rpc.vote, rpc.prev_log_id, rpc.last_log_id());
        let rpc = WireAppendRequest::from(rpc);
        let response: WireAppendResponse = match &self.heartbeat_slot {
            Some(heartbeat_slot) => {
                let beat = async {
                    let begun = Instant::now();
                    let response = self.call(PeerCallKind::Heartbeat, &rpc, interval).await;
                    response.inspect(|_| self.round_trips.record(self.target.id, begun.elapsed()))
                };
                heartbeat_slot.send(interval, beat).await?
            }
            None => self.call(PeerCallKind::Append, &rpc, APPEND_TIMEOUT).await?,
        };
        let result = response.into_result(prev, last).map_err(network_error)?;
        if result.is_ok() {
            self.record_ack(&vote, last.map(|id| id.index));
        }
        Ok(result)
    }

    async fn request_vote(
        &self,
        call: PeerCallKind,
        request: VoteRequest<C>,
        timeout: Duration,
    ) -> Result<VoteResponse<C>, RPCError<C>> {
        let response: WireVoteResponse = self.call(call, &WireVoteRequest::from(request), timeout).await?;
        Ok(response.into())
    }
}

fn network_error(text: &str) -> RPCError<C> {
    RPCError::Network(NetworkError::from_string(text))
}

impl RaftNetworkV2<C> for RaftPeerClient {
    type SnapshotData = SnapshotFiles;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<C>,
        option: RPCOption,
    ) -> Result<AppendResult<C>, RPCError<C>> {
        self.append(rpc, option.hard_ttl()).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResultStream<'s>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let (this, interval) = (&*self, option.hard_ttl());
        let requests = Arc::clone(&this.pacing).pace(this.target.id, input);
        let is_far = move || this.heartbeat_slot.is_none() && this.round_trips.is_far(this.target.id);
        let next = move |last| is_far().then(|| this.log.wait_for_entry_after(last).boxed());
        let responses = pipeline::responses(requests, next, move |rpc| this.append(rpc, interval));
        Box::pin(std::future::ready(Ok(responses)))
    }

    async fn vote(&mut self, rpc: VoteRequest<C>, option: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        let vote = rpc.vote;
        let response = self.request_vote(PeerCallKind::Vote, rpc, option.hard_ttl()).await?;
        if response.vote_granted {
            self.record_ack(&vote, None);
        }
        Ok(response)
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<C>, option: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        self.request_vote(PeerCallKind::PreVote, rpc, option.hard_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let request = WireTransferRequest::from(request);
        let response: WireTransferResponse = self.call(PeerCallKind::Transfer, &request, option.hard_ttl()).await?;
        Ok(response.map_err(Into::into))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: RaftSnapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let mut guard = SnapshotSendGuard { transfers: &self.transfers, node: self.target.id, succeeded: false };
        let sent = tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => sent,
        };
        guard.succeeded = sent.is_ok();
        drop(guard);
        sent
    }
}

impl RaftPeerClient {
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: RaftSnapshot,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let sent = async {
            self.guard.upgrade().context("the node has stopped")?.may_send(self.target(), snapshot.clone()).await?;
            send(&snapshot.snapshot, self.snapshot_chunking, &self.tasks, self).await
        };
        let name =
            sent.await.map_err(|error| StreamingError::Unreachable(Unreachable::from_string(format!("{error:#}"))))?;
        let timeout = install_timeout(&snapshot.snapshot, &self.tasks).await;
        let last = snapshot.meta.last_log_id;
        let request = WireSnapshotRequest { name, vote: vote.into(), meta: snapshot.meta.into() };
        let response: WireSnapshotResponse = self.call(PeerCallKind::SnapshotFinish, &request, timeout).await?;
        let follower_vote = Vote::from(response.vote);
        if follower_vote == vote {
            self.record_ack(&vote, last.map(|id| id.index));
        }
        Ok(SnapshotResponse::new(follower_vote))
    }

    fn record_ack(&self, vote: &Vote, index: Option<u64>) {
        self.peer_acks.record(self.target.id, AckPosition::new(vote, index));
    }

    fn transfer<'a, T: DeserializeOwned + Send + 'a>(
        &'a self,
        call: PeerCallKind,
        body: Bytes,
    ) -> BoxFuture<'a, anyhow::Result<T>> {
        Box::pin(async move {
            let response = self.peers.call(&self.target(), call, body, CHUNK_TIMEOUT).await;
            let response = response.with_context(|| format!("sending a snapshot to node {}", self.target.id))?;
            decode(&response).map_err(anyhow::Error::msg)
        })
    }
}

impl SnapshotDestination for RaftPeerClient {
    fn begin(&self, offer: &SnapshotOffer) -> BoxFuture<'_, anyhow::Result<Vec<u64>>> {
        let begun = self.transfer(PeerCallKind::SnapshotBegin, encode(offer));
        let total = offer.files.iter().map(|file| file.size).sum();
        Box::pin(async move {
            let sent: Vec<u64> = begun.await?;
            self.transfers.begin(self.target.id, sent.iter().sum(), total);
            Ok(sent)
        })
    }

    fn write(&self, chunk: &SnapshotChunk) -> BoxFuture<'_, anyhow::Result<()>> {
        let bytes = chunk.data.0.len() as u64;
        let written = self.transfer::<()>(PeerCallKind::SnapshotChunk, encode(chunk));
        Box::pin(async move {
            written.await?;
            self.transfers.advance(self.target.id, bytes);
            Ok(())
        })
    }
}
