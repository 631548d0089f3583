//! The version of the stored formats that a cluster uses.

use std::fmt;

use crate::Fault;

/// A format version: the commands, fields and tables that may be used. A cluster's schema is replicated and only
/// increases, by a command, once all members have promised to support the next version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Schema(pub u64);

impl Schema {
    /// The schema of the first release.
    pub const FIRST: Self = Self(1);
    /// Adds safe mode, the quarantine of orphans, replica checks and `min_copies`.
    pub const SECOND: Self = Self(2);
    /// Adds the redundancy rules for machines and zones, write-offs of lost data, and lower bounds for new ids, which
    /// prevent their reuse after a rollback.
    pub const THIRD: Self = Self(3);
    /// The newest schema that this release supports.
    pub const NEWEST: Self = if cfg!(feature = "next-schema") { Self(4) } else { Self::THIRD };

    /// The schema of the `next-schema` example.
    #[cfg(feature = "next-schema")]
    #[doc(hidden)]
    pub const EXAMPLE: Self = Self(4);

    /// The next schema.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The fault for a schema that this release does not support.
    #[doc(hidden)]
    pub fn unknown(self, place: &str) -> Fault {
        Fault(format!(
            "{place} uses schema {self}, but this release supports schema {}: run the same release as the other \
             directory nodes, or a newer one",
            Self::NEWEST
        ))
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Default for Schema {
    fn default() -> Self {
        Self::FIRST
    }
}

super::declare::transparent!(Schema, u64);
