//! `--background`: runs this program again in a session of its own, because a process with threads cannot fork.
//!
//! The child reports the outcome of mounting as one line on its standard output. It inherits none of the standard
//! streams, so a caller that reads them to their end does not wait for the unmount.

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};

use super::fstab;
use crate::error::CliError;

/// The program name by which the child recognizes itself.
const CHILD_NAME: &str = "ringmaster (background)";

#[derive(Serialize, Deserialize)]
pub(super) enum BackgroundMountOutcome {
    Mounted { pid: u32 },
    Failed { exit_code: u8, message: String },
}

impl BackgroundMountOutcome {
    pub(super) fn failed(error: &CliError, json: bool) -> Self {
        let message = if json { serde_json::json!(error).to_string() } else { error.to_string() };
        Self::Failed { exit_code: error.exit.code(), message }
    }

    /// Sends this outcome to the parent process. Returns whether the parent was still waiting.
    pub(super) fn report(&self) -> bool {
        writeln!(io::stdout(), "{}", serde_json::json!(self)).is_ok()
    }
}

pub(super) fn is_child() -> bool {
    std::env::args_os().next().is_some_and(|name| name == CHILD_NAME)
}

/// Starts the child and blocks until it reports.
pub(super) fn start(log: File) -> io::Result<BackgroundMountOutcome> {
    let mut command = Command::new(std::env::current_exe()?);
    command.arg0(CHILD_NAME).args(fstab::arguments().into_iter().skip(1)).env_remove("NOTIFY_SOCKET");
    let mut child = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log).spawn()?;
    let mut line = String::new();
    BufReader::new(child.stdout.take().expect("it is piped")).read_line(&mut line)?;
    if line.is_empty() {
        return Err(io::Error::other(format!("it ended with {}", child.wait()?)));
    }
    Ok(serde_json::from_str(&line)?)
}
