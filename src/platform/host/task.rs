//! Tasks and blocking work. These are tokio's functions, except that in the simulator the work belongs to the calling
//! process: it pauses and ends with that process, and blocking work runs on the simulator's only thread.

#![allow(clippy::disallowed_methods, reason = "this module replaces them")]

mod blocking;
mod isolation;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::task::JoinHandle;

pub use self::blocking::{BlockingTask, spawn_blocking, spawn_blocking_on};
pub use self::isolation::isolated;
use crate::host::{self, SimulatedHost};
use ringmaster_types::simulation::IS_POSSIBLE;

/// Like [`tokio::spawn`]. The task is boxed, because tokio compiles its task machinery once for each type of task.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    spawn_boxed(Box::pin(task))
}

fn spawn_boxed<T: Send + 'static>(task: BoxedTask<T>) -> JoinHandle<T> {
    if IS_POSSIBLE && let Some(host) = host::current() {
        return spawn_in(host, task);
    }
    tokio::spawn(task)
}

/// Starts a task in a simulated process.
pub fn spawn_in<T: Send + 'static>(host: Arc<dyn SimulatedHost>, task: BoxedTask<T>) -> JoinHandle<T> {
    let handle = tokio::spawn(HostedTask { host: Arc::clone(&host), task: Some(task) });
    host.adopt(handle.abort_handle());
    handle
}

pub type BoxedTask<T> = Pin<Box<dyn Future<Output = T> + Send>>;

struct HostedTask<T> {
    host: Arc<dyn SimulatedHost>,
    /// Taken when this is dropped, because destructors must also run within the process.
    task: Option<BoxedTask<T>>,
}

impl<T> Future for HostedTask<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let Self { host, task } = &mut *self;
        ready!(host.poll_runnable(context));
        let result =
            ready!(host::within(host, || task.as_mut().map_or(Poll::Pending, |task| task.as_mut().poll(context))));
        host::finish_task(host);
        Poll::Ready(result)
    }
}

impl<T> Drop for HostedTask<T> {
    fn drop(&mut self) {
        let task = self.task.take();
        host::within(&self.host, || drop(task));
    }
}
