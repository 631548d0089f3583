//! The cluster's health, computed once for the command line, the web page and the metrics.

use std::collections::BTreeSet;

use crate::error::{ApiResult, SAFE_MODE_IS_ON};
use crate::node::Node;
use crate::placement::machines::copies_share_a_machine;
use crate::service::caller::Caller;
use ringmaster_consensus::{QueryKind, Status};
use ringmaster_domain::query::{self, Maintenance, Ring};
use ringmaster_domain::rows::{Server, ServerState, SweepKind};
use ringmaster_domain::{ServerId, placement, safe_mode};
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

impl Caller {
    /// The cluster's health as this node sees it. It needs no leader.
    ///
    /// # Errors
    /// When this node does not know the caller.
    pub async fn health(&self) -> ApiResult<ClusterHealth> {
        self.known_here().await?;
        self.node().health().await
    }
}

impl Node {
    pub(crate) async fn health(&self) -> ApiResult<ClusterHealth> {
        let read = self.handle().read_local_as(QueryKind::Listing, |store| {
            Ok((query::ring(store)?, query::upkeep(store)?, safe_mode::is_on(store)?))
        });
        let (ring, maintenance, is_safe_mode) = read.await?;
        let silent = self.suspects(&ring.servers);
        let is_silent = |server: &&Server| server.is_serving() && silent.contains(&server.server_id);
        let facts = Facts {
            directory: Directory::of(&self.handle().status()),
            silent_servers: ring.servers.iter().filter(is_silent).map(|server| server.server_id).collect(),
            is_safe_mode,
            writes_refused: self.writes_refused(&ring),
            ring,
            maintenance,
        };
        Ok(assess(&facts))
    }
}

#[derive(Default)]
struct Directory {
    has_leader: bool,
    is_current: bool,
    voters: usize,
    /// Voters that respond and take part.
    working: usize,
    /// The ids of all members that do not.
    failed: Vec<u64>,
    slow_disks: Option<String>,
}

impl Directory {
    fn of(status: &Status) -> Self {
        let (working, failed): (Vec<_>, Vec<_>) =
            status.members.iter().partition(|member| member.reachable && member.trouble.is_none());
        Self {
            has_leader: status.leader.is_some(),
            is_current: status.ready,
            voters: status.members.iter().filter(|member| member.voter).count(),
            working: working.iter().filter(|member| member.voter).count(),
            failed: failed.iter().map(|member| member.id.0).collect(),
            slow_disks: status.slow_disks.clone(),
        }
    }
}

#[derive(Default)]
struct Facts {
    directory: Directory,
    ring: Ring,
    maintenance: Maintenance,
    /// File servers that have stopped responding and are not declared down yet.
    silent_servers: BTreeSet<ServerId>,
    is_safe_mode: bool,
    writes_refused: Option<String>,
}

