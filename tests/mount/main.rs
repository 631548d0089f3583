//! `ringmaster mount` on real FUSE mounts of a real cluster. Start with `site.rs`.
//!
//! Only child processes open files on a mount. A hung mount therefore fails its test at a deadline, and no descriptor
//! is inherited by the children of another test, whose `exec` would flush it.

#![cfg(target_os = "linux")]

mod bad_input;
mod crashes;
mod files;
mod large_writes;
mod locks;
mod program;
mod sharing;
mod site;
mod tools;
