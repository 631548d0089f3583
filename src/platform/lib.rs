//! Access to the local machine: time and randomness, tasks, files, and hashing.
//!
//! This crate knows nothing about clusters. Servers reach the machine only through [`clock`], [`task`] and [`fs`], so
//! that the simulator can replace it. Start with [`host`].

pub mod clock;
pub mod crc;
pub mod erased;
pub mod hashing;
pub mod host;
pub mod local;
pub mod shell;
pub mod text;

pub use host::{fs, network, task};
