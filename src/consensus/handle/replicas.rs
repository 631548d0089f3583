//! Compares this node's state with the other nodes' status reports, and acts on the results (verdicts). It enters safe
//! mode, which stops all deletions, gives up a state that a quorum contradicts, and schedules full checks. In a full
//! check, every node hashes its whole state at the same log entry. A state that came from a snapshot is unverified
//! until a full check has confirmed it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::super::damage;
use super::super::hooks::{ConsensusBug, ConsensusRarePath};
use super::super::state::StateDb;
use super::super::status::{MemberCheck, ReplicaCheck};
use super::comparison::{MAX_REBUILDS, RebuildProgress, ReplicaComparison};
use super::node::ConsensusNode;
use super::verdicts::{LocalReplica, ReplicaReport, ReplicaVerdicts, SnapshotRequest};
use ringmaster_domain::command::{CheckState, SetSafeMode};
use ringmaster_domain::safe_mode::{self, SafeModeReason};
use ringmaster_domain::{ClusterTime, Command, NodeId, Proposal, Schema};
use ringmaster_types::simulation::tuned;

/// Cluster time between two routine full checks.
const CHECK_INTERVAL_MS: u64 = 24 * 60 * 60 * 1000;
/// The least time between two automatic full checks: longer than the reports about the first one take to arrive.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(3);

impl ConsensusNode {
    /// Returns the current state database and its comparison results, which are reset when the database has been
    /// replaced.
    pub(super) fn comparison(&self) -> (Arc<StateDb>, MutexGuard<'_, ReplicaComparison>) {
        let mut comparison = self.comparison.lock();
        let db = self.storage.state.db();
        if comparison.generation != db.number() {
            comparison.generation = db.number();
            (comparison.verdicts, comparison.rebuild) = (ReplicaVerdicts::default(), RebuildProgress::default());
        }
        (db, comparison)
    }

    pub(super) fn replica_report(&self) -> ReplicaReport {
        let (db, comparison) = self.comparison();
        // A check stores its result before it stops running. Reading in the opposite order ensures that a check that is
        // just finishing is seen as running or as done.
        let checking = db.running_check();
        let verification = db.verification();
        let hash = db.hashes().newest();
        let last = db.last_check().ok().flatten().map_or(0, |check| check.index);
        let lacks = match &verification.result {
            Some(result) => result.index < last,
            None => last > 0 || verification.unverified,
        };
        let purged_index = self.storage.log.purged_index();
        ReplicaReport {
            lineage: self.process.wrapping_add(db.number()),
            hash,
            agrees: comparison.verdicts.agreements(),
            check: verification.result,
            checking,
            lacks_check: (lacks && hash.is_some() && checking.is_none() && !db.needs_rebuild()).then_some(last),
            unverified: verification.unverified,
            damaged: db.is_damaged(),
            corrupt: db.is_corrupt(),
            wants: comparison.rebuild.source.map(|from| SnapshotRequest { from, at_least: purged_index }),
            purged_index,
        }
    }

    /// Compares a member's report with this node's state.
    pub(super) fn compare_replica(&self, id: NodeId, report: &ReplicaReport) {
        if ConsensusBug::NoReplicaComparison.is_injected() {
            return;
        }
        let (db, mut comparison) = self.comparison();
        let check = db.verification().result.filter(|_| !db.is_corrupt());
        let applied = db.hashes().newest().map(|(index, _)| index);
        let own = LocalReplica { applied, hash_at: &|index| db.hashes().at(index), check: check.as_ref() };
        if let Some(mismatch) = comparison.verdicts.compare(id.0, report.clone(), &own) {
            ConsensusRarePath::DivergenceDetected.reached();
            comparison.raise(format!("the states of nodes {} and {id} disagree: {mismatch}", self.id()));
        }
    }

    /// The sets of voters (two while the membership changes), and all members except this node.
    pub(super) fn voters_and_peers(&self) -> (Vec<BTreeSet<u64>>, BTreeSet<u64>) {
        let Some(metrics) = self.raft_metrics() else { return Default::default() };
        let membership = metrics.membership_config.membership();
        let others = membership.nodes().map(|(id, _)| *id).filter(|id| *id != self.id().0).collect();
        (membership.get_joint_config().clone(), others)
    }

