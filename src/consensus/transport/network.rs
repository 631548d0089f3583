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

use super::super::acknowledged::{Acknowledged, Recollections};
use super::super::log::LogStore;
use super::super::snapshot::{Destination, Offer, Piece, Pieces, Snapshot, SnapshotFiles, install_timeout, send};
use super::super::tasks::Tasks;
use super::super::types::{PeerNode, TypeConfig, Vote};
use super::messages::{
    WireAppendRequest, WireAppendResponse, WireSnapshotRequest, WireSnapshotResponse, WireTransferRequest,
    WireTransferResponse, WireVoteRequest, WireVoteResponse,
};
use super::pipeline::{self, Answers};
use super::turns::{Turn, Turns};
use super::{Call, CallError, Distances, KnownAddresses, Pacing, Peers, Target, decode, encode};
use ringmaster_domain::NodeId;

/// An append waits for the follower's disk, so it gets much longer than a heartbeat; a follower that is gone is
/// noticed by the heartbeats.
const APPEND_TIMEOUT: Duration = Duration::from_secs(3);
const PIECE_TIMEOUT: Duration = Duration::from_secs(20);

type C = TypeConfig;

/// The progress of outgoing snapshots, by receiver.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sending(Arc<Mutex<Transfers>>);

/// How long an interrupted transfer may take to resume. A killed process has restarted by then.
const RETURN: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Transfers {
    under_way: BTreeMap<NodeId, Transfer>,
    /// For each ended transfer, the end of its grace period and its total bytes.
    ended: BTreeMap<NodeId, (Instant, u64)>,
}

#[derive(Debug)]
struct Transfer {
    began: Instant,
    there: u64,
    all: u64,
}

impl Sending {
    pub(crate) fn to(&self, node: NodeId) -> Option<(u64, u64)> {
        self.lock().under_way.get(&node).map(|transfer| (transfer.there, transfer.all))
    }

    /// The size of the largest snapshot still in use: it is being sent, its transfer may resume, or its receiver is
    /// still catching up with the log.
    pub(crate) fn of_late(&self) -> Option<u64> {
        let mut transfers = self.lock();
        transfers.ended.retain(|_, (until, _)| *until > Instant::now());
        let under_way = transfers.under_way.values().map(|transfer| transfer.all);
        under_way.chain(transfers.ended.values().map(|(_, all)| *all)).max()
    }

    pub(crate) fn begin(&self, node: NodeId, there: u64, all: u64) {
        self.lock().under_way.insert(node, Transfer { began: Instant::now(), there, all });
    }

    fn advance(&self, node: NodeId, bytes: u64) {
        if let Some(transfer) = self.lock().under_way.get_mut(&node) {
            transfer.there += bytes;
        }
    }

    pub(crate) fn end(&self, node: NodeId, arrived: bool) {
        let mut transfers = self.lock();
        if let Some(Transfer { began, all, .. }) = transfers.under_way.remove(&node) {
            // Catching up with the entries written during the transfer takes at most as long as the transfer.
            let counted = if arrived { began.elapsed() } else { RETURN };
            transfers.ended.insert(node, (Instant::now() + counted, all));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Transfers> {
        self.0.lock()
    }
}

/// Ends a transfer in [`Sending`] when dropped. openraft drops the sending future if the leader loses its quorum, and a
/// transfer that stayed listed would keep deferring new snapshots.
struct SnapshotSendGuard<'a> {
    sending: &'a Sending,
    node: NodeId,
    arrived: bool,
}

impl Drop for SnapshotSendGuard<'_> {
    fn drop(&mut self) {
        self.sending.end(self.node, self.arrived);
    }
}

/// Checks with a peer that this node's disk was not rolled back, before the two exchange votes or entries.
pub(crate) trait Introduction: Send + Sync + 'static {
    fn is_introduced(&self, to: NodeId) -> bool;

    /// An `Err` says why no call may be sent to the peer yet.
    fn introduce(self: Arc<Self>, to: Target) -> BoxFuture<'static, Result<(), String>>;
}

/// Decides whether a snapshot may leave this node.
pub(crate) trait SnapshotGuard: Send + Sync + 'static {
    fn may_send(self: Arc<Self>, to: Target, snapshot: Snapshot) -> BoxFuture<'static, anyhow::Result<()>>;
}

