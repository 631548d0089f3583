//! The error type of rules. It lets `?` propagate both rejections and storage faults, and `split_rejection` separates
//! them again.

use super::{Fault, Rejection, RejectionKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// The request is refused, which is a normal result.
    Rejected(Rejection),
    /// The storage is broken.
    Fault(Fault),
}

impl From<Fault> for Stop {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A rejection. `detail` is one sentence that tells the user what to do next.
pub(crate) fn reject(kind: RejectionKind, detail: impl Into<String>) -> Stop {
    Stop::Rejected(Rejection { kind, detail: detail.into() })
}

/// The rejection for an inconsistent index. It is not a storage fault: the rows were readable and every node has the
/// same ones, so only this request fails and the cluster continues.
pub(crate) fn astray(what: impl std::fmt::Display) -> Stop {
    reject(
        RejectionKind::Astray,
        format!("{what}: the index is inconsistent; ask an admin to run `ringmaster verify` on a stopped node"),
    )
}

/// Refuses unless `condition` is true.
pub(crate) fn require(holds: bool, kind: RejectionKind, detail: &str) -> Result<(), Stop> {
    if holds { Ok(()) } else { Err(reject(kind, detail)) }
}

pub(crate) fn settle<T>(result: Result<T, Stop>) -> Result<Result<T, Rejection>, Fault> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(Stop::Rejected(rejection)) => Ok(Err(rejection)),
        Err(Stop::Fault(fault)) => Err(fault),
    }
}
