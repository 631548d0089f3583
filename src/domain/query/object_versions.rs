//! Versions of files as S3 sees them: by version id, and including delete markers and files whose current version is a
//! delete marker.

use std::fmt;

use super::QueryResult;
use crate::response::{AccessLevel, Stat};
use crate::rows::{Entry, File, FileVersion, VersionId};
use crate::rule_error::{RuleError, reject, require, split_rejection};
use crate::rules::{self, EntryDescriber, ResolvedEntry};
use crate::terms::{Etag, PathRef};
use crate::{AccessScope, Fault, FileId, ReadStore, RejectionKind, UserId, Version, WallTime};

/// A version of an object, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ObjectVersion {
    /// The file with this version's content and time. Delete markers and folder objects have no content.
    pub stat: Stat,
    pub id: VersionId,
    /// Names this version in a precondition.
    pub etag: Etag,
    pub is_marker: bool,
    pub is_latest: bool,
}

impl ObjectVersion {
    /// The only version of an object that has no versioning.
    pub(super) fn only(entry: &Entry, stat: Stat) -> Self {
        let version = entry.file().map_or(Version(0), |file| file.current.version);
        let etag = Etag { file_id: entry.file_id, version };
        Self { stat, id: VersionId::Null, etag, is_marker: false, is_latest: true }
    }

    /// One version of the file that `stat` describes.
    pub(super) fn of(
        describer: &mut EntryDescriber<'_>,
        mut stat: Stat,
        file: &File,
        version: &FileVersion,
        created_at: WallTime,
    ) -> Result<Self, Fault> {
        let etag = Etag { file_id: stat.file_id, version: version.version };
        let is_latest = version.version == file.current.version;
        stat.modified_at = created_at;
        if version.marker {
            stat.content = None;
        } else if !is_latest {
            stat.content = Some(describer.content(version)?);
        }
        Ok(Self { stat, id: file.id_of(etag.file_id, etag.version), etag, is_marker: version.marker, is_latest })
    }
}

/// The form that S3 clients see. They store it, so it never changes.
impl fmt::Display for VersionId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => out.write_str("null"),
            Self::Of(Etag { file_id, version }) => write!(out, "{:016x}{:016x}", file_id.0, version.0),
        }
    }
}

/// Whether an entry is, or is in, a bucket whose versioning is enabled or suspended.
pub(super) fn is_versioned(store: &dyn ReadStore, resolved: &ResolvedEntry) -> Result<bool, RuleError> {
    Ok(rules::history(store, resolved.directories())?.is_some())
}

/// Checks that an S3 request may list the old versions in its bucket.
pub(super) fn check_history(store: &dyn ReadStore, access: AccessLevel) -> Result<(), RuleError> {
    check_history_in(store, access, store.scope().and_then(|scope| Some((scope.user, scope.authorized_in?))))
}

pub(super) fn check_file_history(store: &dyn ReadStore, user: UserId, file: &ResolvedEntry) -> Result<(), RuleError> {
    // A deleted file cannot be found by its id, but its bucket can.
    let bucket = store.scope().and_then(|scope| scope.authorized_in).filter(|_| file.entry.deleted);
    check_history_in(store, file.access, Some((user, bucket.unwrap_or(file.entry.file_id))))
}

/// Old versions may hold data that a reader was not meant to see. They are for users with write access and their keys,
/// except links, and for requests that a bucket policy or ACL allows.
fn check_history_in(
    store: &dyn ReadStore,
    access: AccessLevel,
    entry: Option<(UserId, FileId)>,
) -> Result<(), RuleError> {
    let is_allowed = access >= AccessLevel::Write
        || store.scope().is_some_and(AccessScope::is_delegated)
        || entry.map_or(Ok(false), |(user, entry)| rules::key_reads_history(store, user, entry))?;
    let detail = "old versions require write access to the file, and are closed to links and bound read-only keys: ask the \
         owner, or use a key that is not bound to a path";
    require(is_allowed, RejectionKind::Forbidden, detail)
}

pub(super) fn no_version() -> RuleError {
    let detail = "this version does not exist or is no longer retained: check the file's version history";
    reject(RejectionKind::NotFound, detail)
}

/// The version with this id, or else the latest one, of a file that exists or has a delete marker.
///
/// # Errors
/// When the storage fails.
pub fn object_version(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    id: Option<VersionId>,
) -> QueryResult<ObjectVersion> {
    split_rejection(find(store, user, at, id))
}

pub(super) fn find(
    store: &dyn ReadStore,
    user: UserId,
    at: &PathRef,
    id: Option<VersionId>,
) -> Result<ObjectVersion, RuleError> {
    let resolved = rules::find_file(store, user, at)?;
    let file = resolved.entry.file().ok_or_else(rules::not_found)?;
    let found = rules::find_version(store, &resolved.entry, id)?.ok_or_else(no_version)?;
    if found.file.version != file.current.version {
        if !is_versioned(store, &resolved)? {
            return Err(no_version());
        }
        check_file_history(store, user, &resolved)?;
    }
    let mut describer = EntryDescriber::new(store);
    let stat = describer.stat(&resolved.entry, resolved.path.clone(), resolved.access)?;
    Ok(ObjectVersion::of(&mut describer, stat, file, &found.file, found.made_at)?)
}
