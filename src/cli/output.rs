//! Standard output and standard error.
//!
//! A closed pipe (`| head`) is not an error: the remaining output is dropped, and the command still completes its
//! changes. `println!` would panic instead.

use std::fmt;
use std::io::{self, Write};

use parking_lot::Mutex;
use serde::Serialize;

use super::error::CliError;
use ringmaster_protocol::escape::{escape_json, escape_lines};

#[derive(Debug)]
pub(super) struct Output {
    /// Whether results are printed as JSON, one document per line.
    pub(super) json: bool,
    /// Whether only requested output and errors are printed.
    pub(super) quiet: bool,
    failed: Mutex<Option<io::Error>>,
}

impl Output {
    pub(super) const fn new(json: bool, quiet: bool) -> Self {
        Self { json, quiet, failed: Mutex::new(None) }
    }

    pub(super) fn line(&self, text: impl fmt::Display) {
        self.write(&format!("{text}\n"));
    }

    /// Prints a result: as JSON with `--json`, and otherwise formatted by `human`.
    pub(super) fn result<T: Serialize>(&self, result: &T, human: impl FnOnce(&T) -> String) {
        if self.json {
            let json = serde_json::to_string(result).expect("the wire types have string keys only");
            self.line(escape_json(&json));
        } else {
            // Escape control characters: the text may contain names that other users chose.
            self.write(&escape_lines(&human(result)));
        }
    }

    /// Like `result`, for a successful change. `--quiet` suppresses the text form.
    pub(super) fn success<T: Serialize>(&self, result: &T, human: impl FnOnce(&T) -> String) {
        if self.json || !self.quiet {
            self.result(result, human);
        }
    }

    /// Whether progress messages should be printed.
    pub(super) const fn shows_progress(&self) -> bool {
        !self.json && !self.quiet
    }

    /// Whether writing to standard output has failed. A read-only command may then stop.
    pub(super) fn is_closed(&self) -> bool {
        self.failed().is_some()
    }

    /// Prints a line for the user to standard error.
    pub(super) fn note(text: impl fmt::Display) {
        // There is nowhere left to report that standard error is gone.
        let _ = writeln!(io::stderr(), "{}", escape_lines(&text.to_string()));
    }

    /// Prints an error to standard error, as text or as one line of JSON.
    pub(super) fn error(json: bool, error: &CliError) {
        match serde_json::to_string(error) {
            Ok(line) if json => Self::note(line),
            _ => Self::note(error),
        }
    }

    /// # Errors
    /// When writing the output failed for a reason other than a closed pipe.
    pub(super) fn finish(&self) -> Result<(), CliError> {
        match self.failed().take() {
            Some(error) if error.kind() != io::ErrorKind::BrokenPipe => {
                Err(CliError::local("cannot write the output", &error))
            }
            _ => Ok(()),
        }
    }

    fn write(&self, text: &str) {
        let mut failed = self.failed();
        if failed.is_some() {
            return;
        }
        let mut stdout = io::stdout().lock();
        if let Err(error) = stdout.write_all(text.as_bytes()).and_then(|()| stdout.flush()) {
            *failed = Some(error);
        }
    }

    fn failed(&self) -> parking_lot::MutexGuard<'_, Option<io::Error>> {
        self.failed.lock()
    }
}
