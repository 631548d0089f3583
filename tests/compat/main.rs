//! The compatibility gate: the current build must open the data, and keep the interfaces, of every release in
//! `tests/compat/releases`.
//!
//! `scripts/freeze-release` writes those folders, and `docs/develop/compatibility.md` has the rules. When a test here
//! fails, change the code: a frozen release is never regenerated to make a test pass.

#![allow(clippy::print_stderr, reason = "a failed test prints the logs of its processes")]

mod data;
mod interfaces;
mod legacy_interfaces;
mod live_upgrade;
mod protocols;
mod release;
