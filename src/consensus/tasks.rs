//! Chooses the runtime for each task and each piece of blocking work. There are three: one for Raft, one for its
//! watchdog, and that of the layer above (the code that uses this crate).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use super::threads::RaftThreads;
use ringmaster_platform::{host, task};

/// The reason why a task returned no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum TaskAbortedError {
    #[error("the node has stopped")]
    BeforeStart,
    /// The node stopped during the task, or the task panicked.
    #[error("the node stopped during the operation")]
    WhileRunning,
}

/// The runtimes of one node. Cheap to clone. The default runs everything on the caller's runtime.
#[derive(Clone, Default)]
pub(crate) struct TaskSpawner(Arc<TaskSpawnerInner>);

#[derive(Default)]
struct TaskSpawnerInner {
    threads: Option<RaftThreads>,
    has_ended: AtomicBool,
}

impl TaskSpawner {
    /// Starts Raft's threads, except in a simulated process. To be called on the runtime of the layer above.
    ///
    /// # Errors
    /// When the system cannot start a thread.
    pub(crate) fn start() -> anyhow::Result<Self> {
        let threads = if host::is_simulated() { None } else { Some(RaftThreads::start()?) };
        Ok(Self(Arc::new(TaskSpawnerInner { threads, has_ended: AtomicBool::new(false) })))
    }

    fn spawn_on<T: Send + 'static>(
        &self,
        runtime: fn(&RaftThreads) -> &Handle,
        work: task::BoxedTask<T>,
    ) -> JoinHandle<T> {
        match &self.0.threads {
            Some(threads) => runtime(threads).spawn(work),
            None => task::spawn(work),
        }
    }

    fn spawn_blocking_on<T: Send + 'static>(
        &self,
        runtime: fn(&RaftThreads) -> &Handle,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> task::BlockingTask<T> {
        task::spawn_blocking_on(self.0.threads.as_ref().map(runtime), work)
    }

    /// Runs a task on Raft's runtime, which also runs openraft's timers and the connections to the other nodes.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.spawn_on(|threads| &threads.raft, Box::pin(task)));
    }

    /// Runs a task on the watchdog's runtime. It stops when Raft's tasks do, but keeps running while a hung disk blocks
    /// them.
    pub(crate) fn spawn_watchdog(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(self.spawn_on(|threads| &threads.watchdog, Box::pin(task)));
    }

    /// Runs a task on Raft's runtime and waits for its result. The task continues if its caller gives up.
    ///
    /// # Errors
    /// When the node stops before the task completes.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, TaskAbortedError> {
        if self.0.has_ended.load(Ordering::Acquire) {
            return Err(TaskAbortedError::BeforeStart);
        }
        self.spawn_on(|threads| &threads.raft, Box::pin(task)).await.map_err(|_| TaskAbortedError::WhileRunning)
    }

    /// As [`Self::run`], for a task of the layer above. It may take long without delaying Raft.
    ///
    /// # Errors
    /// When it was dropped before its end, or panicked.
    pub(crate) async fn serve<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, TaskAbortedError> {
        self.spawn_on(|threads| &threads.service, Box::pin(task)).await.map_err(|_| TaskAbortedError::WhileRunning)
    }

    /// Runs Raft's blocking work and returns its result. The work continues if the caller gives up.
    ///
    /// # Errors
    /// When the node stops before the work begins, or the work panics.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TaskAbortedError> {
        self.spawn_blocking_on(|threads| &threads.raft, work).await.map_err(|_| TaskAbortedError::WhileRunning)
    }

    /// Starts blocking work of the layer above, on a pool that Raft does not use.
    pub(crate) fn query<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> task::BlockingTask<T> {
        self.spawn_blocking_on(|threads| &threads.service, work)
    }

    /// Drops Raft's tasks at their next await, as a crash would, and blocks until they are gone. In a simulated process
    /// they end with the process instead.
    pub(crate) fn end(&self) {
        self.0.has_ended.store(true, Ordering::Release);
        self.0.threads.iter().for_each(RaftThreads::end);
    }
}
