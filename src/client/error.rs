//! The errors of directory calls.

use std::fmt;
use std::io;

use ringmaster_protocol::problem::{Code, Problem};

/// A failed call. `Display` gives one readable sentence, which never contains a token, ticket or password.
#[derive(Debug)]
pub struct ClientError {
    kind: ClientErrorKind,
    message: String,
    /// An earlier attempt may have taken effect, and so may have caused this error.
    pub(super) after_unknown: bool,
    /// The reason for unavailability, if the last node contacted gave one.
    reported_code: Option<Code>,
}

/// Classifies an error by the conclusion that the caller can draw.
#[derive(Debug)]
pub enum ClientErrorKind {
    /// A node rejected the request: nothing was done, and a retry would be refused too.
    Refused(Box<Problem>),
    /// Nothing was done: no node could serve the request before the deadline.
    Unavailable,
    /// The change may have been applied. Retry it with the same idempotency key to find out.
    OutcomeUnknown { key: String },
    /// The caller's arguments cannot be sent.
    Usage,
    /// Local I/O failed, or a response is invalid.
    Local(io::ErrorKind),
}

impl ClientError {
    const fn new(kind: ClientErrorKind, message: String) -> Self {
        Self { kind, message, after_unknown: false, reported_code: None }
    }

    pub(super) fn refused(problem: Problem) -> Self {
        let message = if problem.detail.is_empty() { problem.title.clone() } else { problem.detail.clone() };
        Self::new(ClientErrorKind::Refused(Box::new(problem)), message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ClientErrorKind::Unavailable, message.into())
    }

    /// An `Unavailable` error with the code that a node reported.
    pub(super) fn unavailable_with_code(reported_code: Option<Code>, message: impl Into<String>) -> Self {
        Self { reported_code, ..Self::unavailable(message) }
    }

    pub(super) fn outcome_unknown(key: impl Into<String>, message: impl Into<String>) -> Self {
        Self::new(ClientErrorKind::OutcomeUnknown { key: key.into() }, message.into())
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::new(ClientErrorKind::Usage, message.into())
    }

    pub(super) fn local(context: impl fmt::Display, error: &io::Error) -> Self {
        Self::new(ClientErrorKind::Local(error.kind()), format!("{context}: {error}"))
    }

    pub(super) fn untrusted(message: impl Into<String>) -> Self {
        Self::new(ClientErrorKind::Local(io::ErrorKind::InvalidData), message.into())
    }

    pub const fn kind(&self) -> &ClientErrorKind {
        &self.kind
    }

    /// The node's error, if a node refused the request.
    pub fn problem(&self) -> Option<&Problem> {
        match &self.kind {
            ClientErrorKind::Refused(problem) => Some(problem),
            _ => None,
        }
    }

    /// Whether the error is local, or a transient refusal that leaves no idempotency record. Such an error says nothing
    /// about other attempts of the same change.
    pub(super) fn is_attempt_specific(&self) -> bool {
        let transient = [Code::TooManyRequests, Code::ChecksumMismatch];
        matches!(self.kind, ClientErrorKind::Local(_))
            || self.problem().is_some_and(|problem| problem.status >= 500)
            || self.code().is_some_and(|code| transient.contains(&code))
    }

    /// The stable code of a refusal or of temporary unavailability. `None` for other errors and for codes unknown to
    /// this build.
    pub fn code(&self) -> Option<Code> {
        self.problem().map_or(self.reported_code, |problem| Code::parse(&problem.code))
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ClientError {}
