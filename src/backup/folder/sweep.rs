//! Removes old backups, and the blobs that only they reference.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use serde::Serialize;

use super::{BackupBlobStatus, BackupFolder, READERS_LOCK, index_name, log_entry, open_lock_file};
use crate::index::BackupIndex;
use crate::sync_dir;
use ringmaster_domain::BlobId;
use ringmaster_platform::fs;

/// Blob ids that a sweep holds in memory at once: about 64 MiB.
const MAX_IDS_IN_MEMORY: u64 = 2_000_000;

/// The numbers of indexes, blobs and bytes that a sweep removed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackupSweepStats {
    pub indexes: u64,
    pub blobs: u64,
    pub bytes: u64,
    /// Indexes that are left.
    pub kept: u64,
    /// The remaining indexes that lack the data of some files.
    pub kept_incomplete: u64,
}

impl BackupFolder {
    /// Keeps the newest `keep` indexes and the newest `keep` complete ones, and removes the others with all
    /// unreferenced blobs. An index that was renamed or copied here by hand is kept and not counted.
    ///
    /// An index is complete if all its blobs are in the folder. If only the newest indexes were kept, a file server
    /// outage of a week could displace the last complete backup. If only complete indexes were counted, one permanently
    /// lost file would prevent all removal. Blob ids are processed in several rounds to bound memory.
    ///
    /// # Errors
    /// If the folder has a reader, or an index to keep is damaged. Nothing more is removed then.
    pub fn sweep(&self, keep: usize) -> anyhow::Result<BackupSweepStats> {
        let readers_lock = open_lock_file(&self.root.join(READERS_LOCK))?;
        if readers_lock.try_lock().is_err() {
            bail!(
                "the backup is complete, but old backups were not removed: a restore or verification is reading {}. \
                 Run the same command again when it has finished",
                self.root.display()
            );
        }
        let mut stats = BackupSweepStats::default();
        let keep = keep.max(1);
        let (mut kept, mut expired, mut complete) = (Vec::new(), Vec::new(), 0);
        let mut present = HashSet::new();
        let is_index_only = self.is_index_only()?;
        let is_ours = |path: &PathBuf| log_entry(path).is_some_and(|entry| path.ends_with(index_name(entry)));
        let (ours, others): (Vec<_>, Vec<_>) = self.list()?.into_iter().partition(is_ours);
        for path in others {
            kept.push(BackupIndex::open(&path)?);
        }
        for (newer, path) in ours.into_iter().rev().enumerate() {
            if newer >= keep && complete >= keep {
                expired.push(path);
                continue;
            }
            let index = BackupIndex::open(&path)?;
            self.belongs(&index.head)?;
            let is_complete = is_index_only || self.has_all_blobs(&index, &mut present)?;
            if newer >= keep && !is_complete {
                expired.push(path);
                continue;
            }
            complete += usize::from(is_complete);
            stats.kept += 1;
            stats.kept_incomplete += u64::from(!is_complete);
            kept.push(index);
        }
        drop(present);
        for path in expired {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
            stats.indexes += 1;
        }
        sync_dir(&self.indexes())?;
        let referenced: u64 = kept.iter().map(|index| index.extents).sum();
        let rounds = referenced.div_ceil(MAX_IDS_IN_MEMORY).clamp(1, 256);
        for round in 0..rounds {
            let in_round = |blob: BlobId| (blob.0 >> 120) as u64 % rounds == round;
            let mut wanted = HashSet::new();
            for index in &kept {
                index.each_extent(|_, extent| {
                    if in_round(extent.blob_id) {
                        wanted.insert(extent.blob_id);
                    }
                    Ok(())
                })?;
            }
            self.each_blob(|blob, path, size| {
                if in_round(blob) && !wanted.contains(&blob) {
                    fs::remove_file(path).with_context(|| format!("cannot remove {}", path.display()))?;
                    stats.blobs += 1;
                    stats.bytes += size;
                }
                Ok(())
            })?;
        }
        Ok(stats)
    }

    /// Whether every blob of an index exists with the right size. `present` caches the blobs found, across indexes.
    fn has_all_blobs(&self, index: &BackupIndex, present: &mut HashSet<BlobId>) -> anyhow::Result<bool> {
        let mut all = true;
        index.each_extent(|_, extent| {
            let blob = extent.blob_id;
            if !all || present.contains(&blob) {
                return Ok(());
            }
            all = self.look(blob, extent.size)? == BackupBlobStatus::Already;
            if all && (present.len() as u64) < MAX_IDS_IN_MEMORY {
                present.insert(blob);
            }
            Ok(())
        })?;
        Ok(all)
    }

    pub(crate) fn each_blob(
        &self,
        mut visit: impl FnMut(BlobId, &Path, u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        for dir in self.blob_dirs()? {
            let context = || format!("cannot read {}", dir.display());
            for entry in fs::read_dir(&dir).with_context(context)? {
                let entry = entry.with_context(context)?;
                let Some(blob) = entry.file_name().to_str().and_then(BlobId::parse) else { continue };
                let metadata = entry.metadata().with_context(context)?;
                if metadata.is_file() {
                    visit(blob, &entry.path(), metadata.len())?;
                }
            }
        }
        Ok(())
    }
}
