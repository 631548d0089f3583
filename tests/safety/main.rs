//! Single faults and disasters against real processes: no acknowledged file is lost, and every disaster has a recovery
//! procedure.

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print what they measured")]

mod growth;
mod last_copy;
mod once;
mod packs;
mod rebalance;
mod recover;
mod replicas;
mod safe_mode;