    /// See [`super::ConsensusHandle::is_witness`].
    pub(super) fn is_witness(&self) -> bool {
        let (voters, _) = self.voters_and_peers();
        let (db, comparison) = self.comparison();
        let verification = db.verification();
        // No full check can verify a snapshot before schema 2.
        let unverified = verification.unverified && self.storage.state.applied().schema >= Schema::SECOND;
        let unreadable = verification.result.is_some_and(|result| result.digest.is_none());
        let disputed = comparison.alarm.is_some() || comparison.verdicts.is_disputed(self.id().0, &voters);
        !(db.needs_rebuild() || unverified || unreadable || disputed) || ConsensusBug::NoReplicaComparison.is_injected()
    }

    /// Whether this node's state is disputed, or any two states have differed and safe mode has not been left since.
    pub(super) fn has_open_disagreement(&self) -> bool {
        let (voters, _) = self.voters_and_peers();
        let (db, comparison) = self.comparison();
        // A state that cannot be read is no proof of agreement.
        let Ok(causes) = safe_mode::causes(&db.latest_cached()) else { return true };
        comparison.alarm.is_some()
            || comparison.verdicts.is_disputed(self.id().0, &voters)
            || causes.iter().any(|cause| cause.reason == SafeModeReason::ReplicasDisagree)
    }

    /// The last entry that two nodes with verified states have applied. The log may be purged up to there: neither node
    /// will need the other's snapshot, so two independent states remain. With fewer than three voters, the second node
    /// may be absent for any length of time. This node's applied index is returned then, and [`Self::verify_incoming`]
    /// protects the second state instead.
    pub(super) fn witnessed_index(&self) -> Option<u64> {
        let ((voters, others), applied) = (self.voters_and_peers(), self.storage.state.applied());
        let is_small = voters.iter().all(|voters| voters.len() < 3);
        let is_off = ConsensusBug::PurgeWithoutWitness.is_injected() || ConsensusBug::NoReplicaComparison.is_injected();
        if is_small || applied.schema < Schema::SECOND || is_off {
            return applied.index;
        }
        let statuses = self.peer_statuses.all().into_iter().filter(|(id, _)| others.contains(&id.0));
        let states = statuses.map(|(_, peer)| (peer.status.applied_index, peer.status.replica));
        let verified = states.chain([(applied.index, self.replica_report())]).filter(|(_, it)| it.is_witness());
        let mut indexes: Vec<u64> = verified.filter_map(|(index, _)| index).collect();
        indexes.sort_unstable();
        indexes.into_iter().nth_back(1)
    }

    /// Why this node serves no requests, while its state is damaged.
    pub(super) fn unavailable_reason(&self) -> Option<String> {
        let text = || format!("the state of node {} is damaged and is being rebuilt from another node", self.id());
        self.storage.state.is_damaged().then(text)
    }

    /// A sentence for the operator about a member whose state is in doubt.
    pub(super) fn replica_error(&self, id: NodeId, report: Option<&ReplicaReport>) -> Option<String> {
        if report.is_some_and(|report| report.corrupt) {
            return Some(format!(
                "its state has a checksum error, so check its disk. It is rebuilt as soon as a sound, up-to-date node is \
                 reachable. If there is none, restart it, which rebuilds it from its own log if that suffices. {}",
                damage::LAST_RESORT
            ));
        }
        if report.is_some_and(|report| report.damaged) {
            return Some(
                "its state is damaged, and it serves no requests until it is rebuilt from another node".into(),
            );
        }
        let mismatch = self.comparison().1.verdicts.mismatch(id.0)?;
        Some(format!("its state disagrees with that of node {}: {mismatch}. Run `ringmaster cluster check`", self.id()))
    }

