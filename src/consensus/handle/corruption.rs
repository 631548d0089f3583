//! Prevents a checksum error from spreading to other nodes.
//!
//! Both sides of a snapshot transfer verify the snapshot. A node whose state is corrupt sends none, and asks a member
//! with an intact state for one (`rebuild.rs`). Without such a member it turns on safe mode, in which no stored data is
//! erased, and keeps serving the rows that it can read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{bail, ensure};
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::super::damage::DamagedStoreError;
use super::super::records::AppliedRecord;
use super::super::snapshot::RaftSnapshot;
use super::super::state::IoMode;
use super::super::transport::{PeerCallKind, PeerTarget, SnapshotGuard, encode};
use super::comparison::MAX_REBUILDS;
use super::node::ConsensusNode;
use super::peer_status::REACHABLE_TIMEOUT;
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::{Fault, NodeId, Schema};

/// How long a corrupt node looks for a sound member before it turns safe mode on. Members report once a second.
const SOURCE_SEARCH_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a node refuses further snapshots of a state that broke invariants. Each would cost a full transfer.
const REFUSAL_PERIOD: Duration = Duration::from_secs(600);

fn applied_record(snapshot: &RaftSnapshot) -> AppliedRecord {
    AppliedRecord::new(snapshot.meta.last_log_id.as_ref(), &snapshot.meta.last_membership)
}

impl ConsensusNode {
    /// The reachable members whose state can replace this node's.
    pub(super) fn sound_members(&self) -> BTreeSet<u64> {
        let (statuses, purged, (_, members)) =
            (self.peer_statuses.all(), self.storage.log.purged_index(), self.voters_and_peers());
        let (_, comparison) = self.comparison();
        let is_sound = |id: &u64| {
            statuses.get(&NodeId(*id)).filter(|peer| peer.is_fresh()).is_some_and(|peer| {
                let (report, applied) = (&peer.status.replica, peer.status.applied_index);
                !report.damaged && !report.corrupt && applied.is_some() && applied >= purged
            })
        };
        members.into_iter().filter(is_sound).filter(|id| comparison.verdicts.mismatch(*id).is_none()).collect()
    }

    /// Chooses the sources for the rebuild of a corrupt state, or asks for safe mode. To be called once a second.
    pub(super) fn handle_corruption(self: &Arc<Self>) {
        if !self.storage.state.db().is_corrupt() {
            return;
        }
        let sources = self.sound_members();
        let (db, mut comparison) = self.comparison();
        if !db.is_corrupt() {
            return;
        }
        if comparison.rebuild.corrupt_since.is_none() {
            comparison.rebuilds += 1;
            let db = Arc::clone(&db);
            drop(self.environment.tasks.query(move || db.stop_compactions()));
        }
        let since = *comparison.rebuild.corrupt_since.get_or_insert_with(Instant::now);
        let problem = format!("the state of node {} has a checksum error", self.id());
        if comparison.rebuilds > MAX_REBUILDS && !sources.is_empty() {
            self.stopper.stop(format!(
                "{problem}, although it was rebuilt {MAX_REBUILDS} times. Check the machine's disk and memory before you \
                 restart this node"
            ));
        }
        let is_reported = safe_mode::causes(&db.latest_cached())
            .is_ok_and(|causes| causes.iter().any(|cause| cause.reason == SafeModeReason::ReplicasDisagree));
        let has_safe_mode = self.storage.state.applied().schema >= Schema::SECOND;
        if sources.is_empty() && since.elapsed() > SOURCE_SEARCH_TIMEOUT && has_safe_mode && !is_reported {
            comparison.alarm.get_or_insert(format!("{problem}, and no other node can replace it"));
        }
        comparison.rebuild.source.take_if(|source| !sources.contains(source));
        comparison.rebuild.sources = sources;
    }

    /// Verifies a snapshot of this node before it is sent. Blocks.
    ///
    /// # Errors
    /// When it must not be sent. If only the snapshot was damaged, a new one has replaced it.
    pub(super) fn verify_outgoing(&self, snapshot: &RaftSnapshot) -> anyhow::Result<()> {
        let (state, db) = (&self.storage.state, self.storage.state.db());
        let verify = |it: &RaftSnapshot| {
            it.snapshot.verify_once(|| state.verify_checkpoint(&it.snapshot.database(), &applied_record(it)))
        };
        ensure!(!db.needs_rebuild(), "node {} sends no snapshot, because its state is damaged", self.id());
        let Err(error) = verify(snapshot) else { return Ok(()) };
        if error.is::<DamagedStoreError>() {
            tracing::warn!("a snapshot of this node is not sent: {error:#}");
            // The live state may no longer use the damaged file, so a new snapshot may be intact. The fault is recorded
            // against the state only if that one fails too.
            let retaken = {
                let _writer = state.lock_writer(IoMode::Blocking);
                ensure!(state.db().number() == db.number(), "the state was replaced");
                self.storage.snapshots.retake(&db)
            };
            if let Err(error) = retaken.and_then(|new| verify(&new)) {
                db.record_fault(&Fault(format!("{error:#}")));
            }
        }
        Err(error)
    }

    /// Verifies a received snapshot before it may replace the state. Blocks.
    ///
    /// # Errors
    /// When it must not be installed.
    pub(super) fn verify_incoming(&self, from: NodeId, snapshot: &RaftSnapshot) -> anyhow::Result<()> {
        let (state, dir) = (&self.storage.state, snapshot.snapshot.database());
        let verified = state.verify_checkpoint(&dir, &applied_record(snapshot));
        verified.inspect_err(|error| tracing::error!("the snapshot of node {from} was not installed: {error:#}"))?;
        // With fewer than three voters, this node may hold the only state that is independent of the sender's. The
        // snapshot's invariants are therefore checked before it replaces that state.
        let is_last_witness = snapshot.meta.last_membership.voter_ids().count() < 3
            && state.applied().schema >= Schema::SECOND
            && !state.db().needs_rebuild();
        if is_last_witness && let Some(invariant) = state.new_violation(&dir, &*self.machine)? {
            let detail = format!(
                "node {} keeps its older state, because the snapshot of node {from} breaks the invariant {invariant}: see \
                 \"Comparing replicas\" in docs/operate/recovery.md",
                self.id()
            );
            let refused = (self.lineage_of(from), Instant::now());
            let (_, mut comparison) = self.comparison();
            comparison.refused = Some(refused);
            comparison.raise(detail.clone());
            bail!(detail);
        }
        Ok(())
    }

    /// Whether a snapshot of the state that `sender` has now was refused recently.
    pub(super) fn has_refused(&self, sender: NodeId) -> bool {
        let refused = self.comparison().1.refused;
        refused.is_some_and(|(lineage, at)| lineage == self.lineage_of(sender) && at.elapsed() < REFUSAL_PERIOD)
    }

    fn lineage_of(&self, member: NodeId) -> Option<u64> {
        self.peer_statuses.all().get(&member).map(|peer| peer.status.replica.lineage)
    }
}

impl SnapshotGuard for ConsensusNode {
    fn may_send(self: Arc<Self>, to: PeerTarget, snapshot: RaftSnapshot) -> BoxFuture<'static, anyhow::Result<()>> {
        Box::pin(async move {
            // Check first that the receiver responds. Raft offers every new snapshot even to a node that is down, and
            // verifying a snapshot reads all of it.
            self.environment.peers.call(&to, PeerCallKind::Hello, encode(&()), REACHABLE_TIMEOUT).await?;
            self.blocking(move |node| node.verify_outgoing(&snapshot)).await
        })
    }
}
