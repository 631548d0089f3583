//! The threads on which Raft runs outside the simulator.

use std::time::Duration;

use anyhow::Context;
use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

/// Apply and snapshots need only a few blocking threads at a time.
const BLOCKING_THREADS: usize = 16;
/// How long Raft's tasks may take to end.
const END_TIMEOUT: Duration = Duration::from_secs(2);

/// A thread for Raft, a watchdog thread that keeps tracking the leader while Raft's thread is blocked, and a handle to
/// the runtime of the code that uses this crate.
///
/// Raft has only one thread, because an entry passes through half a dozen tasks in sequence, and two threads would wake
/// each other at every step. No Raft task may therefore run for more than a few milliseconds without yielding.
pub(crate) struct RaftThreads {
    runtimes: Mutex<Option<[Runtime; 2]>>,
    pub raft: Handle,
    pub watchdog: Handle,
    pub service: Handle,
}

impl RaftThreads {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let start = |name| {
            Builder::new_multi_thread()
                .worker_threads(1)
                .max_blocking_threads(BLOCKING_THREADS)
                .thread_name(name)
                .enable_all()
                .build()
                .context("cannot start the Raft threads")
        };
        let runtimes = [start("raft-watchdog")?, start("raft")?];
        let [watchdog, raft] = runtimes.each_ref().map(|runtime| runtime.handle().clone());
        Ok(Self { runtimes: Mutex::new(Some(runtimes)), raft, watchdog, service: Handle::current() })
    }

    /// Waits until the tasks are gone and with them the databases are closed. RocksDB must not be closing when the
    /// process exits: it locks a mutex that C++ has destroyed by then, and aborts.
    pub(crate) fn end(&self) {
        let Some(runtimes) = self.runtimes.lock().take() else { return };
        // Use a separate thread, because tokio forbids waiting for a runtime on another runtime's worker.
        let ending = std::thread::Builder::new().name("raft-end".into());
        if let Ok(thread) = ending.spawn(move || runtimes.map(|runtime| runtime.shutdown_timeout(END_TIMEOUT)))
            && thread.join().is_err()
        {
            tracing::warn!("the Raft threads did not stop cleanly");
        }
    }
}

impl Drop for RaftThreads {
    fn drop(&mut self) {
        self.end();
    }
}
