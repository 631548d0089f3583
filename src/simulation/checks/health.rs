//! Checks that the cluster reports no health that it does not have.
//!
//! A report must agree with the disks, except for faults that the cluster cannot know of yet. A missing copy must be
//! noticed by its server's next inventory. A corrupt copy is noticed only when it is read.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ledger::{CopyCondition, HostedCopy};
use super::spread::PhysicalTopology;
use super::truth::{GroundTruth, read_truth};
use crate::cluster::{SimCluster, SimNode};
use crate::machine::SimMachine;
use crate::world::{self, CounterGroup};
use ringmaster_consensus::simulation as consensus;
use ringmaster_directory::simulation as directory;
use ringmaster_domain::BlobId;
use ringmaster_domain::rows::Extent;
use ringmaster_fileserver::simulation::InventoryRound;
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

/// A node that is paused or stalled does not respond.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Unreadable files must be reported this soon after their servers are declared down.
const REPORT_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(200);

/// A node's report, if it is based on the committed state and that has not changed meanwhile.
pub(super) async fn current_report(node: &SimNode) -> Option<ClusterHealth> {
    let applied = || node.inspect(|directory| consensus::state(directory.handle()).applied_index())?;
    let index = applied()?;
    let (process, report) = (node.machine.process()?, node.inspect(directory::health)?);
    let report = tokio::time::timeout(TIMEOUT, process.run(report)).await.ok()???;
    let is_current = read_truth(|truth| truth.committed.index()) == Some(index) && applied() == Some(index);
    (is_current && !report.stale).then_some(report)
}

pub(super) async fn check_report(node: &SimNode) {
    let Some(report) = current_report(node).await else { return };
    let problem = read_truth(|truth| {
        if truth.may_diverge(&node.machine) {
            return None;
        }
        let is_measured = report.data.as_ref().is_some_and(|data| !data.measuring);
        if is_measured
            && report.level != HealthLevel::Unavailable
            && let Some(blob) = unreadable_blob(truth)
        {
            return Some(("unreadable files not reported", format!("blob {blob} cannot be read")));
        }
        Some(("false health report", contradiction(truth, &report)?))
    });
    if let Some((check, problem)) = problem {
        world::fail(check, format_args!("{problem}, but {} reports {report:?}", node.machine.name));
    }
}

fn contradiction(truth: &GroundTruth, report: &ClusterHealth) -> Option<String> {
    let is_healthy = report.level == HealthLevel::Healthy;
    if !is_healthy && report.tolerated_machine_failures == 0 {
        return None;
    }
    world::count(CounterGroup::Check, if is_healthy { "healthy report" } else { "degraded report" });
    let topology = PhysicalTopology::of(truth);
    truth.committed.live_extents().into_iter().find_map(|(blob, extent)| {
        let spread = topology.spread(topology.credible(&extent));
        let is_false = (is_healthy && !spread.reaches(topology.target))
            || spread.machines <= report.tolerated_machine_failures as usize;
        is_false.then(|| format!("blob {blob} has {spread:?}"))
    })
}

/// Waits until the leader reports the cluster as unavailable, or every blob can be read.
pub(crate) async fn expect_report_of_unreadable_files(cluster: &SimCluster) {
    // Other faults can keep the directory from working until they stop.
    let deadline = world::now() + cluster.scenario.duration + REPORT_LIMIT;
    while let Some(blob) = read_truth(unreadable_blob) {
        let report = match cluster.leader() {
            Some(leader) => current_report(&leader).await,
            None => None,
        };
        match report {
            Some(report) if report.level == HealthLevel::Unavailable => {
                return world::count(CounterGroup::Check, "unreadable files reported");
            }
            _ if world::now() > deadline => {
                return world::fail("unreadable files not reported", format_args!("blob {blob}: {report:?}"));
            }
            _ => tokio::time::sleep(POLL).await,
        }
    }
}

/// A live blob that is on no working disk, after failures that the cluster has noticed.
fn unreadable_blob(truth: &GroundTruth) -> Option<BlobId> {
    let topology = PhysicalTopology::of(truth);
    let is_served = |copy: HostedCopy| {
        truth.is_good(copy) && truth.references(copy).any(|copy| topology.is_serving(copy.server_id))
    };
    let is_unreadable = |extent: &Extent| {
        topology.credible(extent).is_empty() && !truth.ledger.of_blob(extent.blob_id).any(|(copy, _)| is_served(copy))
    };
    truth.committed.live_extents().into_values().find(is_unreadable).map(|extent| extent.blob_id)
}

/// Checks that the copies which vanished before an inventory no longer count after it.
pub(super) fn inventory(truth: &mut GroundTruth, server: &SimMachine, round: InventoryRound) {
    if truth.vanished.is_empty() {
        return;
    }
    if matches!(round, InventoryRound::Began) {
        let is_recorded = |copy: &HostedCopy| truth.is_recorded(*copy);
        let recorded: BTreeSet<HostedCopy> = truth.vanished.keys().copied().filter(is_recorded).collect();
        for (copy, vanished) in truth.vanished.iter_mut().filter(|(copy, _)| copy.host == server.address) {
            vanished.is_due = recorded.contains(copy);
        }
        return;
    }
    let due = truth.vanished.extract_if(.., |copy, vanished| copy.host == server.address && vanished.is_due);
    let due: Vec<HostedCopy> = due.map(|(copy, _)| copy).collect();
    if due.is_empty() || truth.is_index_in_doubt() {
        return;
    }
    world::count(CounterGroup::Check, "inventory notices a missing copy");
    let servers = truth.committed.servers();
    for extent in truth.committed.live_extents().values() {
        let counted = extent.replicas.iter().filter(|replica| servers[&replica.server_id].counts(replica));
        let is_missing =
            |copy: &HostedCopy| due.contains(copy) && truth.ledger.condition(*copy) == Some(CopyCondition::Missing);
        if let Some(copy) = counted.map(|replica| truth.locate_replica(extent, replica)).find(is_missing) {
            world::fail("inventory overlooks a missing copy", format_args!("{copy} still counts on {}", server.name));
        }
    }
}

/// Checks that no file depends on a server that is reported as drained.
pub(super) fn check_drained(truth: &GroundTruth, server: &SimMachine) {
    world::count(CounterGroup::Check, "drained report");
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
