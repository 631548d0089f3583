//! Tests of real file servers, with a stand-in for the directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "tests use the real machine")]

mod blobs;
mod durability;
mod incarnations;
mod integrity;
mod inventory;
mod log_position;
mod membership;
mod support;
