//! Checks that the cluster reports no health that it does not have.
//!
//! A report must agree with the records, and the records must reflect a missing copy after its server's next inventory. A
//! corrupt copy is noticed only when it is read.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ledger::{Condition, CopyOn};
use super::truth::{Truth, read_truth};
use crate::cluster::Node;
use crate::machine::{Machine, chassis_address};
use crate::world::{self, Group};
use ringmaster_consensus::simulation as consensus;
use ringmaster_directory::simulation as directory;
use ringmaster_domain::rows::Extent;
use ringmaster_fileserver::simulation::InventoryRound;
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

/// A node that is paused or stalled does not respond.
const TIMEOUT: Duration = Duration::from_secs(1);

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
    let servers = truth.committed.servers();
    // A leader that has lost rows can skip files when `copies` is raised. They are found after safe mode has ended.
    let has_diverged = truth.cluster.excuses.divergence().is_some();
    let is_skipped =
        |extent: &Extent| has_diverged && extent.owed.is_none() && extent.replicas.len() < truth.committed.copies();
    truth.committed.live_extents().into_iter().filter(|(_, extent)| !is_skipped(extent)).find_map(|(blob, extent)| {
        let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica));
        let disks: BTreeSet<_> = counted.map(|replica| truth.committed.host(replica.server_id)).collect();
        let machines = disks.iter().copied().map(chassis_address).collect::<BTreeSet<_>>().len();
        let is_false = disks.len() < promised || machines <= report.tolerated_machine_failures as usize;
        is_false.then(|| format!("blob {blob} has copies on {} disks of {machines} machines", disks.len()))
    })
}

/// Checks that the copies which vanished before an inventory no longer count after it.
pub(super) fn inventory(truth: &mut Truth, server: &Machine, round: InventoryRound) {
    if truth.vanished.is_empty() {
        return;
    }
    if matches!(round, InventoryRound::Began) {
        let is_recorded = |copy: &CopyOn| truth.is_recorded(*copy);
        let recorded: BTreeSet<CopyOn> = truth.vanished.keys().copied().filter(is_recorded).collect();
        for (copy, vanished) in truth.vanished.iter_mut().filter(|(copy, _)| copy.host == server.address) {
            vanished.is_due = recorded.contains(copy);
        }
        return;
    }
    let due = truth.vanished.extract_if(.., |copy, vanished| copy.host == server.address && vanished.is_due);
    let due: Vec<CopyOn> = due.map(|(copy, _)| copy).collect();
    if due.is_empty() || truth.is_index_in_doubt() {
        return;
    }
    world::count(Group::Check, "inventory notices a missing copy");
    let servers = truth.committed.servers();
    for extent in truth.committed.live_extents().values() {
        let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica));
        let is_missing =
            |copy: &CopyOn| due.contains(copy) && truth.ledger.condition(*copy) == Some(Condition::Missing);
        if let Some(copy) = counted.map(|replica| truth.locate_replica(extent, replica)).find(is_missing) {
            world::fail("inventory overlooks a missing copy", format_args!("{copy} still counts on {}", server.name));
        }
    }
}

/// Checks that no file depends on a server that is reported as drained.
pub(super) fn check_drained(truth: &Truth, server: &Machine) {
    if !truth.cluster.excuses.rewinds().is_empty() {
        return;
    }
    world::count(Group::Check, "drained report");
    for (blob, extent) in truth.committed.live_extents() {
        let is_recorded_here = truth.recorded(&extent).any(|copy| copy.host == server.address);
        // A new leader may replace a copy just before its predecessor's commit names it. The replacement is read in its
        // place, is never condemned, and is adopted after the next inventory.
        let mut on_holders = truth.recorded(&extent).filter_map(|copy| truth.ledger.promised(blob, copy.host));
        let is_good_elsewhere = on_holders.any(|copy| copy.host != server.address && truth.is_good(copy));
        let is_good_here = truth.ledger.promised(blob, server.address).is_some();
        if is_recorded_here || (is_good_here && !is_good_elsewhere && !truth.may_be_lost(blob)) {
            world::fail("false drained report", format_args!("blob {blob} still needs {}", server.name));
        }
    }
}
