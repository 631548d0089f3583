//! The cluster's health, computed once for the command line, the web page and the metrics.

use std::collections::BTreeSet;
use std::time::Duration;

use super::replication::job_status;
use crate::error::{ApiResult, SAFE_MODE_IS_ON};
use crate::node::DirectoryNode;
use crate::placement::machines::copies_share_a_machine;
use crate::service::caller::Caller;
use ringmaster_consensus::{ConsensusStatus, QueryKind};
use ringmaster_domain::health::{RedundancyReport, usable_free_bytes};
use ringmaster_domain::query::{self, RingSnapshot};
use ringmaster_domain::redundancy::{Margin, RedundancyModel};
use ringmaster_domain::rows::{Server, ServerState};
use ringmaster_domain::{ServerId, safe_mode};
use ringmaster_protocol::cluster_health::{ClusterHealth, DataHealth, HealthLevel, MEASURING};

/// How long the leader is asked for the rate of repairs. The report must not depend on a leader.
const RATE_TIMEOUT: Duration = Duration::from_millis(250);

impl Caller {
    /// The cluster's health as this node sees it. It needs no leader.
    ///
    /// # Errors
    /// When the credentials are invalid in this node's state.
    pub async fn health(&self) -> ApiResult<ClusterHealth> {
        self.authenticate_locally().await?;
        self.node().health().await
    }
}

impl DirectoryNode {
    pub(crate) async fn health(&self) -> ApiResult<ClusterHealth> {
        self.health_with(self.redundancy().await).await
    }

    pub(crate) async fn health_with(&self, redundancy: RedundancyReport) -> ApiResult<ClusterHealth> {
        let read = self.handle().read_local_as(QueryKind::Listing, |store| {
            let target = RedundancyModel::read(store)?.target();
            Ok((query::ring(store)?, target, query::backlog(store)?.pending(), safe_mode::is_on(store)?))
        });
        let (ring, target, pending_repairs, is_safe_mode) = read.await?;
        let repair_seconds_left = self.seconds_to_copy(redundancy.bytes_to_copy).await;
        let silent = self.suspects(&ring.servers);
        let is_silent = |server: &&Server| server.is_serving() && silent.contains(&server.server_id);
        let inputs = HealthInputs {
            directory: QuorumHealth::of(&self.handle().status()),
            silent_servers: ring.servers.iter().filter(is_silent).map(|server| server.server_id).collect(),
            is_safe_mode,
            writes_refused: self.writes_refused(&ring),
            usable_free_bytes: self.usable_free_bytes(&ring, target),
            ring,
            redundancy,
            pending_repairs,
            repair_seconds_left,
        };
        Ok(assess(&inputs))
    }

    async fn seconds_to_copy(&self, bytes: u64) -> Option<u64> {
        if bytes == 0 || self.handle().leader().is_none() {
            return None;
        }
        let job = tokio::time::timeout(RATE_TIMEOUT, job_status(self)).await.ok()?.ok()?;
        (job.bytes_per_second > 0).then(|| bytes.div_ceil(job.bytes_per_second))
    }

    /// `None` until this node has a heartbeat of every server that accepts files.
    fn usable_free_bytes(&self, ring: &RingSnapshot, target: Margin) -> Option<u64> {
        let mut free = Vec::new();
        for server in ring.servers.iter().filter(|server| server.is_eligible()) {
            let heartbeat = self.servers.last_heartbeat(server.server_id)?;
            let reserve = heartbeat.capacity / 100 * (100 - self.settings.high_water);
            free.push((server, heartbeat.free.saturating_sub(reserve)));
        }
        Some(usable_free_bytes(&free, target))
    }
}

#[derive(Default)]
struct QuorumHealth {
    has_leader: bool,
    is_current: bool,
    voters: usize,
    /// Voters that respond.
    reachable: usize,
    /// Voters that respond and report no fault.
    working: usize,
    /// The ids of unreachable or faulty members, each with the fault that it reports.
    failed: Vec<(u64, Option<String>)>,
    slow_disks: Option<String>,
}