fn assess(facts: &Facts) -> ClusterHealth {
    let Facts { directory, ring, maintenance, .. } = facts;
    let quorum = directory.voters / 2 + 1;
    let mut problems: Vec<(HealthLevel, String, String)> = Vec::new();
    let mut report = |level, summary: String, action: &str| problems.push((level, summary, action.to_owned()));
    if !directory.has_leader || directory.working < quorum {
        let action =
            "start the directory nodes that are down; if most of them are lost, see `ringmaster cluster recover`";
        let action = directory.slow_disks.as_deref().unwrap_or(action);
        report(HealthLevel::Unavailable, "the directory has no leader".to_owned(), action);
    }
    if maintenance.by_copies[0] > 0 {
        let action = "bring back the file servers that are down, or restore the files that `ringmaster replication status` lists";
        report(HealthLevel::Unavailable, format!("files without a usable copy: {}", maintenance.by_copies[0]), action);
    }
    if ring.servers.is_empty() {
        report(HealthLevel::Degraded, "there is no file server".to_owned(), "add a file server");
    }
    if let Some(reason) = &facts.writes_refused {
        report(HealthLevel::Degraded, "writes are refused".to_owned(), reason);
    }
    if facts.is_safe_mode {
        report(HealthLevel::Degraded, "safe mode is on".to_owned(), SAFE_MODE_IS_ON);
    }
    let absent =
        ring.servers.iter().filter(|server| server.state == ServerState::Down).count() + facts.silent_servers.len();
    if absent > 0 {
        let action = "start the file servers that `ringmaster ring status` shows as down or suspect, or remove them";
        report(HealthLevel::Degraded, format!("file servers that do not respond: {absent}"), action);
    }
    if maintenance.pending() > 0 {
        let action = "wait for the repairs; `ringmaster replication status` shows their progress and what blocks them";
        report(HealthLevel::Degraded, format!("under-replicated files: {}", maintenance.pending()), action);
    }
    if is_raise_blocked(facts) {
        let action = "add a file server, free some space, or lower `copies`: see `ringmaster replication status`";
        report(HealthLevel::Degraded, format!("some files have fewer than {} copies", ring.copies), action);
    }
    for id in &directory.failed {
        let action = format!("start or replace directory node {id}: see `ringmaster cluster status`");
        report(HealthLevel::Degraded, format!("directory node {id} is not participating"), &action);
    }

    let mut health = ClusterHealth::default();
    health.stale = !directory.is_current;
    health.level = problems.first().map_or(HealthLevel::Healthy, |(level, ..)| *level);
    health.summary = match problems.first() {
        Some((_, summary, _)) => summary.clone(),
        None if ring.copies == 1 => "every file has 1 copy".to_owned(),
        None => format!("every file has {} copies", ring.copies),
    };
    if !health.stale {
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        health.tolerated_node_failures = number(directory.working.saturating_sub(quorum));
        health.tolerated_machine_failures = number(fewest_machines(facts).saturating_sub(1));
    }
    health.actions = problems.into_iter().map(|(.., action)| action).chain(improvements(facts)).collect();
    health
}

/// Whether `copies` was raised and no file server could take some of the new copies. These files are not pending: their sweep
/// rests until the servers change.
fn is_raise_blocked(facts: &Facts) -> bool {
    let Facts { ring, maintenance, .. } = facts;
    let is_resting = maintenance.sweeps.iter().any(|(kind, sweep)| *kind == SweepKind::Copies && sweep.resting);
    let sum = |count: fn(&Server) -> u64| ring.servers.iter().map(count).fold(0, u64::saturating_add);
    // Any stale copy may be the first one of its extent.
    let most_extents = sum(|server| server.primaries.saturating_add(server.stale));
    is_resting && sum(Server::named) < most_extents.saturating_mul(ring.copies.into())
}

/// A lower bound for the number of working machines that hold any one file.
fn fewest_machines(facts: &Facts) -> usize {
    let Facts { ring, maintenance, .. } = facts;
    let copies = usize::try_from(ring.copies).unwrap_or(usize::MAX);
    let has_shared = ring.machines(|_| true) < ring.servers.len();
    let is_sweeping = maintenance.sweeps.iter().any(|(kind, sweep)| *kind == SweepKind::Copies && !sweep.resting);
    // The counters do not say how many copies these files have, or on which machines.
    if maintenance.pending() > maintenance.to_replace || (has_shared && is_sweeping) || is_raise_blocked(facts) {
        return 1;
    }
    if ring.servers.iter().any(|server| server.recount.is_some()) {
        return 1;
    }
    let is_down = |server: &Server| server.state == ServerState::Down && server.named() > 0;
    let is_working = if has_shared { Server::is_eligible } else { Server::is_serving };
    let machines = placement::machines(ring.servers.iter().filter(|server| is_working(server) || is_down(server)));
    // One failed disk may hold the only copy that a file has on its machine.
    let has_failed = |server: &&Server| is_down(server) || facts.silent_servers.contains(&server.server_id);
    copies.min(machines.len()).saturating_sub(placement::machines(ring.servers.iter().filter(has_failed)).len())
}

