//! Sets `RINGMASTER_VERSION`, the text of `--version`: the package version and the commit.
//!
//! The commit comes from `RINGMASTER_COMMIT`, or else from git. Development builds do not ask git, because every commit
//! would then relink every test program.

use std::env;
use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=RINGMASTER_COMMIT");
    let source = match env::var("RINGMASTER_COMMIT") {
        Ok(commit) if !commit.is_empty() => commit,
        _ if env::var("PROFILE").is_ok_and(|profile| profile == "debug") => "development build".to_owned(),
        _ => checked_out_commit().unwrap_or_else(|| "unknown commit".to_owned()),
    };
    println!("cargo::rustc-env=RINGMASTER_VERSION={} ({source})", env!("CARGO_PKG_VERSION"));
}

fn checked_out_commit() -> Option<String> {
    // An unpacked source archive may lie inside an unrelated repository.
    git(&["ls-files", "--error-unmatch", "build.rs"])?;
    // The reflog changes whenever HEAD moves, also when HEAD names a branch.
    let reflog = git(&["rev-parse", "--git-path", "logs/HEAD"])?;
    if Path::new(&reflog).exists() {
        println!("cargo::rerun-if-changed={reflog}");
    }
    git(&["rev-parse", "--short=8", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
