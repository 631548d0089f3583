//! The error of damaged or unreadable storage.

use std::fmt;

/// A storage failure or corrupt data. It is never a response to a user: during `apply` it stops the process, because a
/// replica that skipped a change would diverge from the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault(pub String);

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "storage fault: {}", self.0)
    }
}

impl std::error::Error for Fault {}
