//! Tests of the state machine through its public interface, in memory.

#![allow(clippy::disallowed_types, reason = "tests are not replicated")]

mod cases;
mod faults;
mod model;
mod plan;
mod scenarios;
