//! Proves that a test can fail: reruns it in a process with an injected bug, and checks the reason for the failure.
//!
//! The bug is named in the environment of that process, so the directory nodes and file servers that it starts inherit
//! it.

#![allow(clippy::print_stdout, reason = "tests print what they measured")]

use std::fs::File;
use std::io::{Read as _, Seek as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};

use ringmaster_types::injected_bug::{self, InjectedBug};

/// The environment variable that names the injected bug.
const BUG_VARIABLE: &str = "RINGMASTER__TEST__PLANT";
/// Prefix of the variables that scale tests up. They are unset, because a bug must be caught at the smallest size.
const SIZE_PREFIX: &str = "RINGMASTER_TEST_";
const SEED: &str = "RINGMASTER_TEST_SEED";
/// This variable is preserved: a bug must be caught with both packed and unpacked copies.
const PACK_BELOW: &str = "RINGMASTER_TEST_PACK_BELOW";
/// Far longer than any rerun test takes, even if it waits for several conditions.
const TIMEOUT: Duration = Duration::from_secs(600);
/// How much of the end of a failed test's output is shown.
const MAX_SHOWN_BYTES: usize = 4_000;

/// Injects the bug named in the environment, for tests that run the product in-process. Returns whether a bug is named.
pub fn inject_from_env() -> bool {
    let Ok(name) = std::env::var(BUG_VARIABLE) else { return false };
    injected_bug::set(name.parse().expect("the name of a bug"));
    true
}

/// The complete names of the tests in this binary.
pub fn test_names() -> Vec<String> {
    let listed = Command::new(std::env::current_exe().expect("this binary has a path")).arg("--list").output();
    let listed = String::from_utf8(listed.expect("this binary starts again").stdout).expect("UTF-8");
    listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect()
}

/// Runs the test `name` of this binary with a bug. The test must fail and print one of `messages`: a failure for
/// another reason proves nothing.
pub fn expect_caught(bug: InjectedBug, name: &str, messages: &[&str]) {
    assert!(test_names().iter().any(|test| test == name), "this binary has no test named {name}");
    let mut output = tempfile::tempfile().expect("a temporary file");
    let began = Instant::now();
    let status = run(bug, name, &output);
    let mut printed = Vec::new();
    output.rewind().and_then(|()| output.read_to_end(&mut printed)).expect("what it printed can be read");
    let printed = String::from_utf8_lossy(&printed);
    let mut from = printed.len().saturating_sub(MAX_SHOWN_BYTES);
    while !printed.is_char_boundary(from) {
        from += 1;
    }
    let end = &printed[from..];
    assert!(!status.success(), "{name} passes with the bug {bug}: nothing has caught it\n{end}");
    let line = printed.lines().find(|line| messages.iter().any(|message| line.contains(message)));
    let line = line.unwrap_or_else(|| panic!("{name} failed with the bug {bug}, but not by {messages:?}\n{end}"));
    let line: String = line.chars().take(200).collect();
    println!("{bug} is caught by {name} in {:.1} s: {line}", began.elapsed().as_secs_f64());
}

fn run(bug: InjectedBug, name: &str, output: &File) -> ExitStatus {
    let handle = || Stdio::from(output.try_clone().expect("a handle of it"));
    let mut command = Command::new(std::env::current_exe().expect("this binary has a path"));
    for (variable, _) in std::env::vars_os() {
        if variable.to_string_lossy().starts_with(SIZE_PREFIX) && variable != SEED && variable != PACK_BELOW {
            command.env_remove(variable);
        }
    }
    let mut child = command
        .args([name, "--exact", "--nocapture", "--test-threads=1"])
        .env(BUG_VARIABLE, bug.name())
        .env_remove("PROPTEST_CASES")
        .env("RUST_BACKTRACE", "0")
        .stdin(Stdio::null())
        .stdout(handle())
        .stderr(handle())
        .process_group(0)
        .spawn()
        .expect("this binary starts again");
    let began = Instant::now();
    loop {
        if let Some(status) = child.try_wait().expect("its status is known") {
            return status;
        }
        if began.elapsed() > TIMEOUT {
            // Kills the whole process group.
            let _ = Command::new("kill").args(["-9", "--", &format!("-{}", child.id())]).status();
            let _ = child.wait();
            panic!("{name} came to no end with the bug {bug}");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}
