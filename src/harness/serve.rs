//! A `ringmaster serve` process: a directory node and a file server in one.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use tempfile::TempDir;

use crate::DEADLINE;
use crate::cluster::RESERVE;
use crate::process::{Port, this_release};

/// A running `serve`, which is killed when dropped. Every wait blocks the thread, and panics after [`DEADLINE`].
pub struct ServeProcess {
    child: Child,
    /// Holds the files `stdout` and `stderr`. Unlike pipes, they cannot fill up and block the server.
    output: TempDir,
}

impl ServeProcess {
    /// The ports of one `serve`, relative to `--port`: four consecutive ones, and two for metrics.
    pub const PORT_OFFSETS: [u16; 6] = [0, 1, 2, 3, 100, 103];

    /// Reserves the ports of one `serve`. Pass the first to `--port`.
    pub fn ports() -> Vec<Port> {
        Port::take_all(&Self::PORT_OFFSETS)
    }

    /// The command `ringmaster serve FOLDER`, to which the caller adds options and variables.
    pub fn command(folder: impl AsRef<Path>) -> Command {
        let mut command = Command::new(this_release());
        command.arg("serve").arg(folder.as_ref()).env("RINGMASTER__STORAGE__RESERVE", RESERVE);
        command
    }

    /// Runs `command` without waiting for anything.
    pub fn spawn(command: &mut Command) -> Self {
        let output = TempDir::new().expect("a temporary folder");
        let file = |name: &str| File::create(output.path().join(name)).expect("an output file");
        let child = command.stdin(Stdio::null()).stdout(file("stdout")).stderr(file("stderr")).spawn();
        Self { child: child.expect("the binary starts"), output }
    }

    /// Runs `command` and waits for the end of its start message, as text or as JSON.
    pub fn start(command: &mut Command) -> Self {
        let mut server = Self::spawn(command);
        poll("serve prints its start message", || {
            assert_eq!(server.child.try_wait().expect("a process status"), None, "serve exited while starting");
            let text = server.stdout();
            (text.ends_with('\n') && (text.starts_with('{') || text.contains("Ctrl-C"))).then_some(())
        });
        server
    }

    /// The start message of a server that was started with `--json`.
    pub fn welcome(&self) -> serde_json::Value {
        let text = self.stdout();
        serde_json::from_str(text.lines().next().unwrap_or_default()).unwrap_or_else(|_| panic!("not JSON: {text:?}"))
    }

    /// Waits until the process exits. Returns its exit code, or `None` if a signal ended it.
    pub fn wait_exit(&mut self) -> Option<i32> {
        poll("serve exits", || self.child.try_wait().expect("a process status")).code()
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    pub fn stdout(&self) -> String {
        self.read("stdout")
    }

    pub fn stderr(&self) -> String {
        self.read("stderr")
    }

    fn read(&self, name: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.output.path().join(name)).expect("an output file")).into_owned()
    }
}

impl Drop for ServeProcess {
    fn drop(&mut self) {
        _ = self.child.kill();
        _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- serve, process {}\n{}", self.pid(), self.stderr());
        }
    }
}

fn poll<T>(condition: &str, mut result: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        if let Some(result) = result() {
            return result;
        }
        assert!(started.elapsed() < DEADLINE, "not in {DEADLINE:?}: {condition}");
        std::thread::sleep(Duration::from_millis(10));
    }
}
