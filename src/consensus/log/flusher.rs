//! The one thread that syncs the log.
//!
//! Each round syncs once for all waiting requests; requests that arrive meanwhile form the next round. The number of
//! syncs thus depends on the disk's speed and not on the number of writers, and a single writer waits for no timer. One
//! thread suffices because the kernel serializes syncs of a file, and it completes requests in order.
//!
//! A sync that failed is never tried again: the kernel may have dropped the dirty pages and would report success for
//! data that is gone. The process ends instead.
//!
//! In the simulator a task takes the thread's place.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::super::damage;
use super::super::hooks::ConsensusBug;
use super::super::stopper::NodeStopper;
use super::super::types::IoFlushed;
use super::sync_latency::{SyncLatency, SyncLatencyTracker};
use ringmaster_platform::{host, task};
use ringmaster_telemetry::Histogram;
use ringmaster_types::simulation::tuned;

/// Blocks until everything that was written before the call is durable. An error says what failed.
type LogSyncFn = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

pub(super) struct LogFlusher {
    shared: Arc<LogFlusherState>,
    thread: Option<JoinHandle<()>>,
}

pub(super) struct LogFlusherOptions {
    /// A test switch: every sync takes this much longer.
    pub sync_delay: Option<Duration>,
    pub stopper: NodeStopper,
}

struct LogFlusherState {
    queue: Mutex<LogSyncQueue>,
    wake_thread: Condvar,
    /// Used only in the simulator.
    wake_task: Notify,
    syncs: AtomicU64,
    /// One more than the last entry that was appended by this process and synced.
    synced: AtomicU64,
    latency: SyncLatencyTracker,
    options: LogFlusherOptions,
}

#[derive(Default)]
struct LogSyncQueue {
    /// Bounded by the number of appends and votes that openraft has in flight.
    waiting: Vec<LogSyncWaiter>,
    closed: bool,
}

enum LogSyncWaiter {
    /// Carries the index of the last appended entry.
    Append(IoFlushed, Option<u64>),
    Vote(oneshot::Sender<io::Result<()>>),
}

impl LogSyncWaiter {
    fn complete(self, shared: &LogFlusherState, result: io::Result<()>) {
        match self {
            Self::Append(callback, last) => {
                if let (Ok(()), Some(last)) = (&result, last) {
                    shared.synced.store(last + 1, Ordering::Relaxed);
                }
                callback.io_completed(result);
            }
            // The receiver is gone if the node is stopping.
            Self::Vote(sender) => drop(sender.send(result)),
        }
    }
}

impl LogFlusher {
    pub(super) fn start(sync: LogSyncFn, options: LogFlusherOptions) -> Self {
        let shared = Arc::new(LogFlusherState {
            queue: Mutex::default(),
            wake_thread: Condvar::new(),
            wake_task: Notify::new(),
            syncs: AtomicU64::new(0),
            synced: AtomicU64::new(0),
            latency: SyncLatencyTracker::new(),
            options,
        });
        let rounds = LogSyncRounds { shared: Arc::clone(&shared), failure: None };
        let thread = if host::is_simulated() {
            drop(task::spawn(run_task(rounds, sync)));
            None
        } else {
            let thread = std::thread::Builder::new().name("raft-log-sync".into());
            let started = thread.spawn(move || run_thread(rounds, &sync));
            Some(started.expect("a process that can start can start one more thread"))
        };
        Self { shared, thread }
    }

    /// Calls back once everything written before this call is on the disk.
    pub(super) fn sync_then(&self, callback: IoFlushed, last: Option<u64>) {
        let waiter = LogSyncWaiter::Append(callback, last);
        if ConsensusBug::NoAppendSync.is_injected() {
            waiter.complete(&self.shared, Ok(()))
        } else {
            self.enqueue(waiter)
        }
    }

    /// The last entry that this process has appended and synced.
    pub(super) fn synced_upto(&self) -> Option<u64> {
        self.shared.synced.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Records that the entries after `last` were durably truncated. No append may be in progress.
    pub(super) fn truncate(&self, last: Option<u64>) {
        self.shared.synced.fetch_min(last.map_or(0, |last| last + 1), Ordering::Relaxed);
    }

    /// Returns once everything written before this call is on the disk.
    pub(super) async fn sync(&self) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.enqueue(LogSyncWaiter::Vote(sender));
        receiver.await.unwrap_or_else(|_| Err(io::Error::other("the Raft log is closing")))
    }

    pub(super) fn syncs(&self) -> u64 {
        self.shared.syncs.load(Ordering::Relaxed)
    }

    /// The latency of recent syncs, or `None` if there were none.
    pub(super) fn latency(&self) -> Option<SyncLatency> {
        self.shared.latency.recent(Instant::now())
    }

