//! The errors of directory calls.

use std::fmt;
use std::io;

use ringmaster_protocol::problem::{Code, Problem};

/// A failed call. `Display` gives one readable sentence, which never contains a token, ticket or password.
#[derive(Debug)]
pub struct ClientError {
    kind: ErrorKind,
    message: String,
    /// An earlier attempt may have taken effect, and so may have caused this error.
    pub(super) after_unknown: bool,
    /// The reason for unavailability, if the last node contacted gave one.
    said: Option<Code>,
}

/// Classifies an error by the conclusion that the caller can draw.
#[derive(Debug)]
pub enum ErrorKind {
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
    const fn of(kind: ErrorKind, message: String) -> Self {
        Self { kind, message, after_unknown: false, said: None }
    }

    pub(super) fn refused(problem: Problem) -> Self {
        let message = if problem.detail.is_empty() { problem.title.clone() } else { problem.detail.clone() };
        Self::of(ErrorKind::Refused(Box::new(problem)), message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Unavailable, message.into())
    }

    /// An `Unavailable` error with the code that a node reported.
    pub(super) fn not_now(said: Option<Code>, message: impl Into<String>) -> Self {
        Self { said, ..Self::unavailable(message) }
    }

    pub(super) fn outcome_unknown(key: impl Into<String>, message: impl Into<String>) -> Self {
        Self::of(ErrorKind::OutcomeUnknown { key: key.into() }, message.into())
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Usage, message.into())
    }

    pub(super) fn local(what: impl fmt::Display, error: &io::Error) -> Self {
        Self::of(ErrorKind::Local(error.kind()), format!("{what}: {error}"))
    }

    pub(super) fn untrusted(message: impl Into<String>) -> Self {
        Self::of(ErrorKind::Local(io::ErrorKind::InvalidData), message.into())
    }

    pub const fn kind(&self) -> &ErrorKind {
        &self.kind
    }

    /// The node's error, if a node refused the request.
    pub fn problem(&self) -> Option<&Problem> {
        match &self.kind {
            ErrorKind::Refused(problem) => Some(problem),
            _ => None,
        }
    }

    /// Whether the error is local, or a transient refusal that leaves no idempotency record. Such an error says nothing
    /// about other attempts of the same change.
    pub(super) fn is_of_one_attempt(&self) -> bool {
        let momentary = [Code::TooManyRequests, Code::ChecksumMismatch];
        matches!(self.kind, ErrorKind::Local(_))
            || self.problem().is_some_and(|problem| problem.status >= 500)
            || self.code().is_some_and(|code| momentary.contains(&code))
    }

    /// The stable code of a refusal or of temporary unavailability. `None` for other errors and for codes unknown to
    /// this build.
    pub fn code(&self) -> Option<Code> {
        self.problem().map_or(self.said, |problem| Code::parse(&problem.code))
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for ClientError {}
