//! Selects and orders the index rows that a restore sends, skipping rows whose data is damaged. A content is the stored
//! data of a file version. A file that was patched (modified in place) has a tree of contents.

use std::collections::{BTreeMap, BTreeSet};

use super::keys::RestoreDataKeys;
use ringmaster_backup::{BackupFileFault, BackupIndex, MAX_LISTED_FAULTS, damaged_nodes, each_node, unused_contents};
use ringmaster_client::restored_row;
use ringmaster_domain::restored::{BackupRow, TABLES, decode_row, without_damaged};
use ringmaster_domain::rows::{Entry, EntryKind, OldVersion};
use ringmaster_domain::{ContentId, FileId, Table, Version};
use ringmaster_protocol::restore::EncodedRow;
use ringmaster_types::record::Record as _;

const MAX_BATCH_ROWS: usize = ringmaster_domain::terms::MAX_RESTORED_ROWS;
/// A batch is sent once it has this many bytes of base64, far below the limit for a JSON body.
const MAX_BATCH_BYTES: usize = 512 * 1024;

/// Maximum tree nodes per request. Each node also updates the rows of up to 12 children.
const MAX_BATCH_NODES: usize = 50;

/// The contents, files and versions that a restore skips.
#[derive(Default)]
pub(super) struct RestoreExclusions {
    /// Contents that are damaged, or that no restored version references.
    pub(super) contents: BTreeSet<ContentId>,
    /// Files of which every version is damaged.
    files: BTreeSet<FileId>,
    /// Files in versioned buckets whose current version is damaged, but which have intact older ones. A delete marker
    /// replaces the damaged version.
    hidden: BTreeSet<FileId>,
    /// Files outside versioned buckets with a damaged current version, each with its newest intact version, which
    /// becomes current.
    reverted: BTreeMap<FileId, OldVersion>,
    /// Old versions that are damaged.
    versions: BTreeSet<(FileId, Version)>,
    /// The data keys, which determine the access keys that can be restored.
    secrets: Option<RestoreDataKeys>,
}

impl RestoreExclusions {
    /// # Errors
    /// When the index cannot be read.
    pub(super) fn new(
        index: &BackupIndex,
        damaged: BTreeSet<ContentId>,
        secrets: RestoreDataKeys,
    ) -> anyhow::Result<Self> {
        let mut skipped = Self { contents: damaged, secrets: Some(secrets), ..Self::default() };
        if skipped.contents.is_empty() {
            return Ok(Self { contents: unused_contents(index, |_, _| false)?, ..skipped });
        }
        let nodes = damaged_nodes(index, |id| skipped.contents.contains(&id))?;
        skipped.contents.extend(nodes.into_keys());
        let mut versioned = BTreeSet::new();
        index.each_version(|file, version, current| {
            if current && skipped.contents.contains(&version.content_id) {
                skipped.files.insert(file);
                versioned.extend(version.attributes.as_ref().filter(|it| it.versioned).map(|_| file));
            }
            Ok(())
        })?;
        index.each(Table::Versions, |key, value| {
            let BackupRow::Version(file, old) = decode_row(Table::Versions, key, value)? else { return Ok(()) };
            let is_locked =
                old.file.attributes.as_ref().is_some_and(|it| it.retain_until.is_some() || it.legal_hold == Some(true));
            if skipped.contents.contains(&old.file.content_id) {
                skipped.versions.insert((file, old.file.version));
            } else if (is_locked || !old.expires() || versioned.contains(&file)) && skipped.files.remove(&file) {
                skipped.reverted.remove(&file);
                skipped.hidden.insert(file);
            } else if skipped.files.contains(&file) && !old.file.marker {
                // Versions are stored newest first.
                skipped.reverted.entry(file).or_insert(*old);
            }
            Ok(())
        })?;
        skipped.files.retain(|file| !skipped.reverted.contains_key(file));
        let mut orphans = unused_contents(index, |file, version| {
            skipped.files.contains(&file) || skipped.contents.contains(&version.content_id)
        })?;
        skipped.contents.append(&mut orphans);
        Ok(skipped)
    }

    /// Returns the first [`MAX_LISTED_FAULTS`] files that are restored at an older version, and their total number.
    pub(super) fn reverted_files(&self, index: &BackupIndex) -> anyhow::Result<(Vec<BackupFileFault>, u64)> {
        let faults = self.reverted.iter().take(MAX_LISTED_FAULTS).map(|(file, old)| {
            BackupFileFault::new(
                index,
                *file,
                format!("restored at version {}, its newest intact one", old.file.version),
            )
        });
        Ok((faults.collect::<anyhow::Result<_>>()?, self.reverted.len() as u64))
    }

    /// Returns the row of a file that is restored at an older version. The numbers of its skipped versions are not
    /// reused, because the restored cluster issues only higher ones.
    fn reverted_row(&self, entry: &Entry) -> Option<Vec<u8>> {
        let (old, mut file) = (self.reverted.get(&entry.file_id)?, entry.file()?.clone());
        file.current = old.file.clone();
        Some(Entry { kind: EntryKind::File(Box::new(file)), modified_at: old.made_at, ..entry.clone() }.to_bytes())
    }