    /// How long each sync took, in seconds.
    pub(super) fn durations(&self) -> Histogram {
        self.shared.latency.histogram()
    }

    fn enqueue(&self, waiter: LogSyncWaiter) {
        self.shared.lock().waiting.push(waiter);
        self.shared.notify();
    }
}

impl Drop for LogFlusher {
    fn drop(&mut self) {
        self.shared.lock().closed = true;
        self.shared.notify();
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the Raft log's sync thread panicked");
        }
    }
}

impl LogFlusherState {
    fn lock(&self) -> parking_lot::MutexGuard<'_, LogSyncQueue> {
        self.queue.lock()
    }

    fn notify(&self) {
        self.wake_thread.notify_one();
        self.wake_task.notify_one();
    }
}

/// The bookkeeping around each sync, common to the thread and the simulator's task.
struct LogSyncRounds {
    shared: Arc<LogFlusherState>,
    failure: Option<String>,
}

impl LogSyncRounds {
    /// Starts timing a sync. Returns false after a failed sync, which is never retried.
    fn begin(&self) -> bool {
        let synced = self.failure.is_none();
        if synced {
            self.shared.latency.begin(Instant::now());
        }
        synced
    }

    fn end(&mut self, result: Result<(), String>) {
        if let Err(error) = result {
            let message = damage::with_remedy(error);
            self.shared.options.stopper.stop(message.clone());
            self.failure = Some(message);
        }
        self.shared.latency.end(Instant::now());
        self.shared.syncs.fetch_add(1, Ordering::Relaxed);
    }

    fn complete_all(&self, waiting: Vec<LogSyncWaiter>) {
        for waiter in waiting {
            waiter
                .complete(&self.shared, self.failure.clone().map_or(Ok(()), |message| Err(io::Error::other(message))));
        }
    }
}

fn run_thread(mut rounds: LogSyncRounds, sync: &LogSyncFn) {
    let shared = Arc::clone(&rounds.shared);
    loop {
        let waiting = {
            let mut queue = shared.lock();
            while queue.waiting.is_empty() && !queue.closed {
                shared.wake_thread.wait(&mut queue);
            }
            if queue.waiting.is_empty() {
                return;
            }
            std::mem::take(&mut queue.waiting)
        };
        if rounds.begin() {
            if let Some(delay) = shared.options.sync_delay {
                std::thread::sleep(delay);
            }
            rounds.end(sync());
        }
        rounds.complete_all(waiting);
    }
}

async fn run_task(mut rounds: LogSyncRounds, sync: LogSyncFn) {
    let shared = Arc::clone(&rounds.shared);
    loop {
        let (waiting, closed) = {
            let mut queue = shared.lock();
            (std::mem::take(&mut queue.waiting), queue.closed)
        };
        if waiting.is_empty() {
            if closed {
                return;
            }
            // `Notify` stores a notification that arrived after the check.
            shared.wake_task.notified().await;
            continue;
        }
        if rounds.begin() {
            // The delays widen two races for the simulator. A power cut during the first delay loses the unsynced
            // writes. Writes made during the second delay are not covered by this sync, although it completes after
            // them.
            let [before, after] = [("log sync start", 1..=4), ("log sync end", 0..=2)]
                .map(|(name, range)| Duration::from_millis(tuned(name, 0, range)));
            tokio::time::sleep(before + shared.options.sync_delay.unwrap_or_default()).await;
            let sync = Arc::clone(&sync);
            let result = task::spawn_blocking(move || sync()).await;
            tokio::time::sleep(after).await;
            rounds.end(result.unwrap_or_else(|error| Err(error.to_string())));
        }
        rounds.complete_all(waiting);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_failed_sync_is_final_and_stops_the_node() {
        let stopper = NodeStopper::new();
        let calls = Arc::new(AtomicU64::new(0));
        let counted = Arc::clone(&calls);
        let sync = move || match counted.fetch_add(1, Ordering::Relaxed) {
            0 => Ok(()),
            1 => Err("cannot sync /disk: IO error: it is gone".to_owned()),
            _ => Ok(()),
        };
        let options = LogFlusherOptions { sync_delay: None, stopper: stopper.clone() };
        let flusher = LogFlusher::start(Arc::new(sync), options);
        flusher.sync().await.unwrap();
        for _ in 0..3 {
            let error = flusher.sync().await.unwrap_err().to_string();
            assert!(error.contains("cannot sync /disk: IO error: it is gone"), "{error}");
        }
        assert_eq!(calls.load(Ordering::Relaxed), 2, "it is not tried again");
        assert!(stopper.message().unwrap().contains("check it (dmesg, df)"));
    }
}
