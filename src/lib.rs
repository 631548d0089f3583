//! Ringmaster: a distributed file system whose directory has no single point of failure.
//!
//! This crate is the stable Rust API. To use a cluster from a program, start with [`client::Directory`] and turn off
//! the default `server` feature, which needs RocksDB and a C++ compiler. `docs/use/rust.md` has an example.
//!
//! The code is in the `ringmaster-*` crates beside this file; `docs/develop/architecture.md` describes them. They are
//! internal and may change in any release, as may every item that is hidden from this documentation.

mod facade;

pub use facade::*;
