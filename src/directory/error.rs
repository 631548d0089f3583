//! Errors returned to clients, with a public message and a cause that is only logged. Each API translates them into its
//! protocol.

use std::time::Duration;

use ringmaster_consensus::{PeerRequestError, ProposeError, ReadError};
use ringmaster_domain::{Outcome, PathError, Rejection, RejectionKind};
use ringmaster_protocol::problem::Code;

/// The notice, in status lines and errors, that safe mode prevents stored data from being erased.
pub(crate) const SAFE_MODE_IS_ON: &str =
    "safe mode is on, so deleted data still uses disk space: see `ringmaster safe-mode status`";

/// A refused or failed request. `detail` is for the client and says what to do; `cause` is for the log alone.
#[derive(Clone, Debug)]
pub struct ApiError {
    pub code: Code,
    pub detail: String,
    pub cause: Option<String>,
    /// How long the client should wait before a retry. It is set if the wait is long, or if `code` alone does not tell
    /// the client to retry.
    pub retry_after: Option<Duration>,
}

pub type ApiResult<T> = Result<T, ApiError>;

impl ApiError {
    pub fn new(code: Code, detail: impl Into<String>) -> Self {
        Self { code, detail: detail.into(), cause: None, retry_after: None }
    }

    pub fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::InvalidRequest, detail)
    }

    /// A body that was interrupted or has stalled. `Retry-After` tells a client that the request itself may be valid.
    pub fn incomplete_body(detail: impl Into<String>) -> Self {
        Self::invalid(detail).retry_after(Duration::ZERO)
    }

    pub fn internal(cause: impl ToString) -> Self {
        Self::new(
            Code::Internal,
            "internal server error: try again, or ask an admin to search the node's log for this request id",
        )
        .because(cause)
    }

    /// The outcome does not match its command, which is a bug.
    pub(crate) fn unexpected(outcome: &Outcome) -> Self {
        Self::internal(format!("the command had an unexpected outcome: {outcome:?}"))
    }

    pub fn no_leader() -> Self {
        Self::new(
            Code::NoLeader,
            "the cluster currently has no leader, and nothing was changed: try again in a second. If most directory \
             nodes are lost permanently, see `ringmaster cluster recover --help`",
        )
    }

    /// A read has passed its deadline. This is reported as `Overloaded`, because clients of every release retry its
    /// status, 503.
    pub fn timed_out() -> Self {
        let detail = "the request timed out on this node, and nothing was changed: try again, or use another node";
        Self::new(Code::Overloaded, detail).because("the request took too long")
    }

    /// This node cannot read its state because of a disk failure or corruption. The client should try another node.
    pub(crate) fn cannot_read(cause: impl ToString) -> Self {
        let cause = cause.to_string();
        tracing::error!(cause, "this node cannot read its state: check its disk, or replace the node");
        let detail = "this node cannot read its disk, and nothing was changed: try again on another node";
        Self::new(Code::NoLeader, detail).because(cause)
    }

    /// It is not yet known whether the change was applied.
    pub fn unknown() -> Self {
        Self::new(
            Code::OutcomeUnknown,
            "the change may or may not have been made: check the result, or retry with the same idempotency key",
        )
    }

    /// `nodes` lists the nodes whose free space is below the disk reserve.
    pub(crate) fn directory_full(nodes: &str) -> Self {
        Self::new(
            Code::DirectoryFull,
            format!(
                "the disks of the directory nodes are nearly full ({nodes}), and nothing was changed: delete files, or \
                 ask an admin to free space on those nodes. Until then, only requests that free space are accepted"
            ),
        )
    }

    /// Sets the delay after which the client should retry.
    pub(crate) fn retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = Some(wait);
        self
    }

    /// Adds a cause, which is logged but not sent to the client.
    pub fn because(mut self, cause: impl ToString) -> Self {
        self.cause = Some(cause.to_string());
        self
    }
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> Self {
        let code = match rejection.kind {
            RejectionKind::InvalidRequest => Code::InvalidRequest,
            RejectionKind::InvalidPath => Code::InvalidPath,
            RejectionKind::Unauthenticated => Code::Unauthenticated,
            RejectionKind::Forbidden => Code::Forbidden,
            RejectionKind::NotFound => Code::NotFound,
            RejectionKind::AlreadyExists => Code::AlreadyExists,
            RejectionKind::NotEmpty => Code::NotEmpty,
            RejectionKind::VersionConflict => Code::VersionConflict,
            RejectionKind::IdempotencyKeyReused => Code::IdempotencyKeyReused,
            RejectionKind::Locked => Code::Locked,
            RejectionKind::TooManyRequests => Code::TooManyRequests,
            RejectionKind::NoFileServer => Code::NoFileServer,
            RejectionKind::StorageFull => Code::StorageFull,
            RejectionKind::QuotaExceeded => Code::QuotaExceeded,
            RejectionKind::Restoring => Code::Restoring,
            RejectionKind::TooLarge => Code::TooLarge,
            RejectionKind::ChangeUnderWay => Code::ChangeUnderWay,
            RejectionKind::Astray => Code::DataCorrupt,
            RejectionKind::OutcomeUnknown => return Self::unknown().because(rejection.detail),
            RejectionKind::StaleReceipt | RejectionKind::StaleState => {
                return Self::new(Code::NoFileServer, "the file servers changed during the request: try again")
                    .because(rejection.detail);
            }
        };
        Self::new(code, rejection.detail)
    }
}

impl From<PathError> for ApiError {
    fn from(error: PathError) -> Self {
        Self::new(Code::InvalidPath, error.0)
    }
}

impl From<ProposeError> for ApiError {
    fn from(error: ProposeError) -> Self {
        let cause = error.to_string();
        match error {
            ProposeError::OutcomeUnknown(_) => Self::unknown(),
            ProposeError::Refused(cause) if cause.starts_with(ringmaster_consensus::CORRUPT_STATE) => {
                Self::cannot_read(cause)
            }
            ProposeError::Refused(cause) => Self::invalid(cause),
            ProposeError::Full(nodes) => Self::directory_full(&nodes),
            ProposeError::NoLeader(_) | ProposeError::Stopped(_) => Self::no_leader(),
        }
        .because(cause)
    }
}

impl From<ReadError> for ApiError {
    fn from(error: ReadError) -> Self {
        let cause = error.to_string();
        match error {
            ReadError::Fault(_) => Self::cannot_read(cause),
            ReadError::Lagging(_) => Self::timed_out().because(cause),
            ReadError::NoLeader(_) | ReadError::Stopped(_) => Self::no_leader().because(cause),
        }
    }
}

impl From<PeerRequestError> for ApiError {
    fn from(error: PeerRequestError) -> Self {
        Self::no_leader().because(error)
    }
}
