//! Compares the health of a restored cluster with its disks. That cluster has no faults, so every report must be exact.

use std::time::Duration;

use anyhow::ensure;

use super::spread::PhysicalSpread;
use super::{committed, disks};
use crate::cluster::SimCluster;
use crate::world::{self, CounterGroup};
use ringmaster_consensus::simulation as consensus;
use ringmaster_directory::simulation as directory;
use ringmaster_domain::{ReadStore, query};
use ringmaster_protocol::cluster_health::{ClusterHealth, HealthLevel};

/// Long enough to repair a few hundred small extents.
const LIMIT: Duration = Duration::from_secs(120);
const POLL: Duration = Duration::from_millis(200);

/// Waits until a cluster with enough machines reports that it is healthy, and checks every report on the way.
pub(crate) async fn restored_cluster_heals(cluster: &SimCluster) {
    let began = world::now();
    loop {
        let report = checked_report(cluster).await;
        if report.as_ref().is_some_and(|report| report.level == HealthLevel::Healthy) {
            return world::count(CounterGroup::Check, "restored cluster is healthy");
        }
        if world::now() > began + LIMIT {
            return world::fail("not settled: restored cluster", format_args!("it reports {report:?}"));
        }
        tokio::time::sleep(POLL).await;
    }
}

async fn checked_report(cluster: &SimCluster) -> Option<ClusterHealth> {
    let leader = cluster.leader()?;
    let index = leader.applied_index()?;
    let report = leader.machine.process()?.run(leader.inspect(directory::health)?).await??;
    let state = leader.inspect(|directory| consensus::state(directory.handle()))?;
    if state.applied_index() != Some(index) {
        return None;
    }
    if let Err(error) = state.read(|rows| compare(cluster, rows, &report)) {
        world::fail("false health report after a restore", format_args!("{report:?}, but {error:#}"));
    }
    Some(report)
}

fn compare(cluster: &SimCluster, rows: &dyn ReadStore, report: &ClusterHealth) -> anyhow::Result<()> {
    let promised = if report.level == HealthLevel::Healthy { query::policy(rows)?.copies as usize } else { 1 };
    let mut found = Vec::new();
    for server in cluster.servers() {
        let intact = disks::current(&server.machine, None).copies.into_iter().filter(|copy| copy.is_intact);
        found.extend(intact.map(|copy| (copy.blob_id, server.machine.address)));
    }
    for blob in committed::live_extents(rows).into_keys() {
        let spread =
            PhysicalSpread::of(&cluster.scenario, found.iter().filter(|(id, _)| *id == blob).map(|(_, disk)| *disk));
        let is_true = spread.disks >= promised && spread.machines > report.tolerated_machine_failures as usize;
        ensure!(is_true, "blob {blob} has {spread:?}");
    }
    Ok(())
}
