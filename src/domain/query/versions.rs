//! Queries for old versions, the trash and quota usage.

use super::cursor::{CursorKind, PageCursor};
use super::object_versions::{check_file_history, no_version};
use super::{MAX_PAGE, QueryResult};
use crate::iam::Action;
use crate::response::Stat;
use crate::rows::{Entry, File, FileVersion, Usage};
use crate::rule_error::{RuleError, reject, split_rejection};
use crate::rules::{self, EntryDescriber, ResolvedEntry};
use crate::tables::{self, keys};
use crate::terms::{FileRef, Policy};
use crate::{ClusterTime, Fault, FileId, FilePath, ReadStore, RejectionKind, Sha256, UserId, Version, WallTime};

/// The expiry date (9999-01-01) that is reported for a version that is kept indefinitely. The date cannot be omitted,
/// because existing clients treat a version without one as the current version.
const INDEFINITELY: WallTime = WallTime(253_370_764_800_000);

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionStat {
    pub version: Version,
    pub size: u64,
    /// `None` if the digest is unknown, as after a multipart upload.
    pub sha256: Option<Sha256>,
    pub content_type: String,
    /// A username.
    pub made_by: String,
    pub made_at: WallTime,
    /// Until when it is kept: `None` for the current version, and the year 9999 if a versioned bucket keeps it
    /// indefinitely.
    pub kept_until: Option<WallTime>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionPage {
    /// The newest first.
    pub versions: Vec<VersionStat>,
    pub next: Option<String>,
}

/// An entry in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrashStat {
    pub file_id: FileId,
    /// The path from which the entry was deleted.
    pub path: FilePath,
    /// The size in bytes; `None` for a directory.
    pub size: Option<u64>,
    /// A username.
    pub deleted_by: String,
    pub deleted_at: WallTime,
    pub kept_until: WallTime,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrashPage {
    /// In order of deletion, oldest first.
    pub entries: Vec<TrashStat>,
    pub next: Option<String>,
}

/// A user's usage and quota. A limit of 0 means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct UsageStat {
    pub bytes: u64,
    pub files: u64,
    pub max_bytes: u64,
    pub max_files: u64,
}

/// Resolves a file and checks that the user may read its history. Old versions may hold data that a reader was not
/// meant to see.
fn resolve_for_history(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
) -> Result<(ResolvedEntry, File), RuleError> {
    let resolved = rules::resolve(store, user, file)?;
    let Some(file) = resolved.entry.file().cloned() else {
        return Err(reject(RejectionKind::InvalidRequest, "this is a directory: only files have versions"));
    };
    check_file_history(store, user, &resolved)?;
    rules::check_not_denied(store, user, &resolved, Action::GetObjectVersion)?;
    Ok((resolved, file))
}

/// The versions of a file, the newest first. Delete markers are left out, so a page may be short and still have a
/// successor.
///
/// # Errors
/// When the storage fails.
pub fn versions(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> QueryResult<VersionPage> {
    split_rejection(version_page(store, user, file, cursor, limit.clamp(1, MAX_PAGE)))
}

fn version_page(
    store: &dyn ReadStore,
    user: UserId,
    file: &FileRef,
    cursor: Option<&str>,
    limit: usize,
) -> Result<VersionPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Versions, cursor)?;
    let (resolved, file) = resolve_for_history(store, user, file)?;
    rules::denied_operations::check_version_listing(store, user, &resolved)?;
    let mut describer = EntryDescriber::new(store);
    let mut page = VersionPage::default();
    let mut below = Version(cursor.from);
    if cursor.from == 0 {
        below = file.current.version;
        page.versions.push(version_stat(&mut describer, file.current, resolved.entry.modified_at, None)?);
    }
    let remaining = limit - page.versions.len();
    let mut older = tables::versions_below(store, resolved.entry.file_id, below, remaining + 1)?;
    if older.len() > remaining {
        older.truncate(remaining);
        let last = older.last().map_or(below, |last| last.file.version);
        page.next = Some(PageCursor::new(CursorKind::Versions, last.0, Vec::new()).write());
    }
    for old in older.into_iter().filter(|old| !old.file.marker) {
        let kept_until = Some(if old.expires() { old.wall_until } else { INDEFINITELY });
        page.versions.push(version_stat(&mut describer, old.file, old.made_at, kept_until)?);
    }
    Ok(page)
}