/// Makes openraft's clients.
pub(crate) struct Network {
    pub peers: Arc<dyn Peers>,
    pub addresses: Arc<KnownAddresses>,
    /// Weak, because the node owns openraft, which owns this factory.
    pub introduction: Weak<dyn Introduction>,
    pub guard: Weak<dyn SnapshotGuard>,
    pub tasks: Tasks,
    pub sending: Sending,
    /// Records the peers' acknowledgements.
    pub recollections: Arc<Recollections>,
    pub snapshot_pieces: Pieces,
    pub turns: Arc<Turns>,
    pub pacing: Arc<Pacing>,
    pub distances: Arc<Distances>,
    pub log: LogStore,
}

/// openraft's client to one node for one purpose.
pub(crate) struct Client {
    peers: Arc<dyn Peers>,
    addresses: Arc<KnownAddresses>,
    introduction: Weak<dyn Introduction>,
    guard: Weak<dyn SnapshotGuard>,
    tasks: Tasks,
    sending: Sending,
    recollections: Arc<Recollections>,
    target: Target,
    /// Set only in a client for heartbeats.
    turn: Option<Turn>,
    pacing: Arc<Pacing>,
    distances: Arc<Distances>,
    log: LogStore,
    snapshot_pieces: Pieces,
}

impl Network {
    fn client(&self, target: u64, node: &PeerNode, turn: Option<Turn>) -> Client {
        Client {
            peers: Arc::clone(&self.peers),
            addresses: Arc::clone(&self.addresses),
            introduction: Weak::clone(&self.introduction),
            guard: Weak::clone(&self.guard),
            tasks: self.tasks.clone(),
            sending: self.sending.clone(),
            recollections: Arc::clone(&self.recollections),
            target: Target { id: NodeId(target), address: node.peer.clone() },
            turn,
            pacing: Arc::clone(&self.pacing),
            distances: Arc::clone(&self.distances),
            log: self.log.clone(),
            snapshot_pieces: self.snapshot_pieces,
        }
    }
}

impl RaftNetworkFactory<C> for Network {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> Client {
        self.client(target, node, None)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &PeerNode) -> Client {
        self.client(target, node, Some(self.turns.join(NodeId(target))))
    }
}

impl Client {
    /// Looks up the current address, because the peer may have moved since this client was created.
    fn target(&self) -> Target {
        let address = self.addresses.of(self.target.id);
        Target { id: self.target.id, address: address.unwrap_or_else(|| self.target.address.clone()) }
    }

    async fn call<T: DeserializeOwned>(
        &self,
        call: Call,
        request: &impl Serialize,
        timeout: Duration,
    ) -> Result<T, RPCError<C>> {
        let target = self.target();
        // A pre-vote is not binding, so it needs no rollback check.
        if call != Call::PreVote
            && let Some(node) = self.introduction.upgrade()
            && !node.is_introduced(target.id)
            && let Err(why) = node.introduce(target.clone()).await
        {
            return Err(RPCError::Unreachable(Unreachable::from_string(format!("node {}: {why}", target.id))));
        }
        let answer = self.peers.call(&target, call, encode(request), timeout).await;
        let body = answer.map_err(|error| match error {
            // openraft backs off after `Unreachable`, and retries a network error immediately.
            CallError::Unreachable(_) | CallError::Refused(_) => {
                RPCError::Unreachable(Unreachable::from_string(format!("node {}: {error}", self.target.id)))
            }
            CallError::Broken(_) => network_error(&format!("node {}: {error}", self.target.id)),
        })?;
        decode(&body).map_err(|text| network_error(&format!("node {}: {text}", self.target.id)))
    }

    /// Sends an append or a heartbeat. `interval` is the heartbeat interval.
    async fn append(&self, rpc: AppendEntriesRequest<C>, every: Duration) -> Result<AppendResult<C>, RPCError<C>> {
        let (vote, prev, last) = (rpc.vote, rpc.prev_log_id, rpc.last_log_id());
        let rpc = WireAppendRequest::from(rpc);
        let response: WireAppendResponse = match &self.turn {
            Some(turn) => {
                let beat = async {
                    let begun = Instant::now();
                    let answer = self.call(Call::Heartbeat, &rpc, every).await;
                    answer.inspect(|_| self.distances.note(self.target.id, begun.elapsed()))
                };
                turn.take(every, beat).await?
            }
            None => self.call(Call::Append, &rpc, APPEND_TIMEOUT).await?,
        };
        let result = response.into_result(prev, last).map_err(network_error)?;
        if result.is_ok() {
            self.acknowledged(&vote, last.map(|id| id.index));
        }
        Ok(result)
    }

