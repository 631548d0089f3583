//! Why a request, a key or a setting failed.

use std::fmt;

pub(crate) type Result<T> = std::result::Result<T, ImportError>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ImportSide {
    Source,
    Destination,
}

#[derive(Clone, Debug)]
pub enum ImportError {
    /// An S3 error that a retry would not change. The response to a `HEAD` request has no code.
    Refused {
        side: ImportSide,
        status: u16,
        code: String,
        message: String,
    },
    /// No complete response, a server error or throttling. A write may have taken effect.
    Unavailable(ImportSide, String),
    /// The destination cannot store the item, or the source's response is not understood.
    Unsupported(String),
    /// The item needs confirmation with the option that the message names.
    Unconfirmed(String),
    /// The item was changed at the destination.
    Conflict(String),
    /// The two sides are not equal.
    Differs(String),
    Journal(String),
}

impl ImportError {
    pub(crate) fn source_changed() -> Self {
        Self::Differs("it changed at the source during the import: repeat the import".to_owned())
    }

    pub(crate) const fn status(&self) -> u16 {
        if let Self::Refused { status, .. } = self { *status } else { 0 }
    }

    pub(crate) fn code(&self) -> &str {
        if let Self::Refused { code, .. } = self { code } else { "" }
    }

    /// Whether all further keys would fail in the same way.
    pub(crate) fn is_fatal(&self) -> bool {
        matches!(self, Self::Journal(_))
            || self.status() == 507
            || matches!(self.code(), "InvalidAccessKeyId" | "ExpiredToken" | "NoSuchBucket" | "RequestTimeTooSkewed")
    }
}

impl fmt::Display for ImportSide {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if *self == Self::Source { "the source" } else { "the destination" })
    }
}

impl fmt::Display for ImportError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused { side, status, code, .. } if code.is_empty() => {
                write!(out, "{side} refused the request with status {status}")
            }
            Self::Refused { side, code, message, .. } => write!(out, "{side} refused the request ({code}): {message}"),
            Self::Unavailable(side, reason) => write!(out, "{side} is unavailable: {reason}"),
            Self::Unsupported(text)
            | Self::Unconfirmed(text)
            | Self::Conflict(text)
            | Self::Differs(text)
            | Self::Journal(text) => out.write_str(text),
        }
    }
}

impl std::error::Error for ImportError {}
