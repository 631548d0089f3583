//! Replaces a damaged state with another node's snapshot. The Raft log and the vote stay.
//!
//! Raft sends a snapshot only to a follower that lacks log entries, and ignores one that is older than the commit
//! index. So this transfer bypasses Raft. The damaged node names a source in its status report. That node sends the
//! files as Raft would and ends with a [`WireRebuildRequest`]. The receiver applies the later entries of its own log,
//! and switches to the result.
//!
//! A node whose state is corrupt, or differs from that of a quorum, keeps replicating and voting meanwhile, so the
//! cluster keeps its quorum. A node that starts without a usable state waits for the snapshot before it starts Raft.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use openraft::storage::RaftLogStorage;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep, timeout};

use super::super::apply::apply_to;
use super::super::damage;
use super::super::hooks::ConsensusRarePath;
use super::super::records::AppliedRecord;
use super::super::snapshot::{
    self, RaftSnapshot, SnapshotChunk, SnapshotChunking, SnapshotDestination, SnapshotFiles, SnapshotOffer,
};
use super::super::state::IoMode;
use super::super::status::StepDownReason;
use super::super::transport::messages::WireRebuildRequest;
use super::super::transport::{
    CONCURRENT_SNAPSHOT_FILES, IncomingCall, PeerCallHandler, PeerCallKind, PeerTarget, decode, encode,
};
use super::super::types::{LogId, SnapshotMeta};
use super::node::ConsensusNode;
use super::peer_status::PeerStatus;
use super::verdicts::ReplicaReport;
use super::{RaftNode, transfer};
use ringmaster_domain::NodeId;

/// The next source is asked when nothing has arrived for this long. Taking a snapshot takes seconds at most.
const STALL_TIMEOUT: Duration = Duration::from_secs(20);
/// Attempts to send one snapshot. Each resumes the previous one.
const ATTEMPTS: usize = 5;
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout of each call except the last.
const CALL_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a node whose configuration lists no other member waits for one. Members call once a second.
const PEER_WAIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Handles the calls of a rebuild, and passes all others on.
pub(super) struct RebuildHandler<G> {
    pub node: Arc<ConsensusNode>,
    pub next: G,
}

impl<G: PeerCallHandler> PeerCallHandler for RebuildHandler<G> {
    fn serve(&self, incoming: IncomingCall) -> BoxFuture<'static, Result<Bytes, String>> {
        // The next handler refuses callers of another cluster or generation.
        let is_ours = || {
            let own = &self.node.identity;
            incoming.cluster.is_some()
                && incoming.cluster == own.cluster_id()
                && incoming.generation == own.generation()
        };
        // A node with a checksum error keeps serving during its rebuild. The next handler then receives the snapshot's
        // files as usual, and only the final call is handled here.
        let refusal = self.node.unavailable_reason();
        let is_finish = incoming.call == PeerCallKind::SnapshotFinish && self.node.storage.state.db().is_corrupt();
        if !((refusal.is_some() || is_finish) && is_ours()) {
            return self.next.serve(incoming);
        }
        let (node, from) = (Arc::clone(&self.node), incoming.from);
        let before_raft = node.raft.get().is_none();
        match incoming.call {
            // As leader, this node would compute the response from its damaged state.
            PeerCallKind::Propose => Box::pin(async { Err(refusal.unwrap_or_default()) }),
            PeerCallKind::Status if before_raft => {
                node.comparison().1.rebuild.sources.insert(from.0);
                node.choose_source();
                Box::pin(async move { Ok(encode(&PeerStatus { leads_up_to: None, ..node.own_status() })) })
            }
            PeerCallKind::SnapshotBegin if before_raft => Box::pin(receive(node, move |node| {
                ensure!(node.is_source(from), "node {} has asked another node for a snapshot", node.id());
                node.storage.receiver.begin(from.0, decode(&incoming.body).map_err(anyhow::Error::msg)?)
            })),
            PeerCallKind::SnapshotChunk if before_raft => Box::pin(receive(node, move |node| {
                node.storage.receiver.write(from.0, &decode(&incoming.body).map_err(anyhow::Error::msg)?)
            })),
            PeerCallKind::SnapshotFinish => match decode::<WireRebuildRequest>(&incoming.body) {
                Ok(finish) => Box::pin(async move {
                    node.finish_rebuild(from, finish).await.map(|()| encode(&())).map_err(|error| format!("{error:#}"))
                }),
                Err(_) => self.next.serve(incoming),
            },
            _ => self.next.serve(incoming),
        }
    }
}

