//! The status exchange: nodes poll one another once a second, so that each can report the status of all.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;

use super::super::formation::NodeIdentity;
use super::super::hooks::ConsensusRarePath;
use super::super::log::LogRetention;
use super::super::role_changes::ServerMetricsReceiver;
use super::super::status::{ConsensusMetrics, ConsensusStatus, FreeSpaceLevel, MemberStatus, RaftRole};
use super::super::transport::{PeerCallKind, decode, encode};
use super::super::types::LogId;
use super::RaftNode;
use super::free_space;
use super::node::ConsensusNode;
use super::peer_status::{PeerStatus, REACHABLE_TIMEOUT};
use super::snapshot_trigger::{LogTotals, SnapshotTrigger};
use super::step_down::SlowDiskMonitor;
use ringmaster_domain::NodeId;

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_millis(900);
/// A node with more unapplied committed entries than this reports that it is not ready, because reads would wait too
/// long. Applying this many takes an estimated second.
const MAX_LAG: u64 = 10_000;
/// A stalled incoming snapshot is discarded after this time. A sender that retries does so within seconds.
const STALE_TRANSFER: Duration = Duration::from_secs(60);

impl ConsensusNode {
    pub(crate) fn own_status(&self) -> PeerStatus {
        let metrics = self.raft_metrics();
        let metrics = metrics.as_ref();
        let index = |id: Option<LogId>| id.map(|id| id.index);
        PeerStatus {
            last_log_index: metrics.and_then(|metrics| metrics.last_log_index),
            applied_index: self.storage.state.applied().index,
            committed_index: metrics.and_then(|m| index(m.local_committed).max(index(m.cluster_committed))),
            snapshot_index: index(self.storage.snapshots.current().and_then(|snapshot| snapshot.meta.last_log_id)),
            disk_free: Some(self.gauges.disk_free.load(Ordering::Relaxed)),
            room: self.space_level(),
            sync_us: self
                .storage
                .log
                .sync_latency()
                .map(|pace| u64::try_from(pace.median.as_micros()).unwrap_or(u64::MAX)),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            supports: self.machine.newest_schema().0,
            hears_no_majority: metrics.is_some_and(|metrics| self.leaders.leads_without_quorum(metrics)),
            cluster_time: self.submissions.leads().then(|| self.cluster_time().0),
            leads_up_to: self.storage.log.leads_up_to(self.id()),
            you_acknowledged: None,
            you_were_removed: false,
            replica: self.replica_report(),
        }
    }

    pub(crate) fn compute_status(&self) -> ConsensusStatus {
        let metrics = self.raft_metrics();
        let own = self.own_status();
        let leader = self.leaders.known();
        let role = metrics.as_ref().map_or(RaftRole::Learner, |metrics| match metrics.state {
            ServerState::Leader => RaftRole::Leader,
            ServerState::Follower | ServerState::Candidate => RaftRole::Follower,
            ServerState::Learner | ServerState::Shutdown => RaftRole::Learner,
        });
        // Only a leader knows how much a restarted node has missed. The target is fixed, because under load some
        // committed batch is always unapplied.
        if let Some(committed) = metrics.as_ref().and_then(|metrics| metrics.cluster_committed) {
            self.gauges.first_commit_index.get_or_init(|| committed.index);
        }
        let caught_up = self.gauges.first_commit_index.get().is_some_and(|index| own.applied_index >= Some(*index));
        let lag = lag(own.committed_index, own.applied_index);
        let doubts_quorum = metrics.as_ref().is_some_and(|metrics| self.leaders.doubts_quorum(metrics));
        let in_charge = leader != Some(self.id()) || (self.submissions.leads() && !doubts_quorum);
        let members = self.member_statuses(&own);
        let slow_disks = self.slow_disks(&members);
        let no_leader = || match &slow_disks {
            Some(cause) => Some(format!("a leader, but {cause}")),
            None => self.missing_quorum(&members),
        };
        let waiting_for = self.leaders.waiting_for().or_else(no_leader);
        let serves = self.stopped_message().is_none() && !own.replica.damaged;
        ConsensusStatus {
            node_id: self.id(),
            cluster_id: self.identity.cluster_id(),
            cluster_name: self.settings.cluster_name.clone(),
            term: metrics.as_ref().map_or(0, |metrics| metrics.current_term),
            schema: self.storage.state.applied().schema,
            leader,
            role,
            ready: leader.is_some() && caught_up && lag <= MAX_LAG && in_charge && serves,
            last_log_index: own.last_log_index,
            applied_index: own.applied_index,
            lag,
            full: self.gauges.full.load(Ordering::Relaxed),
            waiting_for,
            slow_disks,
            members,
        }
    }

