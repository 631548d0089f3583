//! The settings of buckets and versions in a backup, in a form that a restore must not change.

use std::path::Path;

use super::take::FOLDER;
use crate::disk::SimDisk;
use ringmaster_backup::{BackupFolder, BackupIndex};
use ringmaster_domain::restored::{self, BackupRow};
use ringmaster_domain::rows::FileVersion;
use ringmaster_domain::{ClusterTime, FileId, Table};

/// One line for each row of a bucket, each delete marker and each version with attributes, in the newest backup on
/// `disk`.
pub(super) fn read(disk: &SimDisk) -> anyhow::Result<Vec<String>> {
    disk.inspect(|| {
        let index = BackupIndex::open(&BackupFolder::open(Path::new(FOLDER))?.latest()?)?;
        let mut lines = Vec::new();
        for table in
            [Table::Meta, Table::Buckets, Table::BucketDocuments, Table::BucketNames, Table::Entries, Table::Versions]
        {
            index.each(table, |key, value| {
                lines.extend(match restored::decode_row(table, key, value)? {
                    BackupRow::Bucket(id, mut row) => {
                        // A revision is a cluster time, which starts again in the new cluster.
                        row.revision = 0;
                        Some(format!("bucket {id}: {row:?}"))
                    }
                    BackupRow::Entry(entry) => entry.file().and_then(|file| describe(entry.file_id, &file.current)),
                    BackupRow::Version(id, old) => describe(id, &old.file),
                    piece => piece.is_of_buckets().then(|| format!("{piece:?}")),
                });
                Ok(())
            })?;
        }
        Ok(lines)
    })
}

fn describe(id: FileId, file: &FileVersion) -> Option<String> {
    let mut attributes = file.attributes.clone();
    if let Some(retain) = attributes.as_mut().and_then(|attributes| attributes.retain_until.as_mut()) {
        retain.deadline = ClusterTime(0);
    }
    let FileVersion { version, marker, .. } = file;
    (*marker || attributes.is_some()).then(|| format!("version {version} of {id}: marker {marker}, {attributes:?}"))
}
