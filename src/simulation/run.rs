//! The phases of one run: setup, workload with faults, healing, and the final checks.

use fastrand::Rng;
use tokio_util::sync::CancellationToken;

use crate::checks::ClusterChecks;
use crate::cluster::SimCluster;
use crate::faults::FaultInjector;
use crate::operator::{BackupDriver, SimOperator};
use crate::scenario::Scenario;
use crate::workload::Workload;
use crate::world;

/// Violations are reported to [`world::fail`].
pub(crate) async fn run(scenario: Scenario, mut random: Rng) {
    let cluster = SimCluster::form(scenario, random.fork());
    let checks = ClusterChecks::start(&cluster, random.fork());
    if let Err(error) = cluster.set_up().await {
        return world::fail("setup", format_args!("{error:#}"));
    }
    let workload = match Workload::set_up(&cluster, random.fork()).await {
        Ok(workload) => workload,
        Err(error) => return world::fail("setup", format_args!("{error:#}")),
    };
    let stop = CancellationToken::new();
    let (reports, incidents) = tokio::sync::mpsc::unbounded_channel();
    let faults = FaultInjector::new(&cluster, &stop, reports, random.fork());
    let operator = SimOperator::new(&cluster, &faults, &stop, random.fork());
    let backups = BackupDriver::new(&cluster, random.fork());

    let phases = async {
        note!("run", "the workload and the faults begin");
        let timer = async {
            tokio::time::sleep(cluster.scenario.duration).await;
            stop.cancel();
        };
        tokio::join!(
            timer,
            faults.run(random),
            operator.run(incidents),
            backups.run(stop.clone()),
            workload.run(stop.clone())
        );
        note!("run", "the final checks begin");
        workload.audit().await;
        checks.settle().await;
    };
    tokio::select! {
        biased;
        () = phases => {}
        () = faults.supervisor.run() => {}
        () = operator.attend() => {}
    }
    backups.verify().await;
}
