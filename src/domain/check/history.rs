//! Checks deleted names, version ids and object locks. A deleted name is an entry of a versioned bucket that is kept
//! only for its history: a file whose current version is a delete marker, or a directory of such files.

use super::InvariantReport;
use crate::attributes::VersionAttributes;
use crate::rows::{Entry, FileVersion, REAP_PARENT};
use crate::{Fault, ReadStore, Version, rules, tables};

pub(super) fn entry(report: &mut InvariantReport<'_>, store: &dyn ReadStore, entry: &Entry) -> Result<(), Fault> {
    let id = entry.file_id;
    if entry.deleted {
        deleted(report, store, entry)?;
    }
    let Some(file) = entry.file() else {
        return object_lock(report, store, entry, entry.folder_attributes(), Version(0));
    };
    report.expect("files_are_deleted_by_their_markers", entry.deleted == file.current.marker, || format!("file {id}"));
    let unused = file.highest.is_none_or(|highest| highest > file.current.version);
    report.expect("version_numbers_are_not_reused", unused, || format!("file {id}: {file:?}"));
    if let Some(null) = file.null_version {
        let holds = file.current.is_versioned() && tables::version(store, id, null)?.is_some();
        report.expect("files_have_one_null_version", holds, || format!("file {id}: {file:?}"));
    }
    version(report, store, entry, &file.current)
}

fn deleted(report: &mut InvariantReport<'_>, store: &dyn ReadStore, entry: &Entry) -> Result<(), Fault> {
    let id = entry.file_id;
    let above = rules::ancestors(store, entry)?;
    // A permanently deleted folder is no longer in its bucket, but keeps its deleted names until the reaper removes it
    // in the background.
    let top = above.last().map(|top| tables::entry(store, *top)).transpose()?.flatten();
    let versioned =
        top.is_some_and(|top| top.parent == REAP_PARENT) || rules::history(store, above.into_iter())?.is_some();
    report.expect("deleted_names_are_in_versioned_buckets", versioned, || format!("entry {id}"));
    let live = tables::child(store, entry.parent, &entry.name)?.map(|id| tables::entry(store, id)).transpose()?;
    let unique = live.flatten().is_none_or(|live| live.is_directory() != entry.is_directory());
    report.expect("names_have_one_history", unique, || format!("entry {id} is named {:?}", entry.name));
    let unreachable = !tables::has_children(store, id)?
        && tables::grantees(store, id, 1)?.is_empty()
        && tables::locks(store, id)?.is_empty();
    report.expect("deleted_entries_have_nothing_live", unreachable, || format!("entry {id}"));
    Ok(())
}

/// A version with an object lock is in a bucket that enforces it, and so neither in the trash nor waiting for the
/// reaper.
pub(super) fn version(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    entry: &Entry,
    version: &FileVersion,
) -> Result<(), Fault> {
    object_lock(report, store, entry, version.attributes.as_deref(), version.version)
}

fn object_lock(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    entry: &Entry,
    attributes: Option<&VersionAttributes>,
    version: Version,
) -> Result<(), Fault> {
    if !attributes.is_some_and(VersionAttributes::has_object_lock) {
        return Ok(());
    }
    let history = rules::history(store, rules::ancestors(store, entry)?.into_iter())?;
    let bucket = history.filter(|history| history.object_lock.is_some());
    let bucket = bucket.map(|history| tables::entry(store, history.bucket)).transpose()?.flatten();
    let holds = bucket.map(|bucket| rules::is_top_level(store, &bucket)).transpose()? == Some(true);
    report
        .expect("object_locks_are_in_their_buckets", holds, || format!("version {version} of file {}", entry.file_id));
    Ok(())
}