    fn member_statuses(&self, own: &PeerStatus) -> Vec<MemberStatus> {
        let peers = self.peer_statuses.all();
        let statuses = peers.values().map(|report| &report.status).chain([own]);
        let committed = statuses.filter_map(|report| report.committed_index).max();
        let status_of = |id: NodeId, url: &str, peer: &str, voter: bool| {
            let received = peers.get(&id);
            let (silent, report) = if id == self.id() {
                (Some(Duration::ZERO), Some(own))
            } else {
                (received.map(|report| report.at.elapsed()), received.map(|report| &report.status))
            };
            MemberStatus {
                id,
                url: url.to_owned(),
                peer: peer.to_owned(),
                voter,
                reachable: silent.is_some_and(|silent| silent < REACHABLE_TIMEOUT),
                silent,
                last_log_index: report.and_then(|report| report.last_log_index),
                applied_index: report.and_then(|report| report.applied_index),
                lag: report.map(|report| lag(committed, report.applied_index)),
                snapshot_index: report.and_then(|report| report.snapshot_index),
                disk_free: report.and_then(|report| report.disk_free),
                room: report.map(|report| report.room).unwrap_or_default(),
                sync: report.and_then(|report| report.sync_us).map(Duration::from_micros),
                version: report.map(|report| report.version.clone()).unwrap_or_default(),
                trouble: self
                    .peer_statuses
                    .error(id)
                    .or_else(|| self.replica_error(id, report.map(|report| &report.replica))),
            }
        };
        let membership = self.raft_metrics().map(|metrics| metrics.membership_config);
        match membership.filter(|membership| membership.nodes().next().is_some()) {
            Some(membership) => {
                let voters: Vec<u64> = membership.voter_ids().collect();
                let nodes = membership.nodes();
                nodes.map(|(id, node)| status_of(NodeId(*id), &node.url, &node.peer, voters.contains(id))).collect()
            }
            None if self.settings.join => {
                vec![status_of(self.id(), &self.settings.url, &self.settings.peer_url, false)]
            }
            None => {
                let mut members = self.settings.members.clone();
                members.sort_by_key(|member| member.id);
                members.iter().map(|member| status_of(member.id, &member.url, &member.peer, true)).collect()
            }
        }
    }

    pub(crate) fn publish_status(&self) {
        let mut next = self.compute_status();
        for member in &mut next.members {
            // These fields change constantly and would wake all subscribers. `compute_status` provides them.
            member.silent = None;
            member.sync = None;
        }
        self.gauges.status.send_if_modified(|status| {
            let changed = *status != next;
            *status = next;
            changed
        });
    }

    pub(crate) fn compute_metrics(&self) -> ConsensusMetrics {
        let metrics = self.raft_metrics();
        let own = self.own_status();
        let members = self.member_statuses(&own);
        let (read_rounds, reads) = self.reads.counts();
        let counts = self.journal.counts();
        let (disagreements, disagrees) = {
            let (_, comparison) = self.comparison();
            (comparison.disagreements, comparison.alarm.is_some() || comparison.verdicts.any_mismatch())
        };
        ConsensusMetrics {
            log_syncs: self.storage.log.syncs(),
            commits: self.storage.commits.load(Ordering::Relaxed),
            is_leader: self.submissions.leads() && self.leaders.known() == Some(self.id()),
            term: metrics.as_ref().map_or(0, |metrics| metrics.current_term),
            applied_index: self.storage.state.applied().index.unwrap_or(0),
            last_log_index: metrics.as_ref().and_then(|metrics| metrics.last_log_index).unwrap_or(0),
            purged_index: self.storage.log.purged_index().unwrap_or(0),
            snapshots: self.storage.snapshots.taken(),
            snapshot_index: own.snapshot_index.unwrap_or(0),
            snapshot_received: self.storage.receiver.received(),
            snapshot_resumed: self.storage.receiver.resumed(),
            lag: lag(own.committed_index, own.applied_index),
            disk_free: own.disk_free.unwrap_or(0),
            disk_floor: self.gauges.disk_reserve.load(Ordering::Relaxed),
            is_full: self.gauges.full.load(Ordering::Relaxed),
            leader_changes: counts.changes,
            leader_losses: counts.losses,
            step_downs: counts.step_downs,
            full_changes: self.gauges.full_changes.load(Ordering::Relaxed),
            members: members.len() as u64,
            unreachable: members.iter().filter(|member| !member.reachable).count() as u64,
            in_trouble: members.iter().filter(|member| self.peer_statuses.error(member.id).is_some()).count() as u64,
            disagreements,
            disagrees,
            is_damaged: own.replica.damaged || own.replica.corrupt,
            read_rounds,
            reads,
            reads_waiting: self.reads.waiting(),
            proposals_waiting: self.submissions.waiting(),
        }
    }
}

