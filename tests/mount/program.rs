//! Child processes that use a mount.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use ringmaster_harness::{DEADLINE, until};
use rustix::process::{Pid, Signal, kill_process};

/// A process that is killed when it is dropped.
pub(crate) struct ChildGuard(pub(crate) Child);

impl ChildGuard {
    pub(crate) fn start(command: &mut Command) -> Self {
        Self(command.spawn().expect("the program starts"))
    }

    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.0), signal).expect("the signal is sent");
    }

    pub(crate) fn status(&mut self) -> Option<ExitStatus> {
        self.0.try_wait().expect("a child process")
    }

    pub(crate) async fn exit(&mut self) -> ExitStatus {
        until("the process exits", async || self.status().is_some()).await;
        self.status().expect("it has exited")
    }
}

impl Drop for ChildGuard {
    /// Does not wait: a process that is blocked on a broken mount exits only when the mount does.
    fn drop(&mut self) {
        drop(self.0.kill());
    }
}

/// A process that makes system calls on request, and keeps its descriptors between them. See `program.py`.
pub(crate) struct SyscallProcess {
    pub(crate) process: ChildGuard,
    outcomes: Receiver<String>,
}

impl SyscallProcess {
    pub(crate) fn start(folder: &Path) -> Self {
        let mut command = Command::new("python3");
        command.args(["-c", include_str!("program.py")]).current_dir(folder);
        let mut process = ChildGuard::start(command.stdin(Stdio::piped()).stdout(Stdio::piped()));
        let output = BufReader::new(process.0.stdout.take().expect("a pipe"));
        let (sender, outcomes) = channel();
        std::thread::spawn(move || output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line)));
        Self { process, outcomes }
    }

    fn send(&self, line: &str) {
        writeln!(self.process.0.stdin.as_ref().expect("a pipe"), "{line}").expect("the program is running");
    }

    /// Starts a line that must block. [`Self::outcome`] waits for its end.
    #[track_caller]
    pub(crate) fn blocks_in(&self, line: &str) {
        self.send(line);
        assert_eq!(self.outcomes.recv_timeout(Duration::from_secs(1)).ok(), None, "{line} did not block");
    }

    #[track_caller]
    pub(crate) fn outcome(&self) -> String {
        self.outcomes.recv_timeout(DEADLINE).expect("the call returns")
    }

    #[track_caller]
    pub(crate) fn eval(&self, line: &str) -> String {
        self.send(line);
        self.outcome()
    }

    #[track_caller]
    pub(crate) fn check(&self, line: &str, expected: &str) {
        assert_eq!(self.eval(line), expected, "{line}");
    }

    /// Runs statements that must succeed.
    #[track_caller]
    pub(crate) fn run(&self, line: &str) {
        self.check(&format!("{line}; pass"), "ok");
    }
}
