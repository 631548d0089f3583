//! The shared harness of tests and benchmarks: clusters of real `ringmaster` processes, network partitions, and
//! stand-ins for the peers of one component.
//!
//! The harness depends on no server crate. It reads stored files with its own parsers, so that a format change cannot
//! pass unnoticed. Start with [`Cluster`].

#![allow(clippy::print_stdout, clippy::print_stderr, reason = "tests print seeds and the logs of failed processes")]
#![allow(clippy::disallowed_methods, reason = "the harness is never simulated")]

mod bytes;
mod cluster;
pub mod connection_flood;
pub mod identity_provider;
pub mod namespaces;
mod packed;
mod process;
pub mod replicas;
pub mod rng;
pub mod scripted;
mod serve;
mod setup;
pub mod tls;
pub mod trailer;
mod waiting;

use std::time::Duration;

pub use self::bytes::{files_below, sha256};
pub use self::cluster::*;
pub use self::packed::*;
pub use self::process::{Port, Process, this_release};
pub use self::serve::ServeProcess;
pub use self::setup::Setup;
pub use self::waiting::{until, within};
pub use ringmaster_testkit::random::noise;

/// How long a test waits for a condition. It is generous because machines are shared.
pub const DEADLINE: Duration = Duration::from_secs(60);
