//! A server program on its machine, as a service manager sees it: started, asked to stop, or exited with a reason.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use crate::machine::{SimMachine, SimProcess};

/// `T` is the handle of the running server.
pub(crate) struct ServerProgram<T> {
    pub machine: Arc<SimMachine>,
    current: Mutex<Arc<ProgramInstance<T>>>,
    /// The latest process, until its end has been examined.
    unexamined: Mutex<Option<Arc<SimProcess>>>,
}

/// One process of the program.
pub(super) struct ProgramInstance<T> {
    /// Set while the server is up.
    pub server: Mutex<Option<T>>,
    /// As `SIGTERM`.
    pub terminate: CancellationToken,
    error: Mutex<Option<String>>,
}

impl<T> ProgramInstance<T> {
    fn new() -> Arc<Self> {
        Arc::new(Self { server: Mutex::new(None), terminate: CancellationToken::new(), error: Mutex::new(None) })
    }
}

/// Drops the server when its process ends, within that process.
struct InstanceGuard<T>(Arc<ProgramInstance<T>>);

impl<T> Drop for InstanceGuard<T> {
    fn drop(&mut self) {
        let server = self.0.server.lock().take();
        drop(server);
    }
}

impl<T: Send + 'static> ServerProgram<T> {
    pub(super) fn new(machine: Arc<SimMachine>) -> Self {
        Self { machine, current: Mutex::new(ProgramInstance::new()), unexamined: Mutex::default() }
    }

    /// Starts a process that runs `main` and then exits. A process that is still running is killed.
    pub(super) fn launch<F>(&self, main: impl FnOnce(Arc<ProgramInstance<T>>) -> F)
    where
        F: Future<Output = anyhow::Result<()>> + Send + 'static,
    {
        note!(self.machine.name, "starts");
        let instance = ProgramInstance::new();
        *self.current.lock() = Arc::clone(&instance);
        let (main, guard, machine) = (main(Arc::clone(&instance)), InstanceGuard(instance), Arc::clone(&self.machine));
        let process = self.machine.launch();
        let own = Arc::clone(&process);
        *self.unexamined.lock() = Some(Arc::clone(&process));
        process.spawn(async move {
            let result = main.await;
            if own.has_ended() {
                return;
            }
            match result {
                Ok(()) => note!(machine.name, "has stopped"),
                Err(error) => {
                    note!(machine.name, "exits: {error:#}");
                    *guard.0.error.lock() = Some(format!("{error:#}"));
                }
            }
            machine.kill();
        });
    }

    /// Whether a process exists. It may be paused, or still starting.
    pub(crate) fn is_running(&self) -> bool {
        self.machine.process().is_some()
    }

    /// Why the latest process exited by itself, if it did. Only the first call after the exit returns the reason.
    pub(super) fn take_failure(&self) -> Option<String> {
        self.unexamined.lock().take_if(|process| process.has_ended())?;
        self.current.lock().error.lock().take()
    }

    /// Inspects the server if it is up, even while it is paused. The result must not own any of the server's files.
    pub(crate) fn inspect<R>(&self, inspect: impl FnOnce(&T) -> R) -> Option<R> {
        let instance = Arc::clone(&self.current.lock());
        self.machine.process()?.within(|| instance.server.lock().as_ref().map(inspect))
    }

    /// Asks the process to stop, and waits until it has ended.
    pub(crate) async fn terminate(&self) {
        let Some(process) = self.machine.process() else { return };
        note!(self.machine.name, "is asked to stop");
        self.current.lock().terminate.cancel();
        process.ended().await;
    }
}