    async fn request_vote(
        &self,
        call: Call,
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

impl RaftNetworkV2<C> for Client {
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
    ) -> BoxFuture<'s, Result<Answers<'s>, RPCError<C>>>
    where
        S: Stream<Item = AppendEntriesRequest<C>> + OptionalSend + Unpin + 'static,
    {
        let (this, every) = (&*self, option.hard_ttl());
        let requests = Arc::clone(&this.pacing).of(this.target.id, input);
        let is_far = move || this.turn.is_none() && this.distances.is_far(this.target.id);
        let next = move |last| is_far().then(|| this.log.grows_beyond(last).boxed());
        let answers = pipeline::answers(requests, next, move |rpc| this.append(rpc, every));
        Box::pin(std::future::ready(Ok(answers)))
    }

    async fn vote(&mut self, rpc: VoteRequest<C>, option: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        let vote = rpc.vote;
        let response = self.request_vote(Call::Vote, rpc, option.hard_ttl()).await?;
        if response.vote_granted {
            self.acknowledged(&vote, None);
        }
        Ok(response)
    }

    async fn pre_vote(&mut self, rpc: VoteRequest<C>, option: RPCOption) -> Result<VoteResponse<C>, RPCError<C>> {
        self.request_vote(Call::PreVote, rpc, option.hard_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<C>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<C>, RPCError<C>> {
        let request = WireTransferRequest::from(request);
        let response: WireTransferResponse = self.call(Call::Transfer, &request, option.hard_ttl()).await?;
        Ok(response.map_err(Into::into))
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let mut guard = SnapshotSendGuard { sending: &self.sending, node: self.target.id, arrived: false };
        let sent = tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = self.send_snapshot(vote, snapshot) => sent,
        };
        guard.arrived = sent.is_ok();
        drop(guard);
        sent
    }
}

impl Client {
    async fn send_snapshot(&self, vote: Vote, snapshot: Snapshot) -> Result<SnapshotResponse<C>, StreamingError<C>> {
        let sent = async {
            self.guard.upgrade().context("the node has stopped")?.may_send(self.target(), snapshot.clone()).await?;
            send(&snapshot.snapshot, self.snapshot_pieces, &self.tasks, self).await
        };
        let name =
            sent.await.map_err(|error| StreamingError::Unreachable(Unreachable::from_string(format!("{error:#}"))))?;
        let timeout = install_timeout(&snapshot.snapshot, &self.tasks).await;
        let last = snapshot.meta.last_log_id;
        let request = WireSnapshotRequest { name, vote: vote.into(), meta: snapshot.meta.into() };
        let response: WireSnapshotResponse = self.call(Call::SnapshotFinish, &request, timeout).await?;
        let follower_vote = Vote::from(response.vote);
        if follower_vote == vote {
            self.acknowledged(&vote, last.map(|id| id.index));
        }
        Ok(SnapshotResponse::new(follower_vote))
    }

    fn acknowledged(&self, vote: &Vote, index: Option<u64>) {
        self.recollections.note(self.target.id, Acknowledged::new(vote, index));
    }

    fn transfer<'a, T: DeserializeOwned + Send + 'a>(
        &'a self,
        call: Call,
        body: Bytes,
    ) -> BoxFuture<'a, anyhow::Result<T>> {
        Box::pin(async move {
            let answer = self.peers.call(&self.target(), call, body, PIECE_TIMEOUT).await;
            let answer = answer.with_context(|| format!("sending a snapshot to node {}", self.target.id))?;
            decode(&answer).map_err(anyhow::Error::msg)
        })
    }
}

impl Destination for Client {
    fn begin(&self, offer: &Offer) -> BoxFuture<'_, anyhow::Result<Vec<u64>>> {
        let begun = self.transfer(Call::SnapshotBegin, encode(offer));
        let all = offer.files.iter().map(|file| file.size).sum();
        Box::pin(async move {
            let there: Vec<u64> = begun.await?;
            self.sending.begin(self.target.id, there.iter().sum(), all);
            Ok(there)
        })
    }

    fn write(&self, piece: &Piece) -> BoxFuture<'_, anyhow::Result<()>> {
        let bytes = piece.data.0.len() as u64;
        let written = self.transfer::<()>(Call::SnapshotPiece, encode(piece));
        Box::pin(async move {
            written.await?;
            self.sending.advance(self.target.id, bytes);
            Ok(())
        })
    }
}
