//! The environment of a server: the operating system, or a simulated process.
//!
//! [`task`], [`fs`] and the clock ask [`current`] for a simulated process, and otherwise use the operating system. In a
//! release build `current` is constantly `None`.

pub mod fs;
pub mod network;
pub mod task;

use std::cell::RefCell;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::task::{AbortHandle, Id};

use self::fs::HostDisk;
use self::network::HostNetwork;
use ringmaster_types::simulation::IS_POSSIBLE;

/// Time and randomness.
pub trait Clock: Send + Sync + 'static {
    /// Time since a fixed moment of this process. It never runs backwards and cannot be set.
    fn monotonic(&self) -> Duration;
    /// Milliseconds since the Unix epoch by the machine's wall clock, which may jump.
    fn wall_ms(&self) -> u64;
    /// Fills `bytes` with randomness fit for keys.
    fn fill_random(&self, bytes: &mut [u8]);
}

/// One simulated process, from its start to its end.
pub trait SimulatedHost: Send + Sync + 'static {
    /// Makes a task end with this process.
    fn adopt(&self, task: AbortHandle);

    /// Called before each poll of a task. Pending while the process is paused, and after it has ended.
    fn poll_runnable(&self, context: &mut Context<'_>) -> Poll<()>;

    /// How long the next piece of blocking work waits before it starts, and how long its result is delayed.
    fn blocking_delays(&self) -> [Duration; 2];

    fn clock(&self) -> Arc<dyn Clock>;

    fn disk(&self) -> &dyn HostDisk;

    fn network(&self) -> &dyn HostNetwork;

    /// Changes whenever the machine loses power.
    fn boot_id(&self) -> String;

    /// The part of this process that serves the data directory `disk`. See [`task::isolated`].
    fn isolate(self: Arc<Self>, disk: &str) -> Arc<dyn SimulatedHost>;

    /// Ends the tasks of this process, or of this part of it, at once.
    fn exit(&self);
}

thread_local! {
    static CURRENT: RefCell<Option<Arc<dyn SimulatedHost>>> = const { RefCell::new(None) };
    /// The task that finished last, and its simulated process. If nobody awaits a task, tokio drops its result after
    /// the last poll, and that destructor must still find the process.
    static FINISHED: RefCell<Option<(Id, Arc<dyn SimulatedHost>)>> = const { RefCell::new(None) };
}

/// The simulated process that is running on this thread.
#[inline]
pub fn current() -> Option<Arc<dyn SimulatedHost>> {
    if IS_POSSIBLE { look_up() } else { None }
}

fn look_up() -> Option<Arc<dyn SimulatedHost>> {
    CURRENT.try_with(|current| current.borrow().clone()).ok()?.or_else(|| {
        let (task, host) = FINISHED.try_with(|finished| finished.borrow().clone()).ok()??;
        (Some(task) == tokio::task::try_id()).then_some(host)
    })
}

/// Keeps the calling task in its process while its result is dropped.
fn finish_task(host: &Arc<dyn SimulatedHost>) {
    FINISHED.set(Some((tokio::task::id(), Arc::clone(host))));
}

/// Whether the calling code runs in a simulated process.
#[inline]
pub fn is_simulated() -> bool {
    current().is_some()
}

/// Runs `work` as part of a simulated process.
pub fn within<T>(host: &Arc<dyn SimulatedHost>, work: impl FnOnce() -> T) -> T {
    struct CurrentHostGuard(Option<Arc<dyn SimulatedHost>>);
    impl Drop for CurrentHostGuard {
        fn drop(&mut self) {
            CURRENT.set(self.0.take());
        }
    }
    let _restore = CurrentHostGuard(CURRENT.replace(Some(Arc::clone(host))));
    work()
}

/// An id that changes when the machine restarts; `None` if the system has none.
pub fn boot_id() -> Option<String> {
    match current() {
        Some(host) => Some(host.boot_id()),
        None => std::fs::read_to_string("/proc/sys/kernel/random/boot_id").ok(),
    }
}
