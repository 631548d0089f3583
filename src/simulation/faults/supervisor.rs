//! The service manager of all machines: it restarts processes, and fails the run if one exits without a cause.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::cluster::{SimCluster, SimMember};
use crate::world;

/// The interval at which all processes are polled, and so the longest delay of a restart.
const TICK: Duration = Duration::from_millis(100);
/// The delay before a process that has failed is restarted.
const BACKOFF: Duration = Duration::from_millis(400);
/// A graceful stop has grace periods of 10 seconds, and the process may be paused meanwhile.
const STOP_LIMIT: Duration = Duration::from_secs(90);

pub(crate) struct ProcessSupervisor {
    cluster: Arc<SimCluster>,
    units: Mutex<BTreeMap<IpAddr, SupervisedUnit>>,
}

#[derive(Default)]
struct SupervisedUnit {
    /// The number of [`RestartInhibitor`]s.
    holds: u32,
    has_disk_fault: bool,
    /// Whether the disk has had a fault since the process started.
    has_met_disk_fault: bool,
    /// A failure whose message contains this text is expected, and the process is not restarted after it.
    expected: Option<&'static str>,
    has_failed_as_expected: bool,
    start_after: Duration,
}

/// While it exists, the supervisor does not start the member.
pub(crate) struct RestartInhibitor<'a> {
    supervisor: &'a ProcessSupervisor,
    member: SimMember,
}

impl Drop for RestartInhibitor<'_> {
    fn drop(&mut self) {
        self.supervisor.unit(&self.member, |unit| unit.holds -= 1);
    }
}

impl ProcessSupervisor {
    pub(super) fn new(cluster: &Arc<SimCluster>) -> Self {
        Self { cluster: Arc::clone(cluster), units: Mutex::default() }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        loop {
            self.cluster.members().iter().for_each(|member| self.revive(member));
            tokio::time::sleep(TICK).await;
        }
    }

    /// Starts the member now, unless it is running or has to stay off.
    pub(crate) fn revive(&self, member: &SimMember) {
        if member.machine().process().is_some() {
            return;
        }
        self.examine_exit(member);
        let may_start = |unit: &mut SupervisedUnit| {
            unit.holds == 0 && !unit.has_failed_as_expected && unit.start_after <= world::now()
        };
        if self.unit(member, may_start) && !self.cluster.is_retired(member.machine()) {
            self.unit(member, |unit| unit.has_met_disk_fault = unit.has_disk_fault);
            member.start();
        }
    }

    fn examine_exit(&self, member: &SimMember) {
        let Some(reason) = member.take_failure() else { return };
        let has_met_damage =
            self.cluster.waivers.had_damaged_block(&member.machine().name) && reason.contains("checksum");
        self.unit(member, |unit| {
            if unit.expected.is_some_and(|text| reason.contains(text)) {
                unit.has_failed_as_expected = true;
            } else if unit.has_met_disk_fault || has_met_damage {
                unit.start_after = world::now() + BACKOFF;
            } else {
                let check = match member {
                    SimMember::Node(_) => "node exits without a cause",
                    SimMember::Server(_) => "file server exits without a cause",
                };
                world::fail(check, format_args!("{}: {reason}", member.machine().name));
            }
        });
    }

    pub(crate) fn hold(&self, member: &SimMember) -> RestartInhibitor<'_> {
        self.unit(member, |unit| unit.holds += 1);
        RestartInhibitor { supervisor: self, member: member.clone() }
    }

    /// Whether a fault or the operator keeps the member off.
    pub(crate) fn is_held(&self, member: &SimMember) -> bool {
        self.unit(member, |unit| unit.holds > 0)
    }

    /// Stops the member gracefully.
    pub(crate) async fn stop(&self, member: &SimMember) -> RestartInhibitor<'_> {
        let hold = self.hold(member);
        if tokio::time::timeout(STOP_LIMIT, member.terminate()).await.is_err() {
            world::fail("graceful stop hangs", format_args!("{} has not stopped", member.machine().name));
        }
        self.examine_exit(member);
        hold
    }

    /// Accepts an exit whose message contains `text`; `None` clears the expectation. An earlier exit is judged by the
    /// earlier expectation.
    pub(crate) fn expect_failure(&self, member: &SimMember, text: Option<&'static str>) {
        self.examine_exit(member);
        self.unit(member, |unit| (unit.expected, unit.has_failed_as_expected) = (text, false));
    }

    pub(crate) fn has_failed_as_expected(&self, member: &SimMember) -> bool {
        self.examine_exit(member);
        self.unit(member, |unit| unit.has_failed_as_expected)
    }

    /// Accepts any exit of the processes that run until [`Self::end_disk_fault`]. False if the disk already has a
    /// fault.
    pub(super) fn begin_disk_fault(&self, member: &SimMember) -> bool {
        self.examine_exit(member);
        self.unit(member, |unit| {
            unit.has_met_disk_fault = true;
            !std::mem::replace(&mut unit.has_disk_fault, true)
        })
    }

    pub(super) fn end_disk_fault(&self, member: &SimMember) {
        self.unit(member, |unit| unit.has_disk_fault = false);
    }

    pub(crate) fn has_disk_fault(&self, member: &SimMember) -> bool {
        self.unit(member, |unit| unit.has_disk_fault)
    }

    fn unit<T>(&self, member: &SimMember, work: impl FnOnce(&mut SupervisedUnit) -> T) -> T {
        work(self.units.lock().entry(member.machine().address).or_default())
    }
}