/// What would make a cluster safer although nothing has failed.
fn improvements(facts: &Facts) -> Vec<String> {
    let Facts { directory, ring, .. } = facts;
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
    actions.extend(copies_share_a_machine(ring));
    if directory.voters < 3 {
        actions.push("the directory needs three nodes to survive the failure of one: add nodes".to_owned());
    }
    actions
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringmaster_domain::rows::Sweep;
    use ringmaster_domain::{ClusterTime, ServerUuid};

    /// Three directory nodes, and one file server on each of `machines`.
    fn cluster(copies: u32, machines: &[&str]) -> Facts {
        let server = |(id, machine): (u64, &&str)| Server {
            named_machine: (*machine).to_owned(),
            primaries: 1,
            ..Server::new(ServerId(id), ServerUuid(id.into()), ClusterTime(0))
        };
        let servers = (1..).zip(machines).map(server).collect();
        let directory = Directory { has_leader: true, is_current: true, voters: 3, working: 3, ..Directory::default() };
        Facts { directory, ring: Ring { copies, required_machines: 2, order: Vec::new(), servers }, ..Facts::default() }
    }

    fn tolerated(facts: &Facts) -> (HealthLevel, u32, u32) {
        let health = assess(facts);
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
    fn disks_that_are_down_count_against_their_machine_once() {
        let tolerated_without = |machines: &[&str], down: &[usize]| {
            let mut facts = cluster(3, machines);
            down.iter().for_each(|at| facts.ring.servers[*at].state = ServerState::Down);
            tolerated(&facts).2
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
        let mut facts = cluster(3, &["a", "b", "c"]);
        facts.silent_servers.insert(ServerId(1));
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 1, 1));
        (facts.silent_servers, facts.ring.servers[0].state, facts.maintenance.to_replace) =
            (BTreeSet::new(), ServerState::Down, 1);
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 1, 1));
        (facts.maintenance.to_raise, facts.directory.working, facts.directory.failed) = (1, 2, vec![3]);
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 0, 0));
    }

    #[test]
    fn copies_that_no_server_can_take_are_not_reported_as_present() {
        let mut facts = cluster(2, &["a", "b"]);
        let sweep =
            Sweep { since: ClusterTime(0), through: None, short: true, resting: true, again: false, mixed: false };
        facts.maintenance.sweeps.push((SweepKind::Copies, sweep));
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 1, 0));
        facts.ring.servers.iter_mut().for_each(|server| server.backups = 1);
        assert_eq!(tolerated(&facts), (HealthLevel::Healthy, 1, 1));
    }

    #[test]
    fn a_stale_first_copy_does_not_hide_a_copy_that_no_server_can_take() {
        let mut facts = cluster(3, &["a", "b", "c"]);
        let sweep =
            Sweep { since: ClusterTime(0), through: None, short: true, resting: true, again: false, mixed: false };
        facts.maintenance.sweeps.push((SweepKind::Copies, sweep));
        let servers = &mut facts.ring.servers;
        servers.iter_mut().for_each(|server| server.primaries = 0);
        (servers[0].state, servers[0].stale, servers[1].backups) = (ServerState::Down, 1, 1);
        facts.maintenance.to_replace = 1;
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 1, 0));
    }

    #[test]
    fn counters_that_are_being_recounted_promise_nothing() {
        let mut facts = cluster(2, &["a", "b", "c"]);
        let server = &mut facts.ring.servers[0];
        (server.state, server.primaries, server.recount) = (ServerState::Down, 0, Some(Default::default()));
        assert_eq!(tolerated(&facts), (HealthLevel::Degraded, 1, 0));
    }

    #[test]
    fn a_node_without_a_leader_promises_nothing() {
        let mut facts = cluster(2, &["a", "b"]);
        (facts.directory.has_leader, facts.directory.is_current) = (false, false);
        assert_eq!(tolerated(&facts), (HealthLevel::Unavailable, 0, 0));
        assert!(assess(&facts).stale);
    }
}
