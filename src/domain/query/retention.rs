//! Queries for how long old versions and deleted entries are retained.

use super::QueryResult;
use crate::rows::Retention;
use crate::rule_error::{RuleError, split_rejection};
use crate::rules;
use crate::terms::FileRef;
use crate::{FileId, FilePath, ReadStore, UserId, tables};

/// An entry's own and effective retention settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionStat {
    pub file_id: FileId,
    pub path: FilePath,
    /// A directory's own settings. Empty for a file.
    pub own: Retention,
    /// This field and the next two are the effective values for a file, or for a directory's children.
    pub versions_keep: u32,
    pub versions_ms: u64,
    pub trash_ms: u64,
}

impl RetentionStat {
    /// Whether it describes a versioned bucket, the only place that keeps versions without a time limit.
    pub const fn is_versioned(&self) -> bool {
        self.versions_ms == u64::MAX
    }
}

/// The retention settings of a file, or of a directory's children.
///
/// # Errors
/// When the storage fails.
pub fn retention(store: &dyn ReadStore, user: UserId, file: &FileRef) -> QueryResult<RetentionStat> {
    split_rejection(stat(store, user, file))
}

fn stat(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<RetentionStat, RuleError> {
    let resolved = rules::resolve(store, user, file)?;
    let (file_id, policy) = (resolved.entry.file_id, tables::policy(store)?);
    // Versioning replaces retention: it keeps every version, and a delete marker takes the place of the trash.
    let rules::EffectiveRetention { versions_keep, versions_ms, trash_ms } =
        match rules::history(store, resolved.directories())? {
            Some(_) => rules::EffectiveRetention { versions_keep: u32::MAX, versions_ms: u64::MAX, trash_ms: 0 },
            None => rules::effective_retention(store, &policy, resolved.directories())?,
        };
    let own = tables::retention(store, file_id)?.unwrap_or_default();
    Ok(RetentionStat { file_id, path: resolved.path, own, versions_keep, versions_ms, trash_ms })
}

/// The directories of a user's tree that have their own retention settings, sorted by path. The trash is excluded.
///
/// # Errors
/// When the storage fails.
pub fn retentions(store: &dyn ReadStore, user: UserId) -> QueryResult<Vec<RetentionStat>> {
    split_rejection(all(store, user))
}

fn all(store: &dyn ReadStore, user: UserId) -> Result<Vec<RetentionStat>, RuleError> {
    rules::caller(store, user)?;
    let mut found = Vec::new();
    for (id, _) in tables::retentions(store)?.into_iter().filter(|(_, row)| row.owner == user) {
        if let Ok(one) = split_rejection(stat(store, user, &FileRef::Id(id)))? {
            found.push(one);
        }
    }
    found.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}
