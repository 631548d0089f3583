//! Blocking work. Its closure and result are boxed, because tokio compiles its task machinery once for each type of
//! task.

use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task::{JoinError, JoinHandle};

use super::spawn_in;
use crate::erased::ErasedValue;
use crate::host;
use ringmaster_types::simulation::IS_POSSIBLE;

/// Resolves to the result of blocking work. The work continues if this is dropped.
pub struct BlockingTask<T> {
    handle: JoinHandle<ErasedValue>,
    result: PhantomData<fn() -> T>,
}

impl<T> BlockingTask<T> {
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }
}

impl<T: 'static> Future for BlockingTask<T> {
    type Output = Result<T, JoinError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.handle).poll(context).map_ok(ErasedValue::into_inner)
    }
}

/// Like [`tokio::task::spawn_blocking`].
pub fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> BlockingTask<T> {
    spawn_blocking_on(None, work)
}

/// Runs `work` on the blocking pool of `runtime`, or by default on that of the current runtime.
pub fn spawn_blocking_on<T: Send + 'static>(
    runtime: Option<&Handle>,
    work: impl FnOnce() -> T + Send + 'static,
) -> BlockingTask<T> {
    BlockingTask { handle: spawn_erased(runtime, Box::new(move || ErasedValue::new(work()))), result: PhantomData }
}

fn spawn_erased(runtime: Option<&Handle>, work: Box<dyn FnOnce() -> ErasedValue + Send>) -> JoinHandle<ErasedValue> {
    if let Some(runtime) = runtime {
        return runtime.spawn_blocking(work);
    }
    if IS_POSSIBLE && let Some(host) = host::current() {
        let [before, after] = host.blocking_delays();
        let task = async move {
            delay(before).await;
            let result = work();
            delay(after).await;
            result
        };
        return spawn_in(host, Box::pin(task));
    }
    tokio::task::spawn_blocking(work)
}

async fn delay(time: Duration) {
    if !time.is_zero() {
        tokio::time::sleep(time).await;
    }
}
