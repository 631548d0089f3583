//! Queries for how long old versions and deleted entries are retained.

use super::Asked;
use crate::rows::Retention;
use crate::rules;
use crate::stop::{Stop, settle};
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
pub fn retention(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Asked<RetentionStat> {
    settle(stat(store, user, file))
}

fn stat(store: &dyn ReadStore, user: UserId, file: &FileRef) -> Result<RetentionStat, Stop> {
    let reached = rules::reach(store, user, file)?;
    let (file_id, policy) = (reached.entry.file_id, tables::policy(store)?);
    // Versioning replaces retention: it keeps every version, and a delete marker takes the place of the trash.
    let rules::Retained { versions_keep, versions_ms, trash_ms } = match rules::history(store, reached.directories())? {
        Some(_) => rules::Retained { versions_keep: u32::MAX, versions_ms: u64::MAX, trash_ms: 0 },
        None => rules::retained(store, &policy, reached.directories())?,
    };
    let own = tables::retention(store, file_id)?.unwrap_or_default();
    Ok(RetentionStat { file_id, path: reached.path, own, versions_keep, versions_ms, trash_ms })
}

/// The directories of a user's tree that have their own retention settings, sorted by path. The trash is excluded.
///
/// # Errors
/// When the storage fails.
pub fn retentions(store: &dyn ReadStore, user: UserId) -> Asked<Vec<RetentionStat>> {
    settle(all(store, user))
}

fn all(store: &dyn ReadStore, user: UserId) -> Result<Vec<RetentionStat>, Stop> {
    rules::caller(store, user)?;
    let mut found = Vec::new();
    for (id, _) in tables::retentions(store)?.into_iter().filter(|(_, row)| row.owner == user) {
        if let Ok(one) = settle(stat(store, user, &FileRef::Id(id)))? {
            found.push(one);
        }
    }
    found.sort_unstable_by(|one, other| one.path.cmp(&other.path));
    Ok(found)
}
