//! The error of damaged or unreadable storage.

use std::fmt;

/// The storage, or what is stored, is broken. Never an answer to a user: during `apply` it stops the process,
/// because a replica that goes on without a change that the others made has parted from them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault(pub String);

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "storage fault: {}", self.0)
    }
}

impl std::error::Error for Fault {}