fn lag(committed: Option<u64>, applied: Option<u64>) -> u64 {
    committed.map_or(0, |index| index + 1).saturating_sub(applied.map_or(0, |index| index + 1))
}

/// Polls the other members and publishes this node's status, immediately when its role or leader changes.
pub(super) async fn run(node: Arc<ConsensusNode>, raft: RaftNode, mut server: ServerMetricsReceiver) {
    let every = |period| {
        let mut interval = tokio::time::interval(period);
        interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        interval
    };
    let (mut status_ticks, mut leader_checks) = (every(INTERVAL), every(node.settings.tuning.heartbeat));
    let mut maintenance = NodeMaintenance {
        since_snapshot: SnapshotTrigger::default(),
        step_down: SlowDiskMonitor::default(),
        disk: FreeSpaceLevel::Ample,
        logged_at: None,
    };
    loop {
        let (leader, leadership) = (node.leaders.status().get(), node.submissions.leadership());
        // No branch is ready often enough to starve the others.
        tokio::select! {
            biased;
            changed = server.changed() => if changed.is_err() {
                check_health(&node, &raft);
                if !node.stopper.is_closing() {
                    node.stopper.stop("consensus stopped unexpectedly: this is a bug, see the log for details");
                }
                node.publish_status();
                return;
            },
            () = node.leaders.status().changed_from(&leader) => {}
            () = node.submissions.published().changed_from(&leadership) => {}
            _ = status_ticks.tick() => maintenance.once_a_second(&node, &raft).await,
            _ = leader_checks.tick() => {
                if let Some(leader) = node.leaders.suspect(&raft) {
                    // The leader knows sooner than this node when it loses or regains its quorum.
                    poll_member(&node, leader);
                }
                continue;
            }
        }
        node.record_leader();
        node.publish_status();
    }
}

/// The state of the jobs that run once a second.
struct NodeMaintenance {
    since_snapshot: SnapshotTrigger,
    step_down: SlowDiskMonitor,
    /// The level of free space that was last logged.
    disk: FreeSpaceLevel,
    /// When this node last logged why it has no leader.
    logged_at: Option<tokio::time::Instant>,
}

impl NodeMaintenance {
    async fn once_a_second(&mut self, node: &Arc<ConsensusNode>, raft: &RaftNode) {
        free_space::measure(node);
        self.disk = free_space::log_change(node, self.disk);
        free_space::update_full(node);
        poll_all(node);
        node.reconcile_membership(raft);
        node.upgrade_schema_if_ready(raft);
        node.handle_corruption();
        node.act_on_verdicts();
        node.drive_rebuild(raft);
        node.refresh_addresses(raft);
        node.announce_address(raft);
        node.log_waiting(&mut self.logged_at);
        self.step_down.check(node, raft);
        let task_node = Arc::clone(node);
        node.environment.tasks.spawn(async move {
            let storage = Arc::clone(&task_node);
            // This blocks: it may wait for a chunk to be synced, and delete files.
            let forget = move || {
                let state = &storage.storage.state;
                // A snapshot that covers only applied entries is normally discarded, but it is kept if the state needs
                // a rebuild.
                storage
                    .storage
                    .receiver
                    .discard_stale(STALE_TRANSFER, state.applied().index.filter(|_| !state.db().needs_rebuild()));
            };
            // This fails only if the node has stopped.
            let _ = task_node.environment.tasks.blocking(forget).await;
        });
        if let Some(acks) = node.storage.peer_acks.take_unsaved() {
            // A failed write stops the node.
            drop(node.storage.log.write_peer_acks(&acks));
        }
        let totals = LogTotals {
            bytes: node.storage.log.appended_bytes(),
            proposals: node.storage.commits.load(Ordering::Relaxed),
        };
        let newest = raft.metrics().borrow_watched().snapshot;
        if self.since_snapshot.is_due(newest, totals, &node.settings.tuning) {
            // This fails only if Raft has stopped, which `check_health` detects.
            drop(raft.trigger().snapshot().await);
        }
        self.purge(node, raft, newest).await;
        check_health(node, raft);
    }