async fn receive<T: Serialize + Send + 'static>(
    node: Arc<ConsensusNode>,
    work: impl FnOnce(&ConsensusNode) -> anyhow::Result<T> + Send + 'static,
) -> Result<Bytes, String> {
    node.blocking(work).await.map(|response| encode(&response)).map_err(|error| format!("{error:#}"))
}

impl ConsensusNode {
    pub(super) async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> anyhow::Result<T> + Send + 'static,
    ) -> anyhow::Result<T> {
        let node = Arc::clone(self);
        self.environment.tasks.blocking(move || work(&node)).await?
    }

    /// Returns once this node has a usable state from which its log can be replayed. Call this before Raft starts.
    ///
    /// # Errors
    /// When there is no node that could send one.
    pub(super) async fn wait_for_state(self: &Arc<Self>) -> anyhow::Result<()> {
        if !self.storage.state.is_damaged() {
            return Ok(());
        }
        let problem = format!(
            "the state in {} is damaged or missing, and this node's snapshot and Raft log cannot rebuild it",
            self.identity.path().display()
        );
        let advice = "Nothing was deleted. If the folder `state` or `snapshots` is on a volume that is not mounted, mount it. \
                      Otherwise run `ringmaster cluster recover DIR --yes` on an undamaged node, or restore a backup";
        let advice = format!("{advice}. {}", damage::LAST_RESORT);
        let waiting =
            format!("a snapshot from another node: {problem}. Start the other nodes, if there are any. {advice}");
        tracing::error!("waiting for {waiting}");
        self.leaders.set_waiting_for(Some(waiting));
        self.publish_status();
        let alone = !self.settings.join && self.settings.members.len() == 1;
        let began = Instant::now();
        while self.storage.state.is_damaged() {
            if alone && began.elapsed() > PEER_WAIT_TIMEOUT && self.comparison().1.rebuild.sources.is_empty() {
                bail!("{problem}, and there is no other node. {advice}");
            }
            self.unless_stopped(sleep(RETRY_DELAY)).await.map_err(anyhow::Error::msg)?;
        }
        let (applied, _) = self.storage.state.db().applied_state()?;
        if let Some(applied) = applied.filter(|applied| Some(applied.index) > self.storage.log.last_index()) {
            self.storage.log.clone().purge(applied).await?;
        }
        Ok(())
    }

    /// Gives up leadership and keeps a request for a snapshot open, while the state is damaged. To be called once a
    /// second.
    pub(super) fn drive_rebuild(self: &Arc<Self>, raft: &RaftNode) {
        if !self.storage.state.db().needs_rebuild() {
            return;
        }
        self.choose_source();
        let sources = self.comparison().1.rebuild.sources.clone();
        let voters =
            sources.into_iter().filter(|id| transfer::is_voter(raft, *id) && transfer::is_responsive(self, raft, *id));
        let successor = voters.min_by_key(|id| transfer::lag(raft, *id).unwrap_or(u64::MAX));
        if successor.is_some() && self.leaders.known() == Some(self.id()) {
            let (node, raft) = (Arc::clone(self), raft.clone());
            self.environment.tasks.spawn(async move {
                if let Err(error) = transfer::hand_over(&node, &raft, successor, StepDownReason::StateDamaged).await {
                    tracing::warn!("the state of this node is damaged, and leadership was not transferred: {error:#}");
                }
            });
        }
    }

    /// Keeps the source while bytes arrive, and otherwise asks the next one.
    fn choose_source(&self) {
        let (statuses, leader) = (self.peer_statuses.all(), self.leaders.known());
        let leader_purged = leader.and_then(|leader| statuses.get(&leader)?.status.replica.purged_index);
        let received = self.storage.receiver.received();
        let (db, mut comparison) = self.comparison();
        let rebuild = &mut comparison.rebuild;
        if leader_purged > self.storage.log.last_index() {
            // The leader has purged entries that this node lacks, so Raft sends a snapshot itself. Request none,
            // because the two transfers would cancel each other.
            rebuild.source = None;
            if db.is_corrupt() && db.is_damaged() {
                // Applying is stuck at an entry that needs a damaged block. Raft would install its snapshot only after
                // that entry, so the node must restart.
                self.stopper.stop("a checksum error has left this node too far behind: restart it, and it is rebuilt");
            }
            return;
        }
        match rebuild.progress.filter(|_| rebuild.source.is_some()) {
            Some((at, before)) if before == received && at.elapsed() < STALL_TIMEOUT => return,
            Some((_, before)) if before != received => {}
            _ => {
                let later = rebuild.sources.iter().find(|id| Some(**id) > rebuild.source);
                rebuild.source = later.or(rebuild.sources.first()).copied();
            }
        }
        rebuild.progress = Some((Instant::now(), received));
    }

    fn is_source(&self, node: NodeId) -> bool {
        self.comparison().1.rebuild.source == Some(node.0)
    }

    async fn finish_rebuild(self: &Arc<Self>, from: NodeId, finish: WireRebuildRequest) -> anyhow::Result<()> {
        ensure!(self.is_source(from), "node {} has asked another node for a snapshot", self.id());
        let (name, meta) = (finish.name, SnapshotMeta::from(finish.rebuild));
        let last = meta.last_log_id.context("the snapshot is empty")?;
        ensure!(Some(last.index) >= self.storage.log.purged_index(), "the snapshot is older than the Raft log");
        if self.raft.get().is_some() {
            // Wait until this node has applied the snapshot's last entry, because Raft must not see the applied index
            // jump ahead of the entries that it has submitted. If applying is stuck at a damaged block, that never
            // happens, and it is enough that the entry is committed.
            let (db, began) = (self.storage.state.db(), Instant::now());
            let is_submitted = || db.is_corrupt() && db.is_damaged() && self.storage.log.committed() >= Some(last);
            while !is_submitted()
                && timeout(RETRY_DELAY, self.storage.state.wait_for_applied(last.index)).await.is_err()
            {
                ensure!(began.elapsed() < STALL_TIMEOUT, "node {} has not applied entry {} yet", self.id(), last.index);
            }
        } else {
            self.truncate_conflict(last).await?;
        }
        let mark = AppliedRecord::new(Some(&last), &meta.last_membership);
        let install = move |node: &Self| {
            let received = RaftSnapshot { meta, snapshot: node.storage.receiver.finish(from.0, &name)? };
            node.verify_incoming(from, &received)?;
            node.install_rebuilt(&received.snapshot, &mark)
        };
        self.blocking(install).await?;
        ConsensusRarePath::StateRebuilt.reached();
        tracing::warn!("the state of this node was rebuilt from a snapshot of node {from}");
        Ok(())
    }

    /// Truncates the log at the committed entry `last` if it has another one there, as Raft does for a snapshot.
    async fn truncate_conflict(self: &Arc<Self>, last: LogId) -> anyhow::Result<()> {
        let ids = move |node: &Self| {
            let id_at =
                |index: u64| anyhow::Ok(node.storage.log.read_batch(index, index + 1)?.pop().map(|it| it.log_id));
            Ok((id_at(last.index.saturating_sub(1))?, id_at(last.index)?))
        };
        let (previous, ours) = self.blocking(ids).await?;
        if ours.is_some_and(|ours| ours != last) {
            self.storage.log.clone().truncate_after(previous).await?;
        }
        Ok(())
    }

    /// Builds a new state database from a snapshot and the entries that were applied after it, and switches to it. No
    /// other entry is applied meanwhile.
    fn install_rebuilt(&self, files: &SnapshotFiles, mark: &AppliedRecord) -> anyhow::Result<()> {
        let state = &self.storage.state;
        let _writer = state.lock_writer(IoMode::Blocking);
        ensure!(state.db().needs_rebuild(), "the state of node {} is already rebuilt", self.id());
        let db = state.build(&files.database(), mark, files.sender())?;
        let mut next = mark.last.as_ref().map_or(0, |last| last.index + 1);
        let end = state.applied().index.map_or(0, |applied| applied + 1);
        while next < end {
            let entries = self.storage.log.read_batch(next, end)?;
            ensure!(entries.first().is_some_and(|first| first.log_id.index == next), "entry {next} is purged");
            next += apply_to(&db, &*self.machine, &entries, IoMode::Blocking)?.responses.len() as u64;
        }
        // Replace the node's own snapshot before the switch, so that no crash leaves the rebuilt state beside a
        // snapshot of the damaged one.
        self.storage.snapshots.retake(&db)?;
        state.switch(db, &*self.machine)
    }

    /// Starts to send a snapshot if a member's report asks this node for one.
    pub(super) fn send_if_requested(self: &Arc<Self>, to: NodeId, report: &ReplicaReport) {
        let Some(target) = self.target(to).filter(|_| self.can_supply(report)) else { return };
        if !self.comparison().1.sending_to.insert(to.0) {
            return;
        }
        let node = Arc::clone(self);
        self.environment.tasks.spawn(async move {
            if let Err(error) = (RebuildSender { node: &node, target }).send().await {
                tracing::warn!("cannot send node {to} the snapshot that it needs to rebuild its state: {error:#}");
            }
            // Wait before allowing another transfer, because an outdated report that still requests a snapshot may be
            // on its way.
            sleep(Duration::from_secs(1)).await;
            node.comparison().1.sending_to.remove(&to.0);
        });
    }

    fn can_supply(&self, report: &ReplicaReport) -> bool {
        let state = &self.storage.state;
        let is_requested = report
            .wants
            .is_some_and(|request| request.from == self.id().0 && state.applied().index >= request.at_least);
        is_requested && !state.db().needs_rebuild()
    }
}