fn version_stat(
    describer: &mut EntryDescriber<'_>,
    file: FileVersion,
    made_at: WallTime,
    kept_until: Option<WallTime>,
) -> Result<VersionStat, Fault> {
    Ok(VersionStat {
        version: file.version,
        size: file.size,
        sha256: file.sha256,
        content_type: file.content_type,
        made_by: describer.username(file.made_by)?,
        made_at,
        kept_until,
    })
}

/// A file as it was in one of its versions, for a read.
///
/// # Errors
/// When the storage fails.
pub fn stat_version(store: &dyn ReadStore, user: UserId, file: &FileRef, version: Version) -> QueryResult<Stat> {
    split_rejection(find_version(store, user, file, version))
}

fn find_version(store: &dyn ReadStore, user: UserId, file: &FileRef, version: Version) -> Result<Stat, RuleError> {
    let mut describer = EntryDescriber::new(store);
    // Read access is enough to request the current version by its number.
    let resolved = rules::resolve(store, user, file)?;
    let is_current = resolved.entry.file().is_some_and(|file| file.current.version == version);
    let mut stat = describer.stat(&resolved.entry, resolved.path, resolved.access)?;
    if !is_current {
        let (resolved, _) = resolve_for_history(store, user, file)?;
        let old = tables::version(store, resolved.entry.file_id, version)?;
        let old = old.filter(|old| !old.file.marker).ok_or_else(no_version)?;
        rules::denied_operations::check_old_version(store, user, &resolved, &old.file)?;
        stat.content = Some(describer.content(&old.file)?);
        stat.modified_at = old.made_at;
    }
    Ok(stat)
}

/// The entries in a user's trash, including those that others deleted from the user's tree.
///
/// # Errors
/// When the storage fails.
pub fn trash(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> QueryResult<TrashPage> {
    split_rejection(trash_page(store, user, cursor, limit.clamp(1, MAX_PAGE)))
}

fn trash_page(store: &dyn ReadStore, user: UserId, cursor: Option<&str>, limit: usize) -> Result<TrashPage, RuleError> {
    let cursor = PageCursor::read(CursorKind::Trash, cursor)?;
    rules::logged_in_account(store, user)?;
    let from = cursor.after.first().and_then(|id| id.parse().ok()).map(FileId);
    let from = from.map(|file| keys::after(&keys::trashed(user, ClusterTime(cursor.from), file)));
    let mut rows = tables::trash_of(store, user, &from.unwrap_or_default(), limit + 1)?;
    let mut page = TrashPage::default();
    if rows.len() > limit {
        rows.truncate(limit);
        page.next = rows.last().map(|(deleted_at, file, _)| {
            PageCursor::new(CursorKind::Trash, deleted_at.0, vec![file.0.to_string()]).write()
        });
    }
    let mut describer = EntryDescriber::new(store);
    for (_, file_id, row) in rows {
        let entry = tables::entry(store, file_id)?;
        page.entries.push(TrashStat {
            file_id,
            path: row.path,
            size: entry.as_ref().and_then(Entry::file).map(|file| file.current.size),
            deleted_by: describer.username(row.deleted_by)?,
            deleted_at: row.wall_deleted_at,
            kept_until: row.wall_until,
        });
    }
    Ok(page)
}

/// A user's usage and quota.
///
/// # Errors
/// When the storage fails.
pub fn usage(store: &dyn ReadStore, user: UserId) -> Result<UsageStat, Fault> {
    Ok(UsageStat::of(&tables::usage(store, user)?, &tables::policy(store)?))
}

impl UsageStat {
    pub(super) fn of(usage: &Usage, policy: &Policy) -> Self {
        Self {
            bytes: usage.bytes,
            files: usage.files,
            max_bytes: usage.max_bytes.unwrap_or(policy.quota_bytes),
            max_files: usage.max_files.unwrap_or(policy.quota_files),
        }
    }
}
