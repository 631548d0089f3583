//! The JSON of safe mode, in which no stored copy is deleted, and the log positions that nodes exchange with file
//! servers. A file server that has seen a later position than the directory has reveals a *rewind*: a rollback of the
//! directory's log.

use serde::{Deserialize, Serialize};

/// The response of `GET /safe-mode` and `POST /admin/safe-mode`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SafeModeResponse {
    pub on: bool,
    /// Why it is on, oldest first.
    pub causes: Vec<SafeModeCause>,
    /// Copies of deleted, replaced or moved data that are still on their disks.
    pub released_copies: u64,
    /// Copies in quarantine: they belong to no file in the index.
    pub orphans: u64,
    pub orphan_bytes: u64,
    /// The number of orphans that were stored before a directory node restarted, and so may result from an unnoticed
    /// rollback. They stay until an admin confirms the index by turning safe mode off. That request also works if safe
    /// mode is already off.
    #[serde(default)]
    pub unconfirmed_orphans: u64,
    /// How long an orphan is kept after it was found, in milliseconds.
    pub quarantine_ms: u64,
    /// The counts cover only the first 100,000 copies.
    pub truncated: bool,
}

/// One reason why safe mode is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SafeModeCause {
    /// `operator`, `replicas_disagree`, `recovered`, `index_restored`, `directory_behind` or `too_many_orphans`. Later
    /// releases may add reasons.
    pub reason: String,
    pub detail: String,
}

/// The body of `POST /admin/safe-mode`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct SafeModeChange {
    pub on: bool,
    /// With `on`: a note of at most 1,000 bytes, which every user can read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// If `on` is false: the reasons for safe mode that the caller has reviewed. The request is refused if safe mode
    /// has any other reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accept: Option<Vec<String>>,
}

impl SafeModeChange {
    /// Turns safe mode on.
    pub const fn on(note: Option<String>) -> Self {
        Self { on: true, note, accept: None }
    }

    /// Turns safe mode off, unless it has a cause that `seen` does not have.
    pub fn off(seen: &SafeModeResponse) -> Self {
        Self { on: false, note: None, accept: Some(seen.causes.iter().map(|cause| cause.reason.clone()).collect()) }
    }
}

/// The header in which a directory node says what a deletion is based on: [`LogPosition::to_header`] of the index that
/// lists the copies as garbage, or [`OWN_COPIES`]. Releases before schema 2 neither send nor read it.
pub const LOG_POSITION: &str = "ringmaster-log-position";
/// The value of [`LOG_POSITION`] when a node deletes the copies of a write that it has abandoned. That decision does
/// not rely on the index, so a rewind cannot make it wrong.
pub const OWN_COPIES: &str = "none";

/// A position in the directory's log: the body and the response of a file server's `POST /log-position`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogPosition {
    /// Rises whenever an operator accepts that the log was rewound. It is compared first.
    pub era: u64,
    /// A committed log index.
    pub index: u64,
}

impl LogPosition {
    pub const fn new(era: u64, index: u64) -> Self {
        Self { era, index }
    }

    /// `ERA-INDEX`, in decimal.
    pub fn to_header(self) -> String {
        format!("{}-{}", self.era, self.index)
    }

    /// The inverse of [`Self::to_header`].
    pub fn from_header(text: &str) -> Option<Self> {
        let (era, index) = text.split_once('-')?;
        Some(Self::new(era.parse().ok()?, index.parse().ok()?))
    }
}
