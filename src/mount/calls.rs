//! Runs each request of the kernel as a task, and decides when a signal ends the caller's wait.
//!
//! Programs do not expect `EINTR` from a disk, and many receive signals all the time. An interrupted request therefore
//! keeps its caller waiting through a failover, unless the signal asks the process to end. The work itself is never
//! cancelled: it would leave a commit half done.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use fuser::{Errno, Request, RequestId};
use parking_lot::Mutex;
use ringmaster_platform::task;
use rustix::process::Signal;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use crate::Result;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After this long without a successful upload, a request counts as stalled. It is longer than a failover.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct FuseCall {
    pub pid: u32,
    /// For the write-back of a mapped page, the process that probably waits for it. The kernel never interrupts such a
    /// request.
    pub mapper: OnceLock<u32>,
    /// The caller has received a signal.
    pub interrupted: CancellationToken,
    abandoned: AtomicBool,
}

impl FuseCall {
    /// Fails once the caller has been sent `EINTR`.
    pub(crate) fn check(&self) -> Result<()> {
        if self.abandoned.load(Relaxed) { Err(Errno::EINTR) } else { Ok(()) }
    }

    async fn until_abandoned(&self, progress: &UploadActivity) {
        let started = Instant::now();
        loop {
            sleep(POLL_INTERVAL).await;
            let is_stuck = started.elapsed() >= STALL_TIMEOUT && progress.is_stalled();
            let should_abandon = if let Some(&mapper) = self.mapper.get() {
                progress.is_stalled() && (has_termination_signal(mapper) || (is_stuck && is_exiting(mapper)))
            } else if self.interrupted.is_cancelled() {
                is_stuck || has_termination_signal(self.pid)
            } else {
                // A process that closes its files on exit no longer receives signals.
                is_stuck && is_exiting(self.pid)
            };
            if should_abandon {
                return self.abandoned.store(true, Relaxed);
            }
        }
    }
}

/// The time of the last successful upload, which distinguishes a long commit from an outage.
#[derive(Default)]
pub(crate) struct UploadActivity(Mutex<Option<Instant>>);

impl UploadActivity {
    pub(crate) fn record(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.0.lock().is_none_or(|at| at.elapsed() >= STALL_TIMEOUT)
    }
}

pub(crate) struct FuseCallRunner {
    runtime: Handle,
    progress: Arc<UploadActivity>,
    running: Mutex<HashMap<RequestId, Arc<FuseCall>>>,
}

impl FuseCallRunner {
    pub(crate) fn new(progress: Arc<UploadActivity>) -> Arc<Self> {
        Arc::new(Self { runtime: Handle::current(), progress, running: Mutex::default() })
    }

    pub(crate) fn spawn<T: Send, F>(
        self: &Arc<Self>,
        request: &Request,
        work: impl FnOnce(Arc<FuseCall>) -> F,
        reply: impl FnOnce(Result<T>) + Send + 'static,
    ) where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        let (calls, id) = (self.clone(), request.request_id());
        let call = Arc::new(FuseCall { pid: request.pid(), ..FuseCall::default() });
        self.running.lock().insert(id, call.clone());
        let mut work = Box::pin(work(call.clone()));
        let _runtime = self.runtime.enter();
        task::spawn(async move {
            reply(tokio::select! {
                biased;
                result = &mut work => result,
                () = call.until_abandoned(&calls.progress) => Err(Errno::EINTR),
            });
            calls.running.lock().remove(&id);
            if call.check().is_err() {
                work.await.ok();
            }
        });
    }

    pub(crate) fn interrupt(&self, id: RequestId) {
        if let Some(call) = self.running.lock().get(&id) {
            call.interrupted.cancel();
        }
    }
}

/// Whether the process has a pending signal that asks it to end. Other fatal signals without a core dump are covered
/// too, because the kernel shows them as a pending `SIGKILL`.
fn has_termination_signal(pid: u32) -> bool {
    let signals = [Signal::HUP, Signal::INT, Signal::QUIT, Signal::ABORT, Signal::KILL, Signal::TERM];
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    status
        .lines()
        .filter_map(|line| line.strip_prefix("SigPnd:").or_else(|| line.strip_prefix("ShdPnd:")))
        .filter_map(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .any(|pending| signals.iter().any(|signal| pending & (1 << (signal.as_raw() - 1)) != 0))
}

/// Whether the process is exiting, which shows in its status having no `VmSize`. Kernel threads, the children of
/// process 2, never have one and are excluded. `/proc/PID/stat` has a flag for exiting, but reading it blocks while the
/// process is in `exec`.
fn is_exiting(pid: u32) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status"));
    status.is_ok_and(|status| !status.contains("\nVmSize:") && !status.contains("\nPPid:\t2\n"))
}