/// The sending side of a transfer.
struct RebuildSender<'a> {
    node: &'a Arc<ConsensusNode>,
    target: PeerTarget,
}

impl RebuildSender<'_> {
    async fn send(&self) -> anyhow::Result<()> {
        let node = self.node;
        let taken = node.blocking(|node| node.storage.snapshots.take(&node.storage.state.db())).await?;
        let taken = node.blocking(move |node| node.verify_outgoing(&taken).map(|()| taken)).await?;
        let chunking = SnapshotChunking {
            bytes: node.settings.tuning.snapshot_chunk_bytes,
            concurrent_files: CONCURRENT_SNAPSHOT_FILES,
        };
        let mut attempts = 0;
        let name = loop {
            attempts += 1;
            let sent = snapshot::send(&taken.snapshot, chunking, &node.environment.tasks, self).await;
            let is_requested =
                node.peer_statuses.all().get(&self.target.id).is_some_and(|peer| node.can_supply(&peer.status.replica));
            if sent.is_ok() || attempts == ATTEMPTS || !is_requested {
                break sent?;
            }
            sleep(RETRY_DELAY).await;
        };
        let limit = snapshot::install_timeout(&taken.snapshot, &node.environment.tasks).await;
        let finish = encode(&WireRebuildRequest { name, rebuild: taken.meta.into() });
        node.environment.peers.call(&self.target, PeerCallKind::SnapshotFinish, finish, limit).await?;
        Ok(())
    }

    fn call<T: DeserializeOwned + 'static>(
        &self,
        call: PeerCallKind,
        body: Bytes,
    ) -> BoxFuture<'static, anyhow::Result<T>> {
        let response = self.node.environment.peers.call(&self.target, call, body, CALL_TIMEOUT);
        Box::pin(async move { decode(&response.await?).map_err(anyhow::Error::msg) })
    }
}

impl SnapshotDestination for RebuildSender<'_> {
    fn begin(&self, offer: &SnapshotOffer) -> BoxFuture<'_, anyhow::Result<Vec<u64>>> {
        self.call(PeerCallKind::SnapshotBegin, encode(offer))
    }

    fn write(&self, chunk: &SnapshotChunk) -> BoxFuture<'_, anyhow::Result<()>> {
        self.call(PeerCallKind::SnapshotChunk, encode(chunk))
    }
}
