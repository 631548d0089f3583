//! A machine or zone is off until its copies have been replaced. Then another one fails, and the first returns.

use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use tokio::time::sleep;

use super::mix::Special;
use super::supervisor::RestartInhibitor;
use super::{FaultInjector, Incident};
use crate::checks;
use crate::cluster::{SimFileServer, SimMember};
use crate::world::millis;

impl FaultInjector {
    /// The second failure is permanent in half of the runs. Only the blobs that exist nowhere else may then be lost.
    pub(super) async fn fail_after_absence(&self, random: &mut Rng) -> Option<()> {
        let timers = &self.cluster.scenario.timers;
        let mut domains = self.failure_domains(random);
        if random.bool() {
            // The domain with the most disks is the most likely to hold all recorded copies of a blob.
            domains.sort_by_key(Vec::len);
        }
        let (failing, absent) = (domains.pop()?, domains.pop()?);
        let absence = self.switch_off_all(Special::LongAbsence, &absent);
        let replaced_after = timers.dead_after + timers.out_after + timers.repair_interval;
        sleep(if random.u32(..4) == 0 { replaced_after.mul_f64(random.f64()) } else { replaced_after }).await;

        let is_permanent = random.bool();
        let kind = if is_permanent { Special::LossAfterAbsence } else { Special::OutageAfterAbsence };
        let _outage = self.switch_off_all(kind, &failing);
        if is_permanent {
            self.destroy(&failing);
        }
        // Otherwise the absent servers return while the cluster still counts the copies on the failed ones.
        if random.bool() {
            sleep(timers.dead_after + timers.heartbeat + millis(random, 0..=500)).await;
            checks::expect_report_of_unreadable_files(&self.cluster).await;
        }
        drop(absence);
        if !is_permanent || random.bool() {
            sleep(timers.linger + timers.repair_interval + millis(random, 0..=1000)).await;
        }
        if is_permanent {
            failing.iter().filter_map(|server| server.id()).for_each(|id| self.report(Incident::ServerLost(id)));
        }
        Some(())
    }

    /// The admitted file servers of each zone or of each machine, in random order.
    fn failure_domains(&self, random: &mut Rng) -> Vec<Vec<Arc<SimFileServer>>> {
        let scenario = &self.cluster.scenario;
        let by_zone = scenario.zones > 1 && random.u32(..4) > 0;
        let mut domains = BTreeMap::<_, Vec<_>>::new();
        for server in self.cluster.servers().into_iter().filter(|server| server.id().is_some()) {
            let machine = server.chassis().address;
            domains.entry((scenario.zone_of(machine), (!by_zone).then_some(machine))).or_default().push(server);
        }
        let mut domains: Vec<_> = domains.into_values().collect();
        random.shuffle(&mut domains);
        domains
    }

    fn switch_off_all(&self, kind: Special, servers: &[Arc<SimFileServer>]) -> Vec<RestartInhibitor<'_>> {
        let names: Vec<_> = servers.iter().map(|server| server.machine.name.as_str()).collect();
        self.begin(kind.name(), names.join(", "));
        servers.iter().for_each(|server| server.machine.cut_power());
        servers.iter().map(|server| self.supervisor.hold(&SimMember::from(server))).collect()
    }

    fn destroy(&self, servers: &[Arc<SimFileServer>]) {
        let disks: Vec<_> = servers.iter().map(|server| server.machine.address).collect();
        self.cluster.waivers.lose(&checks::blobs_only_on(&disks));
        self.cluster.waivers.begin_disk_faults();
        servers.iter().for_each(|server| self.destroy_disk(server));
    }
}
