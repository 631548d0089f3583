//! Checks that the cluster reports no health that it does not have.
//!
//! A report must agree with the records at once. It must reflect a missing copy after the server's next inventory, which is
//! enforced only after the faults have stopped. A corrupt copy is noticed only when it is read.

use std::collections::BTreeSet;
use std::time::Duration;

use super::disks;
use super::ledger::Condition;
use super::truth::{Truth, read_truth};
use crate::cluster::Node;
use crate::machine::Machine;
use crate::world::{self, Group};
use ringmaster_consensus::simulation as consensus;
use ringmaster_directory::simulation as directory;
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

/// A node that is paused or stalled does not respond.
const TIMEOUT: Duration = Duration::from_secs(1);
/// For a file server to resume its inventories after the faults: two of its longest backoffs, and one request timeout.
const RECONNECTION: Duration = Duration::from_secs(40);

/// A node's report, if it is based on the committed state and that has not changed meanwhile.
pub(super) async fn current_report(node: &Node) -> Option<ClusterHealth> {
    let applied = || node.inspect(|directory| consensus::state(directory.handle()).applied_index())?;
    let index = applied()?;
    let (process, report) = (node.machine.process()?, node.inspect(directory::health)?);
    let report = tokio::time::timeout(TIMEOUT, process.run(report)).await.ok()???;
    let is_current = read_truth(|truth| truth.committed.index()) == Some(index) && applied() == Some(index);
    (is_current && !report.stale).then_some(report)
}

pub(super) async fn check_report(node: &Node) {
    let Some(report) = current_report(node).await else { return };
    let problem =
        read_truth(|truth| if truth.may_diverge(&node.machine) { None } else { contradiction(truth, &report) });
    if let Some(problem) = problem {
        world::fail("false health report", format_args!("{} reports {report:?}, but {problem}", node.machine.name));
    }
}

fn contradiction(truth: &Truth, report: &ClusterHealth) -> Option<String> {
    let is_healthy = report.level == HealthLevel::Healthy;
    if !is_healthy && report.tolerated_machine_failures == 0 {
        return None;
    }
    world::count(Group::Check, if is_healthy { "healthy report" } else { "degraded report" });
    let promised = if is_healthy { truth.committed.copies() } else { 0 };
    let promised = promised.max(report.tolerated_machine_failures as usize + 1);
    let notice = RECONNECTION + 2 * truth.cluster.scenario.timers.inventory;
    let has_had_time = truth.calm_since.is_some_and(|since| world::now() > since + notice);
    let servers = truth.committed.servers();
    for (blob, extent) in truth.committed.live_extents() {
        let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica));
        let (missing, present): (Vec<_>, Vec<_>) =
            counted.map(|replica| truth.locate_replica(&extent, replica)).partition(|copy| {
                has_had_time
                    && truth.ledger.condition(*copy) == Some(Condition::Missing)
                    && truth
                        .machine(copy.host)
                        .is_none_or(|machine| disks::current(&machine, Some(blob)).copies.is_empty())
            });
        let machines = present.iter().map(|copy| copy.host).collect::<BTreeSet<_>>().len();
        if machines < promised {
            let unnoticed =
                missing.first().map(|copy| format!(": the inventories have not noticed that {copy} is gone"));
            return Some(format!("blob {blob} has copies on {machines} machines{}", unnoticed.unwrap_or_default()));
        }
    }
    None
}

/// Checks that no file depends on a server that is reported as drained.
pub(super) fn check_drained(truth: &Truth, server: &Machine) {
    if truth.cluster.excuses.divergence().is_some() || !truth.cluster.excuses.rewinds().is_empty() {
        return;
    }
    world::count(Group::Check, "drained report");
    for (blob, extent) in truth.committed.live_extents() {
        let is_recorded_here = truth.recorded(&extent).any(|copy| copy.host == server.address);
        let is_good_elsewhere = truth.good_copies(&extent).iter().any(|copy| copy.host != server.address);
        let is_good_here = truth.ledger.promised(blob, server.address).is_some();
        if is_recorded_here || (is_good_here && !is_good_elsewhere && !truth.may_be_lost(blob)) {
            world::fail("false drained report", format_args!("blob {blob} still needs {}", server.name));
        }
    }
}
