//! The error type of rules. It lets `?` propagate both rejections and storage faults, and `split_rejection` separates
//! them again.

use super::{Fault, Rejection, RejectionKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RuleError {
    /// The request is refused, which is a normal result.
    Rejected(Rejection),
    /// The storage is broken.
    Fault(Fault),
}

impl From<Fault> for RuleError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

/// A rejection. `detail` is one sentence that tells the user what to do next.
pub(crate) fn reject(kind: RejectionKind, detail: impl Into<String>) -> RuleError {
    RuleError::Rejected(Rejection { kind, detail: detail.into() })
}

/// The rejection for an inconsistent index. It is not a storage fault: the rows were readable and every node has the
/// same ones, so only this request fails and the cluster continues.
pub(crate) fn inconsistent(problem: impl std::fmt::Display) -> RuleError {
    reject(
        RejectionKind::Astray,
        format!("{problem}: the index is inconsistent; ask an admin to run `ringmaster verify` on a stopped node"),
    )
}

/// Refuses unless `condition` is true.
pub(crate) fn require(condition: bool, kind: RejectionKind, detail: &str) -> Result<(), RuleError> {
    if condition { Ok(()) } else { Err(reject(kind, detail)) }
}

pub(crate) fn split_rejection<T>(result: Result<T, RuleError>) -> Result<Result<T, Rejection>, Fault> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(RuleError::Rejected(rejection)) => Ok(Err(rejection)),
        Err(RuleError::Fault(fault)) => Err(fault),
    }
}
