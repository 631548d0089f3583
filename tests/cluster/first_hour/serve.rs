//! `serve`, `status`, `doctor` and the default URL, used as a person at a shell uses them.

mod doctor;
mod start;

use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;
use tempfile::TempDir;

use ringmaster_harness::{Port, ServeProcess};

/// A shell with an empty home directory, which is also its working directory.
struct Shell {
    home: TempDir,
    /// A program and its arguments that run every command, such as `ip netns exec NAME`.
    launcher: Vec<String>,
}

#[derive(Debug)]
struct CommandOutput {
    code: i32,
    out: String,
    err: String,
}

/// A running `serve`.
struct Server {
    process: ServeProcess,
    message: String,
}

impl Shell {
    fn new() -> Self {
        Self { home: tempfile::tempdir().unwrap(), launcher: Vec::new() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// `line` is split at spaces. `ringmaster` stands for the binary under test.
    fn command(&self, line: &str) -> Command {
        let words = self.launcher.iter().map(String::as_str).chain(line.split(' '));
        let mut words = words.map(|word| if word == "ringmaster" { env!("CARGO_BIN_EXE_ringmaster") } else { word });
        let mut command = Command::new(words.next().unwrap());
        command.args(words).env_clear().env("HOME", self.home.path()).env("PATH", std::env::var_os("PATH").unwrap());
        // The thresholds of `doctor` must not depend on the disk of the machine that runs the tests.
        command.env("RINGMASTER__STORAGE__RESERVE", "1MiB").current_dir(self.home.path()).stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        let output = self.command(line).output().unwrap();
        let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
        CommandOutput { code: output.status.code().unwrap(), out: text(output.stdout), err: text(output.stderr) }
    }

    #[track_caller]
    fn expect(&self, line: &str, code: i32, text: &str) -> CommandOutput {
        let result = self.run(line);
        assert!(result.code == code && (result.out.contains(text) || result.err.contains(text)), "{line}: {result:#?}");
        result
    }

    /// Runs `ringmaster serve FOLDER OPTIONS` and waits for its start message.
    fn serve(&self, folder: &str, options: &str) -> Server {
        let mut command = self.command(format!("ringmaster serve {folder} {options}").trim_end());
        let process = ServeProcess::start(&mut command);
        Server { message: process.stdout(), process }
    }

    /// The exit code and the results of a `doctor` command.
    fn doctor(&self, line: &str) -> (i32, Vec<Value>) {
        let result = self.run(&format!("{line} --json"));
        let report: Value = serde_json::from_str(&result.out).unwrap_or_else(|_| panic!("{line}: {result:#?}"));
        (result.code, report["checks"].as_array().unwrap().clone())
    }

    /// Runs a `doctor` command, which must report each of `expected`: a check, a status, and a part of the message or
    /// fix.
    #[track_caller]
    fn assert_doctor_reports(&self, line: &str, expected: &[(&str, &str, &str)]) {
        let (code, results) = self.doctor(line);
        for (check, status, text) in expected {
            let is_match = |result: &&Value| result["check"] == *check && result["status"] == *status;
            let found = results.iter().filter(is_match).find(|result| result.to_string().contains(text));
            let found = found.unwrap_or_else(|| panic!("{line}: no {status} {check} with {text:?}: {results:#?}"));
            assert_eq!(found["fix"].is_string(), matches!(*status, "failed" | "warning"), "{found}");
        }
        let has = |status: &str| results.iter().any(|result| result["status"] == status);
        assert_eq!(code, if has("failed") { 1 } else { 4 * i32::from(has("warning")) }, "{results:#?}");
    }
}

impl Server {
    /// The value of a line of the start message.
    #[track_caller]
    fn startup_field(&self, label: &str) -> &str {
        let value = self.message.lines().find_map(|line| line.strip_prefix(label));
        value.unwrap_or_else(|| panic!("no {label} in {}", self.message)).trim()
    }

    fn log(&self) -> String {
        self.process.stderr()
    }
}

/// The first of the ports for one `serve`, and their reservation.
fn ports() -> (u16, Vec<Port>) {
    let ports = ServeProcess::ports();
    (ports[0].number(), ports)
}