impl QuorumHealth {
    fn of(status: &ConsensusStatus) -> Self {
        let (working, failed): (Vec<_>, Vec<_>) =
            status.members.iter().partition(|member| member.reachable && member.trouble.is_none());
        Self {
            has_leader: status.leader.is_some(),
            is_current: status.ready,
            voters: status.members.iter().filter(|member| member.voter).count(),
            reachable: status.members.iter().filter(|member| member.voter && member.reachable).count(),
            working: working.iter().filter(|member| member.voter).count(),
            failed: failed
                .iter()
                .map(|member| (member.id.0, member.trouble.clone().filter(|_| member.reachable)))
                .collect(),
            slow_disks: status.slow_disks.clone(),
        }
    }
}

#[derive(Default)]
struct HealthInputs {
    directory: QuorumHealth,
    ring: RingSnapshot,
    redundancy: RedundancyReport,
    pending_repairs: u64,
    repair_seconds_left: Option<u64>,
    usable_free_bytes: Option<u64>,
    /// File servers that have stopped responding and are not declared down yet.
    silent_servers: BTreeSet<ServerId>,
    is_safe_mode: bool,
    writes_refused: Option<String>,
}

fn assess(inputs: &HealthInputs) -> ClusterHealth {
    let HealthInputs { directory, ring, .. } = inputs;
    let data = data_health(inputs);
    let quorum = directory.voters / 2 + 1;
    let mut problems: Vec<(HealthLevel, String, String)> = Vec::new();
    let mut report = |level, summary: String, action: &str| problems.push((level, summary, action.to_owned()));
    if !directory.has_leader || directory.reachable < quorum {
        let action =
            "start the directory nodes that are down; if most of them are lost, see `ringmaster cluster recover`";
        let action = directory.slow_disks.as_deref().unwrap_or(action);
        report(HealthLevel::Unavailable, "the directory has no leader".to_owned(), action);
    }
    if data.unreadable_files > 0 {
        let action = "`ringmaster lost list` shows the unreadable files: bring back their file servers, refill them from a \
                      backup with `ringmaster lost refill`, or give them up with `ringmaster lost write-off`";
        report(HealthLevel::Unavailable, format!("files without a usable copy: {}", data.unreadable_files), action);
    }
    if ring.servers.is_empty() {
        report(HealthLevel::Degraded, "there is no file server".to_owned(), "add a file server");
    }
    if let Some(reason) = &inputs.writes_refused {
        report(HealthLevel::Degraded, "writes are refused".to_owned(), reason);
    }
    if inputs.is_safe_mode {
        report(HealthLevel::Degraded, "safe mode is on".to_owned(), SAFE_MODE_IS_ON);
    }
    let absent =
        ring.servers.iter().filter(|server| server.state == ServerState::Down).count() + inputs.silent_servers.len();
    if absent > 0 {
        let action = "start the file servers that `ringmaster ring status` shows as down or suspect, or remove them";
        report(HealthLevel::Degraded, format!("file servers that do not respond: {absent}"), action);
    }
    let wait = "wait for the repairs; `ringmaster replication status` shows their progress and what blocks them";
    if data.endangered_files > 0 {
        let unblock = "repairs have no space for the missing copies: start or add a file server, free some space, or lower \
                       `copies`; see `ringmaster replication status`";
        let action = if data.usable_free_bytes == Some(0) { unblock } else { wait };
        report(HealthLevel::Degraded, format!("under-replicated files: {}", data.endangered_files), action);
    } else if inputs.pending_repairs > 0 && data.unreadable_files == 0 {
        report(HealthLevel::Degraded, format!("pending repairs: {}", inputs.pending_repairs), wait);
    }
    if data.measuring {
        report(HealthLevel::Degraded, MEASURING.to_owned(), "check again when the node has counted all copies");
    }
    for (id, fault) in &directory.failed {
        if let Some(fault) = fault {
            report(HealthLevel::Degraded, format!("directory node {id} has a fault"), &format!("node {id}: {fault}"));
            continue;
        }
        let action = format!("start or replace directory node {id}: see `ringmaster cluster status`");
        report(HealthLevel::Degraded, format!("directory node {id} is not participating"), &action);
    }

    let mut health = ClusterHealth::default();
    health.stale = !directory.is_current;
    health.level = problems.first().map_or(HealthLevel::Healthy, |(level, ..)| *level);
    health.data = Some(data);
    let copies = if ring.copies == 1 { "1 copy".to_owned() } else { format!("{} copies", ring.copies) };
    health.summary = match problems.first() {
        Some((_, summary, _)) => summary.clone(),
        None if data.written_off_files > 0 => {
            format!("every file has {copies}, except {} written off as lost", data.written_off_files)
        }
        None => format!("every file has {copies}"),
    };
    if !health.stale {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        health.tolerated_node_failures = number(directory.working.saturating_sub(quorum));
        health.tolerated_machine_failures = number(fewest_machines(inputs).saturating_sub(1));
    }
    health.actions = problems.into_iter().map(|(.., action)| action).chain(improvements(inputs)).collect();
    health
}