    fn excludes(&self, piece: &BackupRow) -> bool {
        match piece {
            BackupRow::Entry(entry) => self.files.contains(&entry.file_id),
            BackupRow::Version(file, old) => {
                self.files.contains(file)
                    || self.contents.contains(&old.file.content_id)
                    || self.reverted.get(file).is_some_and(|current| old.file.version >= current.file.version)
            }
            BackupRow::Trash((_, _, file), _) | BackupRow::Property(file, ..) => self.files.contains(file),
            BackupRow::Grant(grant) => self.files.contains(&grant.file_id) || self.hidden.contains(&grant.file_id),
            _ => false,
        }
    }
}

/// Numbers of rows read from a backup, by kind.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BackupRowCounts {
    pub(super) entries: u64,
    pub(super) users: u64,
    pub(super) grants: u64,
    pub(super) versions: u64,
    pub(super) trash: u64,
    pub(super) retentions: u64,
    pub(super) properties: u64,
    pub(super) keys: u64,
    pub(super) groups: u64,
    pub(super) bucket_rows: u64,
}

/// The number of buckets that have lifecycle rules.
pub(super) fn lifecycle_buckets(index: &BackupIndex) -> anyhow::Result<u64> {
    let mut count = 0;
    index.each(Table::Buckets, |key, value| {
        count += u64::from(
            matches!(decode_row(Table::Buckets, key, value)?, BackupRow::Bucket(_, row) if row.has_lifecycle),
        );
        Ok(())
    })?;
    Ok(count)
}

/// Gives the tree nodes of patched contents to `send` in bounded batches, and counts them. They precede all other rows.
///
/// # Errors
/// As [`read_rows`].
pub(super) fn read_nodes(
    index: &BackupIndex,
    skipped: &RestoreExclusions,
    send: &mut dyn FnMut(Vec<EncodedRow>) -> anyhow::Result<()>,
) -> anyhow::Result<u64> {
    let (mut batch, mut count) = (Vec::new(), 0);
    each_node(index, &skipped.contents, |key, value| {
        count += 1;
        batch.push(restored_row(Table::Contents.name(), key, value));
        if batch.len() == MAX_BATCH_NODES { send(std::mem::take(&mut batch)) } else { Ok(()) }
    })?;
    if !batch.is_empty() {
        send(batch)?;
    }
    Ok(count)
}

/// Gives the rows to `send` in bounded batches, and counts them.
///
/// # Errors
/// When the index cannot be read, or `send` fails.
pub(super) fn read_rows(
    index: &BackupIndex,
    skipped: &RestoreExclusions,
    send: &mut dyn FnMut(Vec<EncodedRow>) -> anyhow::Result<()>,
) -> anyhow::Result<BackupRowCounts> {
    let mut counts = BackupRowCounts::default();
    let (mut batch, mut size) = (Vec::new(), 0);
    for table in TABLES {
        index.each(table, |key, value| {
            let piece = decode_row(table, key, value)?;
            if skipped.excludes(&piece) {
                return Ok(());
            }
            let mut replaced = None;
            match piece {
                BackupRow::Key(key, row) => {
                    if let Some(secrets) = &skipped.secrets {
                        let Some(row) = secrets.reseal(key, &row) else { return Ok(()) };
                        replaced = Some(row);
                    }
                    counts.keys += 1;
                }
                BackupRow::Content(..) | BackupRow::Left => return Ok(()),
                BackupRow::Entry(entry) => {
                    let is_damaged = |version| skipped.versions.contains(&(entry.file_id, version));
                    replaced = skipped
                        .reverted_row(&entry)
                        .or_else(|| without_damaged(&entry, skipped.hidden.contains(&entry.file_id), is_damaged));
                    counts.entries += 1;
                }
                BackupRow::User(_) => counts.users += 1,
                BackupRow::Group(..) => counts.groups += 1,
                BackupRow::Grant(..) => counts.grants += 1,
                BackupRow::Version(..) => counts.versions += 1,
                BackupRow::Trash(..) => counts.trash += 1,
                BackupRow::Retention(..) => counts.retentions += 1,
                BackupRow::Property(..) => counts.properties += 1,
                piece => counts.bucket_rows += u64::from(piece.is_of_buckets()),
            }
            let row = restored_row(table.name(), key, replaced.as_deref().unwrap_or(value));
            size += row.key.len() + row.value.len();
            batch.push(row);
            if batch.len() == MAX_BATCH_ROWS || size >= MAX_BATCH_BYTES {
                size = 0;
                send(std::mem::take(&mut batch))?;
            }
            Ok(())
        })?;
    }
    if !batch.is_empty() {
        send(batch)?;
    }
    Ok(counts)
}
