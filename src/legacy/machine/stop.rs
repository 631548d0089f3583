use super::{Fault, Rejection, RejectionKind};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum LegacyRuleError {
    Rejected(Rejection),
    Fault(Fault),
}

impl From<Fault> for LegacyRuleError {
    fn from(fault: Fault) -> Self {
        Self::Fault(fault)
    }
}

pub(crate) fn reject(kind: RejectionKind, detail: impl Into<String>) -> LegacyRuleError {
    LegacyRuleError::Rejected(Rejection { kind, detail: detail.into() })
}

pub(crate) fn require(holds: bool, kind: RejectionKind, detail: &str) -> Result<(), LegacyRuleError> {
    if holds { Ok(()) } else { Err(reject(kind, detail)) }
}

pub(crate) fn settle<T>(result: Result<T, LegacyRuleError>) -> Result<Result<T, Rejection>, Fault> {
    match result {
        Ok(value) => Ok(Ok(value)),
        Err(LegacyRuleError::Rejected(rejection)) => Ok(Err(rejection)),
        Err(LegacyRuleError::Fault(fault)) => Err(fault),
    }
}