    /// Acts on the verdicts. To be called once a second.
    pub(super) fn act_on_verdicts(self: &Arc<Self>) {
        let (voters, others) = self.voters_and_peers();
        let (db, mut comparison) = self.comparison();
        comparison.verdicts.retain(&others);
        let verification = db.verification();
        if let Some(result) = verification.result.as_ref().filter(|_| !db.is_corrupt()) {
            if result.digest.is_none() {
                if comparison.unreadable_at.replace(result.index) != Some(result.index) {
                    comparison.raise(format!("a full check cannot read the state of node {}", self.id()));
                }
            } else if verification.unverified && comparison.verdicts.verifies(&others, verification.sender) {
                let db = Arc::clone(&db);
                self.persist(move || db.change_verification(|verification| verification.unverified = false));
            }
        }
        if !db.is_damaged()
            && let Some((quorum, mismatch)) = comparison.verdicts.outvoted_by(&voters)
        {
            let reason = format!("the state of node {} disagrees with that of nodes {quorum:?}: {mismatch}", self.id());
            tracing::error!("{reason}. This node stops serving, moves its state aside and fetches a snapshot");
            ConsensusRarePath::StateOutvoted.reached();
            db.set_damaged();
            comparison.rebuild.sources = quorum;
            comparison.rebuilds += 1;
            let (db, again) = (Arc::clone(&db), comparison.rebuilds > MAX_REBUILDS);
            self.persist(move || {
                db.set_disagrees(&reason)?;
                anyhow::ensure!(
                    !again,
                    "{reason}, although it was rebuilt {MAX_REBUILDS} times. Before you restart this node, check the \
                     machine's memory and disk, and that it runs the same release as the other nodes"
                );
                Ok(())
            });
        }
        let alarm = comparison.alarm.clone();
        drop(comparison);
        if let Some(detail) = alarm {
            self.enter_safe_mode(detail);
        }
        if self.submissions.leads() && !db.is_damaged() && self.is_check_due(&db) {
            self.comparison().1.proposed_check = Some(Instant::now());
            let node = Arc::clone(self);
            // If it fails, the check is still due at the next call.
            self.environment.tasks.spawn(async move {
                node.commit(CheckState {}.into()).await;
            });
        }
    }

    /// Runs a write to the disk in the background. Its failure stops the node.
    fn persist(self: &Arc<Self>, write: impl FnOnce() -> anyhow::Result<()> + Send + 'static) {
        let node = Arc::clone(self);
        self.environment.tasks.spawn(async move {
            if let Ok(Err(error)) = node.environment.tasks.blocking(write).await {
                node.stopper.stop(damage::with_remedy(format!("{error:#}")));
            }
        });
    }

    fn enter_safe_mode(self: &Arc<Self>, detail: String) {
        let node = Arc::clone(self);
        self.environment.tasks.spawn(async move {
            if node.commit(SetSafeMode::on(SafeModeReason::ReplicasDisagree, &*detail).into()).await {
                node.comparison().1.alarm.take_if(|alarm| *alarm == detail);
            }
        });
    }

    /// Proposes a repeatable command, and returns whether it was committed.
    async fn commit(&self, command: Command) -> bool {
        let proposal = Proposal::new(command);
        self.propose(proposal.encode().into(), true).await.is_ok()
    }

    /// A full check is due daily, after a schema raise, and when a member has no result for the last one.
    fn is_check_due(&self, db: &StateDb) -> bool {
        let schema = self.storage.state.applied().schema;
        if schema < Schema::SECOND
            || self.comparison().1.proposed_check.is_some_and(|at| at.elapsed() < MIN_CHECK_INTERVAL)
        {
            return false;
        }
        let statuses = self.peer_statuses.all().into_values().filter(|peer| peer.is_fresh());
        let reports: Vec<ReplicaReport> =
            statuses.map(|peer| peer.status.replica).chain([self.replica_report()]).collect();
        // A new check would cancel those in progress.
        if reports.iter().any(|report| report.checking.is_some()) {
            return false;
        }
        let Ok(Some(last)) = db.last_check() else { return true };
        last.schema < schema.0
            || self.cluster_time()
                >= ClusterTime(last.time).plus_ms(tuned("full check interval", CHECK_INTERVAL_MS, 4_000..=40_000))
            || reports.iter().any(|report| report.lacks_check >= Some(last.index))
    }

    /// See [`super::ConsensusHandle::replica_check`].
    pub(super) fn replica_check(&self) -> ReplicaCheck {
        let index = self.storage.state.db().last_check().ok().flatten().map(|check| check.index).filter(|at| *at > 0);
        let (mut statuses, (_, mut members)) = (self.peer_statuses.all(), self.voters_and_peers());
        members.insert(self.id().0);
        let member = |id: NodeId| {
            let (reachable, report) = match statuses.remove(&id) {
                _ if id == self.id() => (true, self.replica_report()),
                Some(peer) => (peer.is_fresh(), peer.status.replica),
                None => (false, ReplicaReport::default()),
            };
            let result = report.check.filter(|result| Some(result.index) == index);
            MemberCheck {
                id,
                reachable,
                damaged: report.damaged
                    || report.corrupt
                    || result.as_ref().is_some_and(|result| result.digest.is_none()),
                rows: result.as_ref().filter(|result| result.digest.is_some()).map(|result| result.rows),
                digest: result.and_then(|result| result.digest),
            }
        };
        ReplicaCheck { index, members: members.into_iter().map(NodeId).map(member).collect() }
    }
}
