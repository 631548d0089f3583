//! The conditions of a request that changes something, translated into what the commit checks.
//!
//! A command can require that an entry is absent, exists, or is at one of some versions. Most conditions translate
//! directly. The others are evaluated against the current entry, and the commit then requires exactly that version: a
//! concurrent change makes the request fail with 412, and never lets it pass a false condition.

use super::{ClientETag, ConditionOutcome, ETag, ETagCondition, RequestConditions};
use ringmaster_directory::error::{ApiError, ApiResult};
use ringmaster_directory::service::files::StoreTarget;
use ringmaster_domain::response::Stat;
use ringmaster_domain::terms::{Etag, LockProof, PathRef, Precondition, ReplaceConditions};
use ringmaster_domain::{FileId, Version};
use ringmaster_protocol::problem::Code;

/// The state that a change requires of its target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedEntry {
    Anything,
    Absent,
    Present(Precondition),
}

impl ExpectedEntry {
    const EXISTS: Self = Self::Present(Precondition { exists: true, one_of: Vec::new() });

    fn one_of(tags: impl IntoIterator<Item = ETag>) -> Self {
        let one_of = tags.into_iter().map(|tag| Etag { file_id: tag.file_id, version: tag.version }).collect();
        Self::Present(Precondition { exists: false, one_of })
    }

    /// The error for a condition that is false.
    pub(crate) fn failed() -> ApiError {
        ApiError::new(
            Code::VersionConflict,
            "the If-Match, If-None-Match or If-Unmodified-Since condition is not met, and nothing was changed: read \
             the entry again",
        )
    }

    /// Also requires this version.
    pub(crate) fn and_version(self, seen: Etag) -> Self {
        let is_allowed = self.allows(Some((seen.file_id, Some(seen.version))));
        Self::one_of(is_allowed.then_some(ETag { file_id: seen.file_id, version: seen.version }))
    }

    /// Whether an entry meets the expectation. `None` means that no entry exists.
    pub(crate) fn holds(&self, stat: Option<&Stat>) -> bool {
        self.allows(stat.map(|stat| (stat.file_id, stat.content.as_ref().map(|content| content.version))))
    }

    fn allows(&self, entry: Option<(FileId, Option<Version>)>) -> bool {
        match (self, entry) {
            (Self::Anything, _) | (Self::Absent, None) => true,
            (Self::Absent, Some(_)) | (Self::Present(_), None) => false,
            (Self::Present(wanted), Some((file_id, version))) => {
                wanted.exists || version.is_some_and(|version| wanted.one_of.contains(&Etag { file_id, version }))
            }
        }
    }

    /// The precondition of a command that needs an existing entry. `Absent` becomes an empty list, which no entry
    /// matches.
    pub(crate) fn precondition(self) -> Option<Precondition> {
        match self {
            Self::Anything => None,
            Self::Absent => Some(Precondition { exists: false, one_of: Vec::new() }),
            Self::Present(precondition) => Some(precondition),
        }
    }

    /// The target of a write that creates or replaces a file. With `Absent`, an existing file is reported as
    /// `AlreadyExists`, which the caller turns into [`Self::failed`].
    pub(crate) fn target(self, at: PathRef, lock: Option<LockProof>) -> StoreTarget {
        match self {
            Self::Absent => StoreTarget::New(at),
            other => StoreTarget::Replacing(at, ReplaceConditions { precondition: other.precondition(), lock }),
        }
    }
}

impl RequestConditions {
    /// Translates the conditions, or returns `None` if the result depends on the current entry. `unmodified_since` is
    /// the `If-Unmodified-Since` date in seconds. `If-Modified-Since` and `If-Range` apply only to reads (RFC 9110,
    /// sections 13.1.3 and 13.1.5).
    pub(crate) fn expected(&self, unmodified_since: Option<u64>) -> Option<ExpectedEntry> {
        // A tag that is not in this server's format matches no file, so `If-None-Match` can ignore it.
        let excluded: Vec<ETag> = match &self.if_none_match {
            Some(ETagCondition::Any) if self.if_match.is_some() => return Some(ExpectedEntry::one_of([])),
            Some(ETagCondition::Any) => return Some(ExpectedEntry::Absent),
            Some(ETagCondition::List(list)) => list.iter().filter_map(ClientETag::parsed).collect(),
            None => Vec::new(),
        };
        match &self.if_match {
            Some(ETagCondition::List(list)) => {
                let strong = list.iter().filter(|tag| !tag.weak).filter_map(ClientETag::parsed);
                Some(ExpectedEntry::one_of(strong.filter(|tag| !excluded.contains(tag))))
            }
            Some(ETagCondition::Any) => excluded.is_empty().then_some(ExpectedEntry::EXISTS),
            None => (excluded.is_empty() && unmodified_since.is_none()).then_some(ExpectedEntry::Anything),
        }
    }

    /// Evaluates conditions for which [`Self::expected`] has no translation. `current` is the entry with its
    /// `Last-Modified` in seconds.
    ///
    /// # Errors
    /// When a condition is false.
    pub(crate) fn expected_of(
        &self,
        unmodified_since: Option<u64>,
        current: Option<(&Stat, u64)>,
    ) -> ApiResult<ExpectedEntry> {
        let Some((stat, modified)) = current else {
            return Ok(if self.if_match.is_some() { ExpectedEntry::EXISTS } else { ExpectedEntry::Absent });
        };
        if self.if_match.is_none() && unmodified_since.is_some_and(|since| modified > since) {
            return Err(ExpectedEntry::failed());
        }
        // A directory has no tag for `If-None-Match` to exclude.
        let Some(content) = &stat.content else { return Ok(ExpectedEntry::EXISTS) };
        let tag = ETag { file_id: stat.file_id, version: content.version };
        match self.evaluate(Some(tag), false) {
            ConditionOutcome::Proceed => Ok(ExpectedEntry::one_of([tag])),
            ConditionOutcome::NotModified | ConditionOutcome::Failed => Err(ExpectedEntry::failed()),
        }
    }
}
