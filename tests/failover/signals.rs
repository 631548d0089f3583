//! Signals to processes of a cluster.

use std::process::Command;

use ringmaster_harness::Process;

fn send(process: &Process, signal: &str) {
    let sent = Command::new("kill").args([signal, &process.pid().to_string()]).status();
    assert!(sent.is_ok_and(|status| status.success()), "{} runs", process.name);
}

/// Sends SIGSTOP. The process's sockets still accept data.
pub(crate) fn freeze(process: &Process) {
    send(process, "-STOP");
}

pub(crate) fn thaw(process: &Process) {
    send(process, "-CONT");
}

/// Sends SIGTERM. The process exits after its in-flight requests.
pub(crate) fn terminate(process: &Process) {
    send(process, "-TERM");
}

/// Sends SIGTERM and waits for a clean exit.
pub(crate) async fn stop(process: &mut Process) {
    terminate(process);
    assert_eq!(process.wait_exit().await, Some(0), "{}", process.log_tail());
}