    /// Purges the log entries that the last snapshot covers and that need not be retained.
    async fn purge(&self, node: &ConsensusNode, raft: &RaftNode, snapshot: Option<LogId>) {
        if node.storage.state.db().needs_rebuild() {
            // Keep the log, because the rebuild installs another node's snapshot and then replays the entries that
            // follow it.
            return;
        }
        let keep =
            if self.disk == FreeSpaceLevel::Ample { node.settings.tuning.keep_log } else { LogRetention::NOTHING };
        let expired = node.storage.log.last_expired(keep);
        if self.disk == FreeSpaceLevel::Ample && node.has_open_disagreement() {
            // Keep the log while the nodes' states disagree. A follower that lacks purged entries would get the
            // leader's snapshot, which might replace the last correct state.
            return;
        }
        let upto = expired.min(snapshot.map(|id| id.index));
        let upto = if self.disk == FreeSpaceLevel::Ample { upto.min(node.witnessed_index()) } else { upto };
        if let Some(upto) = upto.filter(|_| upto > node.storage.log.purged_index()) {
            // This fails only if Raft has stopped, which `check_health` detects.
            drop(raft.trigger().purge_log(upto).await);
        }
    }
}

pub(super) fn poll_all(node: &Arc<ConsensusNode>) {
    let Some(metrics) = node.raft_metrics() else { return };
    let ids: Vec<NodeId> = metrics.membership_config.nodes().map(|(id, _)| NodeId(*id)).collect();
    for id in ids.into_iter().filter(|id| *id != node.id()) {
        poll_member(node, id);
    }
}

/// Requests a member's status in a separate task, so that an unreachable node does not delay the others.
fn poll_member(node: &Arc<ConsensusNode>, id: NodeId) {
    let node = Arc::clone(node);
    node.environment.tasks.clone().spawn(async move {
        let Some(target) = node.target(id) else { return };
        let started = tokio::time::Instant::now();
        let response = node.environment.peers.call(&target, PeerCallKind::Status, encode(&()), TIMEOUT).await;
        let report = response.map_err(|error| error.to_string()).and_then(|body| decode::<PeerStatus>(&body));
        if let Ok(report) = report {
            node.round_trips.record(id, started.elapsed());
            if report.you_were_removed {
                stop_permanently(&node).await;
                return;
            }
            if let Some(position) = report.leads_up_to {
                node.storage.peer_acks.record(id, position);
            }
            // Data is stored before it is acknowledged, so this node's position must be at least the reported one.
            if !node.verify_position(id, node.storage.stored_position(), report.you_acknowledged).await {
                return;
            }
            node.leaders.record_quorum_report(id, report.hears_no_majority);
            node.compare_replica(id, &report.replica);
            node.send_if_requested(id, &report.replica);
            node.peer_statuses.record(id, report);
        }
    });
}

/// Stops this removed node, now and at every later start.
async fn stop_permanently(node: &Arc<ConsensusNode>) {
    let message = node.identity.get().removal_message();
    let saver = Arc::clone(node);
    let save = move || saver.identity.change(|identity| Ok(NodeIdentity { removed: true, ..identity.clone() }));
    // If the removal cannot be stored, the other nodes report it again after the next start.
    if let Ok(Err(error)) = node.environment.tasks.blocking(save).await {
        tracing::warn!(%error, "cannot record that this node was removed");
    }
    ConsensusRarePath::NodeRemoved.reached();
    node.stopper.stop(message);
}

/// Ends the process when the disk or Raft itself has failed.
fn check_health(node: &ConsensusNode, raft: &RaftNode) {
    for (name, errors) in
        [("raft", node.storage.log.background_errors()), ("state", node.storage.state.background_errors())]
    {
        if errors > 0 {
            node.stopper.stop(format!(
                "a RocksDB background write failed in {}: the disk may be failing or full. Check it (dmesg, df, and \
                 the file LOG in that folder) before you restart this node",
                node.identity.path().join(name).display()
            ));
        }
    }
    let closing = node.stopper.is_closing();
    if let Err(fatal) = &raft.metrics().borrow_watched().running_state
        && !closing
    {
        node.stopper.stop(format!("consensus stopped: {fatal}"));
    }
}
