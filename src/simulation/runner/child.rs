//! Runs a seed in a forked copy of this process. Starting the program afresh would cost more than a small seed.

#![allow(unsafe_code, reason = "the standard library cannot fork")]

use std::io::{self, PipeReader, Read as _, Write as _};

use anyhow::{Context as _, ensure};
use rustix::process::{Pid, WaitOptions, WaitStatus};

use super::log;
use super::seed::{self, SeedOutcome, SeedVariation};
use crate::world::TimelineDetail;

unsafe extern "C" {
    fn fork() -> i32;
    safe fn _exit(status: i32) -> !;
}

/// The parent reads an outcome after its child has ended, so it must fit into the 64 KiB of a pipe.
const MESSAGE_CHARS: usize = 2000;

pub(super) struct SeedProcess {
    pid: Pid,
    seed: u64,
    outcome: PipeReader,
}

/// The calling process must have only one thread.
pub(super) fn start(seed: u64, variation: &SeedVariation) -> anyhow::Result<SeedProcess> {
    let (outcome, mut pipe) = io::pipe().context("cannot create a pipe")?;
    // SAFETY: the runner starts no thread in the parent, so the child inherits no lock that another thread holds.
    let pid = unsafe { fork() };
    ensure!(pid >= 0, "cannot start a child process: {}", io::Error::last_os_error());
    if let Some(pid) = Pid::from_raw(pid) {
        return Ok(SeedProcess { pid, seed, outcome });
    }
    log::install(Default::default());
    let mut outcome = seed::run(seed, variation, TimelineDetail::Nothing)
        .unwrap_or_else(|error| SeedOutcome::failed(seed, "crash", format!("{error:#}")));
    if let Some(failure) = &mut outcome.failure {
        failure.message = failure.message.chars().take(MESSAGE_CHARS).collect();
    }
    let written = serde_json::to_vec(&outcome).is_ok_and(|json| pipe.write_all(&json).is_ok());
    _exit(i32::from(!written))
}

/// Waits until one of `children` ends, and removes it.
pub(super) fn next_outcome(children: &mut Vec<SeedProcess>) -> anyhow::Result<SeedOutcome> {
    loop {
        let ended = rustix::process::wait(WaitOptions::empty()).context("cannot wait for a child process")?;
        if let Some((pid, status)) = ended
            && let Some(position) = children.iter().position(|child| child.pid == pid)
        {
            return children.swap_remove(position).finish(status);
        }
    }
}

impl SeedProcess {
    fn finish(mut self, status: WaitStatus) -> anyhow::Result<SeedOutcome> {
        let mut json = Vec::new();
        self.outcome.read_to_end(&mut json).context("cannot read from a child process")?;
        let crashed = |_| SeedOutcome::failed(self.seed, "crash", format!("the process ended with {status:?}"));
        Ok(serde_json::from_slice(&json).unwrap_or_else(crashed))
    }
}
