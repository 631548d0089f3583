//! Machines with several data disks.
//!
//! Each such disk is a *drive*: a [`SimMachine`] with a name, a disk and an address of its own, by which faults and
//! checks identify it. It shares the process, the power supply, the clock and the network of the machine that it is
//! installed in.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::AbortHandle;

use super::{LAST_POLLED, ProcessTasks, SimMachine, SimProcess};
use ringmaster_platform::clock::Clock;
use ringmaster_platform::host::SimulatedHost;
use ringmaster_platform::{fs, network};

/// The attachment of a drive to its machine.
pub(super) struct DriveBay {
    pub chassis: Weak<SimMachine>,
    pub mount_point: PathBuf,
    pub is_ejected: AtomicBool,
    has_had_fault: AtomicBool,
    /// While the drive hangs: the tasks that would have run.
    hung: Mutex<Option<Vec<Waker>>>,
}

/// The address of the machine that holds the drive with this address. Any other address stays as it is.
pub(crate) fn chassis_address(address: IpAddr) -> IpAddr {
    in_bay(address, 0)
}

fn in_bay(address: IpAddr, bay: u8) -> IpAddr {
    let IpAddr::V4(address) = address else { return address };
    let [network, _, subnet, number] = address.octets();
    Ipv4Addr::new(network, bay, subnet, number).into()
}

impl SimMachine {
    /// Installs an empty drive, which the next process finds mounted.
    pub(crate) fn add_drive(self: &Arc<Self>) -> Arc<Self> {
        let number = u8::try_from(self.drives.lock().len() + 1).expect("a machine has few drives");
        let bay = DriveBay {
            chassis: Arc::downgrade(self),
            mount_point: format!("/disk-{number}").into(),
            is_ejected: AtomicBool::new(false),
            has_had_fault: AtomicBool::new(false),
            hung: Mutex::default(),
        };
        let (name, random) = (format!("{}/{number}", self.name), self.clock.random.lock().fork());
        let drive = Self::unshared(name, in_bay(self.address, number), &self.network, random);
        let drive = Arc::new(Self { bay: Some(bay), ..drive });
        self.drives.lock().push(Arc::clone(&drive));
        drive
    }

    /// The drives that have not been ejected.
    pub(crate) fn drives(&self) -> Vec<Arc<Self>> {
        let is_present = |drive: &&Arc<Self>| drive.bay.as_ref().is_some_and(|bay| !bay.is_ejected.load(Relaxed));
        self.drives.lock().iter().filter(is_present).cloned().collect()
    }

    /// The machine that this drive is installed in; `None` if this is not a drive.
    pub(crate) fn chassis(&self) -> Option<Arc<Self>> {
        self.bay.as_ref()?.chassis.upgrade()
    }

    /// Where the process finds a path of this disk.
    pub(crate) fn mounted(&self, path: &str) -> PathBuf {
        self.bay.as_ref().map_or_else(|| path.into(), |bay| bay.mount_point.join(path.trim_start_matches('/')))
    }

    /// The inverse of [`Self::mounted`].
    pub(crate) fn unmounted(&self, path: &Path) -> PathBuf {
        let within = self.bay.as_ref().and_then(|bay| path.strip_prefix(&bay.mount_point).ok());
        Path::new("/").join(within.unwrap_or(path))
    }

    /// Pulls a drive out of its running machine, whose every access to it fails from now on. Does nothing to a machine.
    pub(crate) fn eject(&self) {
        if let Some(bay) = &self.bay {
            bay.is_ejected.store(true, Relaxed);
            self.note_fault();
            self.disk.unmount();
        }
    }

    /// Records that the file server of a drive has a cause to stop.
    pub(crate) fn note_fault(&self) {
        self.bay.iter().for_each(|bay| bay.has_had_fault.store(true, Relaxed));
    }

    pub(crate) fn has_had_fault(&self) -> bool {
        self.bay.as_ref().is_some_and(|bay| bay.has_had_fault.load(Relaxed))
    }

    /// Blocks all work for a drive, as if each of its threads waited for it. `None` if this is no drive, or it hangs
    /// already.
    pub(crate) fn hang(&self) -> Option<()> {
        let mut hung = self.bay.as_ref()?.hung.lock();
        hung.is_none().then(|| *hung = Some(Vec::new()))
    }

    pub(crate) fn end_hang(&self) {
        let waiting = self.bay.as_ref().and_then(|bay| bay.hung.lock().take());
        waiting.into_iter().flatten().for_each(Waker::wake);
    }
}

/// The tasks of a process that serve one drive. In production they have a runtime of their own.
pub(super) struct DriveRuntime {
    process: Arc<SimProcess>,
    drive: Arc<SimMachine>,
    tasks: Mutex<ProcessTasks>,
}

impl DriveRuntime {
    pub(super) fn new(process: Arc<SimProcess>, data_dir: &Path) -> Self {
        let machine = process.machine.upgrade().expect("the cluster keeps its machines");
        let holds =
            |drive: &&Arc<SimMachine>| drive.bay.as_ref().is_some_and(|bay| data_dir.starts_with(&bay.mount_point));
        let drive = machine.drives.lock().iter().find(holds).cloned().expect("the data directory is on a drive");
        Self { process, drive, tasks: Mutex::default() }
    }
}

impl SimulatedHost for DriveRuntime {
    fn adopt(&self, task: AbortHandle) {
        self.process.adopt(task.clone());
        self.tasks.lock().adopt(task);
    }

    fn poll_runnable(&self, context: &mut Context<'_>) -> Poll<()> {
        if self.tasks.lock().has_ended {
            return Poll::Pending;
        }
        if let Some(bay) = &self.drive.bay
            && let Some(waiting) = &mut *bay.hung.lock()
        {
            waiting.push(context.waker().clone());
            return Poll::Pending;
        }
        ready!(self.process.poll_runnable(context));
        LAST_POLLED.set(Arc::downgrade(&self.drive));
        Poll::Ready(())
    }

    fn blocking_delays(&self) -> [Duration; 2] {
        self.process.delays(*self.drive.latency.lock())
    }

    fn clock(&self) -> Arc<dyn Clock> {
        self.process.clock()
    }

    fn disk(&self) -> &dyn fs::HostDisk {
        self.process.disk()
    }

    fn network(&self) -> &dyn network::HostNetwork {
        self.process.network()
    }

    fn boot_id(&self) -> String {
        self.process.boot_id()
    }

    fn isolate(self: Arc<Self>, disk: &str) -> Arc<dyn SimulatedHost> {
        Arc::clone(&self.process).isolate(disk)
    }

    fn exit(&self) {
        let tasks = self.tasks.lock().end();
        tasks.iter().for_each(AbortHandle::abort);
    }
}
