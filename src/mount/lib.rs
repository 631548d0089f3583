//! A FUSE file system for Linux. It is a client of the HTTP API and knows nothing about the servers' internals.
//!
//! Start with `volume`, which implements the file operations. `kernel` translates FUSE requests into them, `calls` runs
//! each request as a task, and `session` mounts and unmounts.
//!
//! Locks are taken in this order: the lock of a name, the state of an open file, then any synchronous mutex. A kernel
//! notification that drops pages or names waits for requests in flight, so none of these locks may be held while
//! waiting for a notification.
#![cfg(target_os = "linux")]

mod attributes;
mod blocks;
mod cache;
mod calls;
mod dirty;
mod early_upload;
mod inodes;
mod invalidation;
mod kernel;
mod lease;
mod mount_point;
mod open_file;
mod ranges;
mod remote;
mod replies;
mod session;
mod spool;
mod uploader;
mod volume;

pub use session::{MountOptions, MountedFileSystem, mount};

type Result<T, E = fuser::Errno> = std::result::Result<T, E>;