fn data_health(inputs: &HealthInputs) -> DataHealth {
    let redundancy = &inputs.redundancy;
    let mut data = DataHealth::default();
    data.measuring = !redundancy.is_current;
    (data.unreadable_files, data.unreadable_bytes) = (redundancy.unreadable().files, redundancy.unreadable().bytes);
    (data.endangered_files, data.endangered_bytes) = (redundancy.endangered().files, redundancy.endangered().bytes);
    (data.written_off_files, data.written_off_bytes) = (redundancy.written_off.files, redundancy.written_off.bytes);
    data.last_copy_files = redundancy.last_copy().files;
    data.repair_seconds_left = inputs.repair_seconds_left;
    data.usable_free_bytes = inputs.usable_free_bytes;
    data
}

/// A lower bound for the number of working machines that hold any one file.
fn fewest_machines(inputs: &HealthInputs) -> usize {
    // One silent disk may hold the only copy that a file has on its machine.
    let silent = inputs.ring.servers.iter().filter(|server| inputs.silent_servers.contains(&server.server_id));
    inputs.redundancy.weakest.machines.saturating_sub(Margin::of_copies(silent).machines)
}

/// Recommendations that would make the cluster safer although nothing has failed.
fn improvements(inputs: &HealthInputs) -> Vec<String> {
    let HealthInputs { directory, ring, .. } = inputs;
    let machines = ring.machines(Server::is_serving);
    let mut actions = Vec::new();
    if ring.copies == 1 && machines > 1 {
        actions.push("each file is on one machine only: run `ringmaster policy set copies=2`".to_owned());
    } else if ring.copies == 1 {
        actions.push("each file is on one machine only: add a machine, and keep a backup".to_owned());
    } else if ring.required_machines < 2 && machines > 2 {
        let action =
            "during failures a write may be acknowledged with one copy: run `ringmaster policy set min_copies=2`";
        actions.push(action.to_owned());
    }
    if inputs.redundancy.written_off.files > 0 {
        let action =
            "some files were written off: restore them with `ringmaster lost refill`, or delete them permanently";
        actions.push(action.to_owned());
    }
    actions.extend(copies_share_a_machine(ring));
    if directory.voters < 3 {
        actions.push("the directory needs three nodes to survive the failure of one: add nodes".to_owned());
    }
    actions
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::{ClusterTime, ServerUuid};

    /// Three directory nodes, and one file server on each of `machines`.
    fn cluster(copies: u32, machines: &[&str]) -> HealthInputs {
        let server = |(id, machine): (u64, &&str)| Server {
            named_machine: (*machine).to_owned(),
            ..Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))
        };
        let servers: Vec<Server> = (1..).zip(machines).map(server).collect();
        let weakest = RedundancyModel::new(servers.clone(), copies as usize, 1).target();
        let redundancy = RedundancyReport { is_current: true, weakest, ..RedundancyReport::default() };
        let directory = QuorumHealth {
            has_leader: true,
            is_current: true,
            voters: 3,
            reachable: 3,
            working: 3,
            ..QuorumHealth::default()
        };
        let ring = RingSnapshot { copies, required_machines: 2, order: Vec::new(), servers };
        HealthInputs { directory, ring, redundancy, ..HealthInputs::default() }
    }

    fn tolerated(inputs: &HealthInputs) -> (HealthLevel, u32, u32) {
        let health = assess(inputs);
        (health.level, health.tolerated_node_failures, health.tolerated_machine_failures)
    }

    #[test]
    fn tolerance_counts_machines_and_not_disks() {
        assert_eq!(tolerated(&cluster(2, &["a", "b", "c"])), (HealthLevel::Healthy, 1, 1));
        assert_eq!(tolerated(&cluster(3, &["a", "a", "b"])), (HealthLevel::Healthy, 1, 1));
        assert_eq!(tolerated(&cluster(2, &["a", "a"])), (HealthLevel::Healthy, 1, 0));
        assert_eq!(tolerated(&cluster(2, &["a"])), (HealthLevel::Healthy, 1, 0));
    }

    #[test]
    fn silent_disks_count_against_their_machine_once() {
        let tolerated_without = |machines: &[&str], silent: &[usize]| {
            let mut inputs = cluster(3, machines);
            inputs.silent_servers = silent.iter().map(|at| inputs.ring.servers[*at].server_id).collect();
            tolerated(&inputs).2
        };
        assert_eq!(tolerated_without(&["a", "a", "b", "b"], &[2]), 0, "a file may have its other copies on a");
        assert_eq!(tolerated_without(&["a", "a", "a", "b", "c"], &[0, 1, 2]), 1);
        assert_eq!(tolerated_without(&["a", "a", "b", "b", "c"], &[0, 2]), 0);
    }

    #[test]
    fn sole_copies_on_several_machines_come_with_the_command() {
        let health = assess(&cluster(1, &["a", "b"]));
        assert_eq!(health.tolerated_machine_failures, 0);
        assert!(health.actions[0].contains("policy set copies=2"), "{health:?}");
    }

    #[test]
    fn failures_and_missing_copies_use_up_the_tolerance() {
        let mut inputs = cluster(3, &["a", "b", "c"]);
        inputs.silent_servers.insert(ServerId(1));
        assert_eq!(tolerated(&inputs), (HealthLevel::Degraded, 1, 1));
        (inputs.redundancy.weakest.machines, inputs.directory.working, inputs.directory.failed) =
            (2, 2, vec![(3, None)]);
        assert_eq!(tolerated(&inputs), (HealthLevel::Degraded, 0, 0));
    }

    #[test]
    fn the_level_follows_the_measurement_although_nothing_is_queued() {
        let mut inputs = cluster(2, &["a", "b"]);
        inputs.redundancy.written_off.files = 3;
        assert_eq!(assess(&inputs).level, HealthLevel::Healthy);
        assert_eq!(assess(&inputs).summary, "every file has 2 copies, except 3 written off as lost");
        inputs.redundancy.by_copies[1].files = 1;
        assert_eq!(assess(&inputs).level, HealthLevel::Degraded);
        inputs.redundancy.by_copies[0].files = 1;
        assert_eq!(assess(&inputs).level, HealthLevel::Unavailable);
    }

    #[test]
    fn a_node_that_has_not_measured_promises_nothing() {
        let inputs = HealthInputs { redundancy: RedundancyReport::default(), ..cluster(2, &["a", "b", "c"]) };
        assert_eq!(tolerated(&inputs), (HealthLevel::Degraded, 1, 0));
    }

    #[test]
    fn faulty_nodes_with_a_leader_are_not_reported_as_a_lost_quorum() {
        let mut inputs = cluster(2, &["a", "b"]);
        inputs.directory.working = 1;
        inputs.directory.failed = [1, 2].map(|id| (id, Some("checksum error".to_owned()))).into();
        assert_eq!(tolerated(&inputs), (HealthLevel::Degraded, 0, 1));
        assert_eq!(assess(&inputs).actions[0], "node 1: checksum error");
    }

    #[test]
    fn a_node_without_a_leader_promises_nothing() {
        let mut inputs = cluster(2, &["a", "b"]);
        (inputs.directory.has_leader, inputs.directory.is_current) = (false, false);
        assert_eq!(tolerated(&inputs), (HealthLevel::Unavailable, 0, 0));
        assert!(assess(&inputs).stale);
    }
}
