//! The error type of commands: a message, hints for the next step, and an exit code.

use std::fmt;
use std::io;

use serde::ser::{Serialize, SerializeStruct as _, Serializer};

use ringmaster_client::{ClientError, ClientErrorKind};
use ringmaster_protocol::problem::Code;

/// The exit code of a failed command. A command with several errors exits with the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum CliExitCode {
    /// The cluster or the local system refused the operation. A retry would fail the same way.
    Refused,
    Usage,
    /// The cluster did not respond, or it is unknown whether the change was applied.
    Unavailable,
    Interrupted,
    Terminated,
}

impl CliExitCode {
    pub(super) const fn code(self) -> u8 {
        match self {
            Self::Refused => 1,
            Self::Usage => 2,
            Self::Unavailable => 3,
            // The codes that a shell reports for a program killed by SIGINT or SIGTERM.
            Self::Interrupted => 130,
            Self::Terminated => 143,
        }
    }
}

#[derive(Debug)]
pub(super) struct CliError {
    pub(super) exit: CliExitCode,
    message: String,
    hints: Vec<String>,
    code: Option<&'static str>,
}

impl CliError {
    /// The error of a command that needs the server code.
    #[cfg(not(feature = "server"))]
    pub(super) fn client_only(action: &str) -> Self {
        Self::usage(format!("this is a client-only build of ringmaster, which cannot {action}"))
            .hint("install the full program, or build it without --no-default-features")
    }

    pub(super) fn new(exit: CliExitCode, message: impl Into<String>) -> Self {
        Self { exit, message: message.into(), hints: Vec::new(), code: None }
    }

    pub(super) fn usage(message: impl Into<String>) -> Self {
        Self::new(CliExitCode::Usage, message)
    }

    pub(super) fn refused(message: impl Into<String>) -> Self {
        Self::new(CliExitCode::Refused, message)
    }

    pub(super) fn unavailable(message: impl Into<String>) -> Self {
        Self::new(CliExitCode::Unavailable, message)
    }

    pub(super) fn local(subject: impl fmt::Display, error: &io::Error) -> Self {
        let refused = Self::refused(format!("{subject}: {error}"));
        match io_hint(error.kind()) {
            Some(hint) => refused.hint(hint),
            None => refused,
        }
    }

    #[must_use]
    pub(super) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hints.push(hint.into());
        self
    }

    /// Removes the hints, for a command where the error code's default hint does not apply.
    #[must_use]
    pub(super) fn without_hints(mut self) -> Self {
        self.hints.clear();
        self
    }

    /// Prefixes the message with the argument that the error is about.
    #[must_use]
    pub(super) fn about(mut self, subject: impl fmt::Display) -> Self {
        self.message = format!("{subject}: {}", self.message);
        self
    }

    /// Sets a problem code that [`Code`] lacks.
    #[must_use]
    pub(super) const fn with_code(mut self, code: &'static str) -> Self {
        self.code = Some(code);
        self
    }

    pub(super) fn is(&self, code: Code) -> bool {
        self.code == Some(code.as_str())
    }
}

impl fmt::Display for CliError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "error: {}", self.message)?;
        self.hints.iter().try_for_each(|hint| write!(f, "\nhint: {hint}"))
    }
}

impl Serialize for CliError {
    /// Serializes `error`, the `code` if a node returned one, `hints`, and the resulting `exit` code.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("error", 4)?;
        fields.serialize_field("error", &self.message)?;
        fields.serialize_field("code", &self.code)?;
        fields.serialize_field("hints", &self.hints)?;
        fields.serialize_field("exit", &self.exit.code())?;
        fields.end()
    }
}

impl From<anyhow::Error> for CliError {
    fn from(error: anyhow::Error) -> Self {
        Self::refused(format!("{error:#}"))
    }
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        let exit = match error.kind() {
            ClientErrorKind::Refused(_) | ClientErrorKind::Local(_) => CliExitCode::Refused,
            ClientErrorKind::Unavailable | ClientErrorKind::OutcomeUnknown { .. } => CliExitCode::Unavailable,
            ClientErrorKind::Usage => CliExitCode::Usage,
        };
        let hints = hint_for(&error).into_iter().collect();
        Self { exit, message: error.to_string(), hints, code: error.code().map(Code::as_str) }
    }
}

/// Converts the error of a request that names something by id, and adds `hint` if that does not exist.
pub(super) fn if_not_found(hint: &'static str) -> impl Fn(ClientError) -> CliError {
    move |error| {
        let error = CliError::from(error);
        if error.is(Code::NotFound) { error.hint(hint) } else { error }
    }
}

/// Returns a hint for local I/O errors whose message does not suggest a remedy.
const fn io_hint(kind: io::ErrorKind) -> Option<&'static str> {
    match kind {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            Some("free up space on that disk, or choose another one")
        }
        io::ErrorKind::ReadOnlyFilesystem => Some("choose a writable location"),
        io::ErrorKind::BrokenPipe => Some("the program that was reading the pipe has exited: restart both"),
        io::ErrorKind::ResourceBusy => Some("stop the program that uses it; if it is a disk, unmount it"),
        _ => None,
    }
}

fn hint_for(error: &ClientError) -> Option<String> {
    let hint = match error.kind() {
        ClientErrorKind::Unavailable => {
            "check that the cluster is running, and that --url or RINGMASTER_URL points to it"
        }
        ClientErrorKind::OutcomeUnknown { .. } => {
            "check whether the change was applied (ringmaster stat, ls or locks) before you retry"
        }
        ClientErrorKind::Local(kind) => io_hint(*kind)?,
        ClientErrorKind::Usage => return None,
        ClientErrorKind::Refused(problem) => match error.code()? {
            Code::Unauthenticated => "log in with: ringmaster login USERNAME",
            Code::Locked => {
                "pass the lock's token with --lock-token, or wait until the lock expires (ringmaster stat \
                 shows when)"
            }
            Code::NotEmpty => "to delete a directory and its contents, use: ringmaster rm -r",
            Code::QuotaExceeded => {
                "`ringmaster du` shows your usage; `ringmaster trash empty` frees the space of deleted files"
            }
            Code::ChecksumMismatch => "try again: the data was corrupted in transit, or the file changed",
            Code::VersionConflict => "`ringmaster stat` shows the current version",
            Code::DataCorrupt | Code::Internal => {
                return Some(format!("search the directory nodes' logs for request {}", problem.request_id));
            }
            _ => return None,
        },
    };
    Some(hint.to_owned())
}
