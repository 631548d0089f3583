//! A machine, with its disk and clock, and the one process that runs on it.

mod drives;

use std::net::IpAddr;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use fastrand::Rng;
use parking_lot::Mutex;
use tokio::task::{AbortHandle, JoinHandle};
use tokio_util::sync::CancellationToken;

pub(crate) use self::drives::chassis_address;
use self::drives::{DriveBay, DriveRuntime};
use crate::disk::{MountTable, SimDisk};
use crate::network::{SimEndpoint, SimNetwork};
use crate::world;
use ringmaster_platform::clock::Clock;
use ringmaster_platform::host::{self, SimulatedHost};
use ringmaster_platform::{fs, network, task};

/// The true wall-clock time at which every run begins: 2027-01-15.
pub(crate) const START_MS: u64 = 1_800_000_000_000;

/// How long blocking work takes on a machine.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct BlockingLatency {
    /// The fraction of the work that is delayed at all.
    pub fraction: f64,
    pub max_ms: u64,
}

pub(crate) struct SimMachine {
    pub name: String,
    pub address: IpAddr,
    pub disk: SimDisk,
    network: SimNetwork,
    clock: Arc<MachineClock>,
    latency: Mutex<BlockingLatency>,
    boots: AtomicU64,
    process: Mutex<Option<Arc<SimProcess>>>,
    /// Its further disks; see [`drives`].
    drives: Mutex<Vec<Arc<SimMachine>>>,
    /// Set if this is a drive of another machine.
    bay: Option<DriveBay>,
}

impl SimMachine {
    pub(crate) fn new(name: String, address: IpAddr, network: &SimNetwork, random: Rng) -> Arc<Self> {
        Arc::new(Self::unshared(name, address, network, random))
    }

    fn unshared(name: String, address: IpAddr, network: &SimNetwork, mut random: Rng) -> Self {
        Self {
            disk: SimDisk::new(&name, random.fork()),
            name,
            address,
            network: network.clone(),
            clock: Arc::new(MachineClock { offset_ms: AtomicI64::new(0), random: Mutex::new(random) }),
            latency: Mutex::default(),
            boots: AtomicU64::new(0),
            process: Mutex::default(),
            drives: Mutex::default(),
            bay: None,
        }
    }

    /// Starts a process that has no tasks yet. The previous one is killed.
    pub(crate) fn launch(self: &Arc<Self>) -> Arc<SimProcess> {
        self.kill();
        let mount = |disk: &SimDisk| {
            let machine = Arc::downgrade(self);
            disk.mount(Box::new(move || machine.upgrade().iter().for_each(|machine| machine.cut_power())))
        };
        let others = self.drives().iter().map(|drive| (drive.mounted("/"), mount(&drive.disk))).collect();
        let process = Arc::new(SimProcess {
            machine: Arc::downgrade(self),
            id: self.clock.random.lock().u64(..),
            boot: self.boots.load(Relaxed),
            clock: Arc::clone(&self.clock),
            mount: MountTable { root: mount(&self.disk), others },
            endpoint: self.network.attach(&self.name, self.address),
            state: Mutex::default(),
            ended: CancellationToken::new(),
        });
        *self.process.lock() = Some(Arc::clone(&process));
        process
    }

    /// The process that is running or paused.
    pub(crate) fn process(&self) -> Option<Arc<SimProcess>> {
        if let Some(bay) = &self.bay {
            return bay.chassis.upgrade().filter(|_| !bay.is_ejected.load(Relaxed))?.process();
        }
        self.process.lock().clone().filter(|process| !process.has_ended())
    }

    /// As `kill -9`: unsynced writes survive, and peers see their connections reset.
    pub(crate) fn kill(&self) {
        if let Some(process) = self.process() {
            process.end(true);
        }
    }

    /// Cuts the power now. [`SimDisk::cut_power_after`] does so in the middle of the process's work.
    pub(crate) fn cut_power(&self) {
        if let Some(chassis) = self.chassis() {
            return chassis.cut_power();
        }
        note!(self.name, "loses power");
        self.boots.fetch_add(1, Relaxed);
        if let Some(process) = self.process() {
            process.end(false);
        }
        self.disk.cut_power();
        self.drives().iter().for_each(|drive| drive.disk.cut_power());
    }

    /// Sets the wall clock this far ahead of the true time.
    pub(crate) fn set_clock_offset(&self, offset_ms: i64) {
        self.clock.offset_ms.store(offset_ms, Relaxed);
    }

    pub(crate) fn set_latency(&self, latency: BlockingLatency) {
        *self.latency.lock() = latency;
    }
}

struct MachineClock {
    offset_ms: AtomicI64,
    random: Mutex<Rng>,
}

impl Clock for MachineClock {
    fn monotonic(&self) -> Duration {
        world::now()
    }

