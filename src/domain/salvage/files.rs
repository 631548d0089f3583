//! Removes the versions whose data is lost, and recounts versions, properties and usage.

use super::contents::count_reference;
use super::rows::Salvage;
use crate::record::Record;
use crate::rows::{Content, Entry, EntryKind, File, FileVersion, OldVersion, PropertyTotals, Usage};
use crate::tables::{self, keys};
use crate::{Fault, FileId, Table, UserId, Version};

pub(super) fn reconcile(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    salvage.retain(Table::Versions, |salvage, key, value| {
        let ((id, number), old) = (keys::read_version(key)?, OldVersion::from_bytes(value)?);
        let entry = tables::entry(salvage.store, id)?;
        let is_older = entry.as_ref().and_then(Entry::file).is_some_and(|file| number < file.current.version);
        if is_older && has_data(salvage, &old.file)? {
            return tables::put_version(salvage.store, id, &old).map(|()| true);
        }
        salvage.report_at(id, &format!("version {number} is lost")).map(|()| false)
    })?;
    salvage.retain(Table::Entries, |salvage, _, value| {
        let mut entry = Entry::from_bytes(value)?;
        let id = entry.file_id;
        if let EntryKind::File(file) = &mut entry.kind {
            if !reconcile_file(salvage, id, file)? {
                salvage.lost_names.insert(id, (entry.parent, entry.name));
                return Ok(false);
            }
            entry.deleted = file.current.marker;
        }
        let mut sum = PropertyTotals::default();
        tables::properties(salvage.store, id)?.iter().for_each(|property| sum.add(&property.name, &property.value));
        if std::mem::replace(&mut entry.properties, sum.stored()).is_some_and(|recorded| recorded != sum) {
            salvage.report_at(id, "some of its properties are lost")?;
        }
        tables::put_entry(salvage.store, &entry).map(|()| true)
    })?;
    for table in [Table::Properties, Table::Patched] {
        salvage
            .retain(table, |salvage, key, _| Ok(tables::entry(salvage.store, keys::read_name(key)?.0)?.is_some()))?;
    }
    Ok(())
}

/// Whether the content of a version is complete. If so, this counts the reference.
fn has_data(salvage: &mut Salvage<'_>, version: &FileVersion) -> Result<bool, Fault> {
    let fits = |content: &Content| content.fits(version.size, version.sha256);
    Ok(version.marker || count_reference(salvage, (version.content_id, 1), fits)?)
}

/// Returns whether the file has a version left.
fn reconcile_file(salvage: &mut Salvage<'_>, id: FileId, file: &mut File) -> Result<bool, Fault> {
    if !has_data(salvage, &file.current)? {
        let Some(previous) = tables::versions_below(salvage.store, id, file.current.version, 1)?.pop() else {
            return salvage.report_at(id, "the file is lost").map(|()| false);
        };
        salvage
            .report_at(id, &format!("the current version is lost; version {} replaces it", previous.file.version))?;
        tables::delete_version(salvage.store, id, &previous)?;
        file.highest = file.highest.max(Some(file.current.version));
        (file.current, file.kept) = (FileVersion { shared: 0, ..previous.file }, file.kept.saturating_sub(1));
    }
    let (recorded, null, mut below) = (file.kept, file.null_version.take(), file.current.version);
    (file.kept, file.oldest) = (0, Version(0));
    while let Some(old) = tables::versions_below(salvage.store, id, below, 1)?.pop() {
        below = old.file.version;
        (file.kept, file.oldest) = (file.kept + 1, below);
        if null == Some(below) && file.current.is_versioned() {
            file.null_version = null;
        }
    }
    if file.kept < recorded {
        salvage.report_at(id, &format!("{} of its {recorded} old versions are left", file.kept))?;
    }
    if file.last_fence > tables::last_fence(salvage.store)? {
        tables::put_last_fence(salvage.store, file.last_fence)?;
    }
    Ok(true)
}

pub(super) fn count_usage(salvage: &mut Salvage<'_>) -> Result<(), Fault> {
    salvage.each(Table::Usage, |salvage, key, value| {
        let (user, old) = (UserId(keys::read_u64(key, Table::Usage)?), Usage::from_bytes(value)?);
        let limits = Usage { max_bytes: old.max_bytes, max_files: old.max_files, ..Usage::default() };
        let usage = if salvage.payer(user)? == user { limits } else { Usage::default() };
        tables::put_usage(salvage.store, user, &usage)
    })?;
    salvage.each(Table::Entries, |salvage, _, value| {
        let entry = Entry::from_bytes(value)?;
        let Some(file) = entry.file() else { return Ok(()) };
        charge(salvage, entry.owner, |it| {
            (it.bytes, it.files) = (it.bytes.saturating_add(file.current.size), it.files + 1)
        })
    })?;
    salvage.each(Table::Versions, |salvage, key, value| {
        let Some(entry) = tables::entry(salvage.store, keys::read_version(key)?.0)? else { return Ok(()) };
        let bytes = OldVersion::from_bytes(value)?.file.charged();
        charge(salvage, entry.owner, |usage| usage.bytes = usage.bytes.saturating_add(bytes))
    })?;
    salvage.each(Table::Contents, |salvage, _, value| {
        let content = Content::from_bytes(value)?;
        match content.counted {
            Some(counted) if salvage.payer(counted.user)? == counted.user => {
                charge(salvage, counted.user, |it| it.patch_bytes = it.patch_bytes.saturating_add(content.size()))
            }
            _ => Ok(()),
        }
    })
}

fn charge(salvage: &mut Salvage<'_>, owner: UserId, add: impl FnOnce(&mut Usage)) -> Result<(), Fault> {
    let payer = salvage.payer(owner)?;
    let mut usage = tables::usage(salvage.store, payer)?;
    add(&mut usage);
    tables::put_usage(salvage.store, payer, &usage)
}
