//! Runs the work of one disk on threads of its own.
//!
//! A disk that hangs blocks every thread that accesses it, and then every thread that waits for a lock that one of them
//! holds. With a separate runtime for each disk, the threads of other disks and of a directory node are not affected.

#![allow(clippy::disallowed_methods, reason = "this module starts the threads that others may not")]

use std::cell::RefCell;
use std::io;
use std::num::NonZero;
use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tracing::Span;
use tracing::span::EnteredSpan;

use crate::host::{self, SimulatedHost};

/// Enough for the TLS and checksums of a fast disk; a process may have dozens of disks.
const MAX_WORKERS: usize = 4;
/// More concurrent operations gain nothing on one disk. Threads start on demand.
const BLOCKING_THREADS: usize = 64;

thread_local! {
    /// Adds the disk to every log line of this thread.
    static SPAN: RefCell<Option<EnteredSpan>> = const { RefCell::new(None) };
}

/// Runs the future from `make`, and all tasks and blocking work that it starts, apart from the rest of the process.
/// `disk` is the path of the data directory.
///
/// It returns only when all of that work has ended, so the data directory can be opened again. Dropping it cancels the
/// work without waiting.
///
/// # Errors
/// When threads cannot be started, or the future panics.
pub async fn isolated<F>(disk: &str, make: impl FnOnce() -> F + Send + 'static) -> io::Result<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    if let Some(host) = host::current() {
        let part = IsolatedHostGuard(host.isolate(disk));
        let task = super::spawn_in(Arc::clone(&part.0), Box::pin(async move { make().await }));
        return task.await.map_err(io::Error::other);
    }
    let span = tracing::error_span!(parent: None, "disk", path = disk);
    let (mut sender, receiver) = oneshot::channel();
    std::thread::Builder::new().name("disk".to_owned()).spawn(move || {
        let _entered = span.enter();
        let outcome = runtime(span.clone()).and_then(|runtime| {
            let outcome = runtime.block_on(async {
                tokio::select! {
                    outcome = runtime.spawn(make()) => outcome.map_err(io::Error::other),
                    () = sender.closed() => Err(io::ErrorKind::Interrupted.into()),
                }
            });
            // This waits for the blocking work.
            drop(runtime);
            outcome
        });
        // The caller may have gone.
        let _ = sender.send(outcome);
    })?;
    receiver.await.map_err(io::Error::other)?
}

fn runtime(span: Span) -> io::Result<Runtime> {
    Builder::new_multi_thread()
        .worker_threads(std::thread::available_parallelism().map_or(1, NonZero::get).min(MAX_WORKERS))
        .max_blocking_threads(BLOCKING_THREADS)
        .thread_name("disk")
        .on_thread_start(move || SPAN.set(Some(span.clone().entered())))
        .on_thread_stop(|| SPAN.set(None))
        .enable_all()
        .build()
}

/// Ends the tasks of a simulated disk, as dropping a runtime does.
struct IsolatedHostGuard(Arc<dyn SimulatedHost>);

impl Drop for IsolatedHostGuard {
    fn drop(&mut self) {
        self.0.exit();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::mpsc;

    use super::*;
    use crate::task;

    #[tokio::test]
    async fn hung_disk_blocks_no_other_and_waits_for_its_threads() {
        let (hang, has_ended) = (Arc::new(tokio::sync::RwLock::new(())), Arc::new(AtomicBool::new(false)));
        let hanging = Arc::clone(&hang).write_owned().await;
        let ((started, has_started), ended) = (mpsc::channel(), Arc::clone(&has_ended));
        let (stop, stopped) = oneshot::channel::<()>();
        let hung = task::spawn(isolated("hung", move || async move {
            for _ in 0..2 * BLOCKING_THREADS {
                let (hang, ended, started) = (Arc::clone(&hang), Arc::clone(&ended), started.clone());
                task::spawn_blocking(move || {
                    _ = started.send(());
                    drop(hang.blocking_read());
                    ended.store(true, Ordering::SeqCst);
                });
            }
            _ = stopped.await;
        }));
        task::spawn_blocking(move || has_started.iter().take(BLOCKING_THREADS).count()).await.unwrap();
        drop(stop);

        let other = isolated("other", || async { task::spawn_blocking(|| 7).await.unwrap() });
        assert_eq!(other.await.unwrap(), 7);
        assert!(!hung.is_finished());
        drop(hanging);
        hung.await.unwrap().unwrap();
        assert!(has_ended.load(Ordering::SeqCst));
    }

    #[tokio::test]
    async fn dropping_the_future_cancels_the_work() {
        let ((started, has_started), (alive, is_alive)) = (oneshot::channel(), oneshot::channel::<()>());
        let running = task::spawn(isolated("disk", move || async move {
            let _alive = alive;
            _ = started.send(());
            std::future::pending::<()>().await;
        }));
        has_started.await.unwrap();
        running.abort();
        assert!(is_alive.await.is_err());
    }
}
