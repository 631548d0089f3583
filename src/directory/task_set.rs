//! A set of tasks that are aborted when the set is dropped. It replaces tokio's `JoinSet`, whose tasks would outlive a
//! simulated process.

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::task::JoinError;
use tokio_util::task::AbortOnDropHandle;

use ringmaster_platform::task;

pub(crate) struct TaskSet<T>(FuturesUnordered<AbortOnDropHandle<T>>);

impl<T: Send + 'static> TaskSet<T> {
    pub(crate) fn new() -> Self {
        Self(FuturesUnordered::new())
    }

    pub(crate) fn spawn(&mut self, work: impl Future<Output = T> + Send + 'static) {
        self.0.push(AbortOnDropHandle::new(task::spawn(work)));
    }

    /// Waits until a task ends; `None` at once if there is none. It is safe to cancel.
    pub(crate) async fn join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.0.next().await
    }

    /// The result of a task that has already ended.
    pub(crate) fn try_join_next(&mut self) -> Option<Result<T, JoinError>> {
        self.0.next().now_or_never().flatten()
    }
}