    fn wall_ms(&self) -> u64 {
        (START_MS + world::now().as_millis() as u64).saturating_add_signed(self.offset_ms.load(Relaxed))
    }

    fn fill_random(&self, bytes: &mut [u8]) {
        self.random.lock().fill(bytes);
    }
}

/// One run of a program, from its start until it is killed, exits or loses power.
pub(crate) struct SimProcess {
    machine: Weak<SimMachine>,
    id: u64,
    boot: u64,
    clock: Arc<MachineClock>,
    mount: MountTable,
    endpoint: SimEndpoint,
    state: Mutex<ProcessTasks>,
    ended: CancellationToken,
}

#[derive(Default)]
struct ProcessTasks {
    running: Vec<AbortHandle>,
    /// While the process is paused: the tasks that would have run.
    paused: Option<Vec<Waker>>,
    has_ended: bool,
}

impl ProcessTasks {
    fn adopt(&mut self, task: AbortHandle) {
        if self.has_ended {
            return task.abort();
        }
        if self.running.len() == self.running.capacity() {
            self.running.retain(|task| !task.is_finished());
            self.running.reserve(self.running.len() + 16);
        }
        self.running.push(task);
    }

    /// Returns the tasks to abort.
    fn end(&mut self) -> Vec<AbortHandle> {
        std::mem::replace(self, Self { has_ended: true, ..Self::default() }).running
    }
}

thread_local! {
    static LAST_POLLED: std::cell::RefCell<Weak<SimMachine>> = const { std::cell::RefCell::new(Weak::new()) };
}

/// The machine whose process is executing, if any.
pub(crate) fn executing() -> Option<Arc<SimMachine>> {
    host::current().and_then(|_| LAST_POLLED.with_borrow(Weak::upgrade))
}

impl SimProcess {
    pub(crate) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        task::spawn_in(Arc::clone(self) as Arc<dyn SimulatedHost>, Box::pin(task))
    }

    /// Runs a task in this process and waits for it. `None` if the process ends first.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        self.spawn(task).await.ok().filter(|_| !self.has_ended())
    }

    /// Runs synchronous code in this process, for example to use its disk.
    pub(crate) fn within<T>(self: &Arc<Self>, work: impl FnOnce() -> T) -> T {
        let before = LAST_POLLED.replace(self.machine.clone());
        let result = host::within(&(Arc::clone(self) as Arc<dyn SimulatedHost>), work);
        LAST_POLLED.set(before);
        result
    }

    /// As `SIGSTOP`: no task runs, while time passes and requests queue up.
    pub(crate) fn pause(&self) {
        self.state.lock().paused.get_or_insert_default();
    }

    pub(crate) fn resume(&self) {
        let mut waiting = self.state.lock().paused.take().unwrap_or_default();
        self.clock.random.lock().shuffle(&mut waiting);
        waiting.into_iter().for_each(Waker::wake);
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.state.lock().paused.is_some()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state.lock().has_ended
    }

    pub(crate) async fn ended(&self) {
        self.ended.cancelled().await;
    }

    /// The task that is executing runs on until it yields, but it can no longer reach the disk or the network.
    fn end(&self, resets_connections: bool) {
        let tasks = self.state.lock().end();
        self.mount.close();
        self.endpoint.close(resets_connections);
        tasks.iter().for_each(AbortHandle::abort);
        self.ended.cancel();
    }

    fn delays(&self, latency: BlockingLatency) -> [Duration; 2] {
        let mut random = self.clock.random.lock();
        [(); 2].map(|()| match random.f64() < latency.fraction {
            true => world::millis(&mut random, 0..=latency.max_ms),
            false => Duration::ZERO,
        })
    }
}

impl SimulatedHost for SimProcess {
    fn adopt(&self, task: AbortHandle) {
        self.state.lock().adopt(task);
    }

    fn poll_runnable(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut state = self.state.lock();
        if state.has_ended {
            return Poll::Pending;
        }
        if let Some(waiting) = &mut state.paused {
            waiting.push(context.waker().clone());
            return Poll::Pending;
        }
        world::trace(self.id);
        LAST_POLLED.set(self.machine.clone());
        Poll::Ready(())
    }

    fn blocking_delays(&self) -> [Duration; 2] {
        self.delays(self.machine.upgrade().map(|machine| *machine.latency.lock()).unwrap_or_default())
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::clone(&self.clock) as Arc<dyn Clock>
    }

    fn disk(&self) -> &dyn fs::HostDisk {
        &self.mount
    }

    fn network(&self) -> &dyn network::HostNetwork {
        &self.endpoint
    }

    fn boot_id(&self) -> String {
        format!("boot-{}", self.boot)
    }

    fn isolate(self: Arc<Self>, disk: &str) -> Arc<dyn SimulatedHost> {
        Arc::new(DriveRuntime::new(self, Path::new(disk)))
    }

    fn exit(&self) {
        self.end(true);
    }
}
