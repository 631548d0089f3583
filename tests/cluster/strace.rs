//! Observes and delays the real sync calls of a process with strace.
//!
//! `kill -9` keeps the page cache, so it cannot reveal a missing sync. Tracing a child process needs no root.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use ringmaster_harness::Process;
use ringmaster_testkit::skip::skip;

/// The sync, rename and positioned write calls of one process.
pub(crate) struct Trace(PathBuf);

impl Trace {
    /// Whether processes can be traced here. If not, the test is reported as skipped and has to return.
    pub(crate) fn is_available() -> bool {
        let reason = match Command::new("strace").args(["-e", "trace=none", "true"]).output() {
            Ok(output) if output.status.success() => return true,
            Ok(output) => String::from_utf8_lossy(&output.stderr).into_owned(),
            Err(error) => format!("strace: {error}"),
        };
        skip("a trace of system calls (strace, ptrace)", &reason);
        false
    }

    /// Traces `process` from its next start, and delays each of `calls` (a list such as `fsync,fdatasync`).
    pub(crate) fn with_delay(process: &mut Process, calls: &str, delay: Duration) -> Self {
        let file = process.config.with_extension("trace");
        let launcher = [
            "strace",
            // The traced process stays the test's child, so it can be killed like any other.
            "--daemonize",
            "--follow-forks",
            "--seccomp-bpf",
            "--decode-fds=path",
            // A call is then logged as one line when it has completed, before the process continues.
            "--successful-only",
            "--signal=none",
            "--trace=fsync,fdatasync,pwrite64,/^rename",
            &format!("--inject={calls}:delay_enter={}ms", delay.as_millis()),
            &format!("--output={}", file.display()),
        ];
        process.launcher = launcher.map(str::to_owned).into();
        Self(file)
    }

    /// The calls that have succeeded so far, in order, such as `fsync(7</data/blobs/ab/c>) = 0`.
    pub(crate) fn completed(&self) -> Vec<String> {
        let text = std::fs::read_to_string(&self.0).expect("strace writes its log");
        text.lines().filter_map(|line| Some(line.split_once(' ')?.1.trim_start().to_owned())).collect()
    }
}
