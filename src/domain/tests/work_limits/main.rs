//! The work of commands and pages under the worst legal input. This is a program of its own, so that the benchmark is
//! quick to build with optimisation.

#![allow(clippy::disallowed_types, reason = "tests are not replicated")]

mod benchmark;
mod bounds;
#[allow(dead_code, reason = "shared with the other tests of this crate")]
#[path = "../cases/cluster.rs"]
mod cluster;
mod fixture;
