//! Checks current and old versions, the trash and each owner's usage.

use super::refs::RefCountDigest;
use super::uploads::{UsageByUser, UsageTotals, quota_owner};
use super::{InvariantReport, history, uploads};
use crate::attributes::VersionAttributes;
use crate::record::Record;
use crate::rows::{Entry, FileVersion, OldVersion, TRASH_PARENT, TrashedEntry, Usage};
use crate::rule_error::split_rejection;
use crate::tables::{self, ExpiryTarget, keys};
use crate::{Fault, FileId, ReadStore, Table, UserId, Version, rules};

/// Returns the references to contents that were found.
pub(super) fn check(report: &mut InvariantReport<'_>) -> Result<RefCountDigest, Fault> {
    let (mut refs, mut sums) = (RefCountDigest::default(), UsageByUser::new());
    report.each(Table::Entries, |report, store, _, value| {
        let entry = Entry::from_bytes(value)?;
        report.expect("posix_attributes_are_valid", entry.has_valid_posix(), || format!("entry {}", entry.file_id));
        let Some(file) = entry.file() else { return Ok(()) };
        report.expect("current_versions_count_in_full", file.current.shared == 0, || format!("file {}", entry.file_id));
        version(report, store, entry.file_id, &file.current)?;
        refs.add(file.current.content_id, u64::from(!file.current.marker));
        let sum = sums.entry(quota_owner(store, entry.owner)?).or_default();
        sum.bytes = sum.bytes.saturating_add(file.current.size);
        sum.files += 1;
        let (mut retained, mut below) = (0, file.current.version);
        loop {
            let page = tables::versions_below(store, entry.file_id, below, 64)?;
            let Some(last) = page.last() else { break };
            (retained, below) = (retained + page.len() as u64, last.file.version);
        }
        let oldest = if retained == 0 { Version(0) } else { below };
        let counted = retained == file.kept && (file.oldest <= oldest) && (retained > 0) == (file.oldest != Version(0));
        report.expect("old_versions_are_counted", counted, || {
            format!(
                "file {} records {} versions from {}, but has {retained} from {oldest}",
                entry.file_id, file.kept, file.oldest
            )
        });
        Ok(())
    })?;
    report.each(Table::Versions, |report, store, key, value| {
        let (id, number) = keys::read_version(key)?;
        let old = OldVersion::from_bytes(value)?;
        refs.add(old.file.content_id, u64::from(!old.file.marker));
        version(report, store, id, &old.file)?;
        let entry = tables::entry(store, id)?;
        let older = entry.as_ref().and_then(Entry::file).is_some_and(|file| number < file.current.version);
        report.expect("old_versions_are_older", older && old.file.version == number, || {
            format!("version {number} of file {id}: {old:?}")
        });
        if let Some(entry) = entry {
            history::version(report, store, &entry, &old.file)?;
            let sum = sums.entry(quota_owner(store, entry.owner)?).or_default();
            sum.bytes = sum.bytes.saturating_add(old.file.charged());
        }
        let ends = store.get(Table::Expiries, &keys::expiry(old.until, &ExpiryTarget::Version(id, number)))?.is_some();
        report.expect("old_versions_end", ends == old.expires(), || format!("version {number} of file {id}"));
        Ok(())
    })?;
    trash(report)?;
    uploads::check(report, &mut refs, &mut sums)?;
    report.each(Table::Usage, |report, _, key, value| {
        let user = UserId(keys::read_u64(key, Table::Usage)?);
        let usage = Usage::from_bytes(value)?;
        let sum = sums.remove(&user).unwrap_or_default();
        let holds = UsageTotals { bytes: usage.bytes, files: usage.files, uploads: usage.uploads } == sum;
        report.expect("usage_adds_up", holds, || {
            format!("user {user} has the recorded usage {usage:?}, but the actual usage {sum:?}")
        });
        Ok(())
    })?;
    // Even an empty file counts, so its owner needs a usage row.
    let uncounted: Vec<_> = sums.keys().collect();
    report
        .expect("usage_adds_up", uncounted.is_empty(), || format!("the usage of users {uncounted:?} is not recorded"));
    Ok(refs)
}

fn version(
    report: &mut InvariantReport<'_>,
    store: &dyn ReadStore,
    id: FileId,
    file: &FileVersion,
) -> Result<(), Fault> {
    report.expect("versions_start_at_one", file.version.0 >= 1, || format!("file {id} is at {}", file.version));
    if file.marker {
        let origin = file.imported().cloned();
        let attributes =
            VersionAttributes { versioned: file.is_versioned(), origin, ..VersionAttributes::default() }.kept();
        let bare = FileVersion { attributes, ..FileVersion::delete_marker(file.version, file.made_by) };
        report.expect("delete_markers_have_no_content", *file == bare, || format!("file {id}: {file:?}"));
        return Ok(());
    }
    let described = split_rejection(rules::check_version_metadata(file))?.is_ok();
    let empty = file.attributes.as_deref() == Some(&VersionAttributes::default());
    report.expect("versions_are_described_within_bounds", described && !empty, || format!("file {id}: {file:?}"));
    let content = tables::content(store, file.content_id)?;
    let holds = content.as_ref().is_some_and(|content| !content.is_dead() && content.fits(file.size, file.sha256));
    report.expect("versions_name_live_contents", holds, || format!("file {id}: {file:?}, {content:?}"));
    Ok(())
}

fn trash(report: &mut InvariantReport<'_>) -> Result<(), Fault> {
    report.each(Table::Trash, |report, store, key, value| {
        let (owner, deleted_at, id) = keys::read_trashed(key)?;
        let row = TrashedEntry::from_bytes(value)?;
        let name = keys::trash_name(deleted_at, id);
        let entry = tables::entry(store, id)?;
        let holds =
            entry.is_some_and(|entry| entry.parent == TRASH_PARENT && entry.owner == owner && entry.name == name);
        report.expect("the_trash_lists_what_is_in_the_bin", holds, || format!("entry {id} of user {owner}"));
        let ending = ExpiryTarget::Trash(owner, deleted_at, id);
        let ends = store.get(Table::Expiries, &keys::expiry(row.until, &ending))?.is_some();
        report.expect("the_trash_ends", ends, || format!("entry {id} of user {owner}"));
        Ok(())
    })
}
