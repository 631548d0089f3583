//! Skipping of tests that need more than the machine has: root, a program, or a kernel feature.

use std::fs::File;
use std::io::Write as _;

/// Either variable turns a skipped test into a failure. An empty value counts as unset.
const NO_SKIP: [&str; 2] = ["CI", "RINGMASTER_TEST_NO_SKIP"];
/// Names a file that collects skipped tests, because test runners hide the output of tests that pass.
const SKIP_LOG: &str = "RINGMASTER_TEST_SKIP_LOG";

/// Reports that the current test is skipped because `wanted` is not available, and why. The caller then returns.
///
/// # Panics
/// If `CI` or `RINGMASTER_TEST_NO_SKIP` is set.
#[track_caller]
pub fn skip(wanted: &str, why: &str) {
    let why = why.split_whitespace().collect::<Vec<_>>().join(" ");
    let reason = format!("{wanted} is not available: {}", why.trim_end_matches('.'));
    let variable = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
    if let Some(name) = NO_SKIP.into_iter().find(|name| variable(name).is_some()) {
        panic!("{reason}. {name} is set, so this test may not be skipped: run scripts/test as root, or unset {name}");
    }
    let thread = std::thread::current();
    let name = thread.name().filter(|name| *name != "main").map(|name| format!(" {name}")).unwrap_or_default();
    let line = format!("SKIPPED{name}: {reason}\n");
    // `eprintln!` would be captured by libtest and discarded.
    drop(std::io::stderr().write_all(format!("\n{line}").as_bytes()));
    if let Some(log) = variable(SKIP_LOG) {
        let log = File::options().create(true).append(true).open(log);
        log.and_then(|mut log| log.write_all(line.as_bytes())).expect("the log of skipped tests is writable");
    }
}
